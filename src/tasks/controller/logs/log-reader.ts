import { MusterError } from '../../../lib/errors.ts';
import type { OutputTail } from '../../model/outcome.ts';
import type { TaskRecord } from '../../model/records.ts';
import { isTerminal } from '../../model/states.ts';
import type { NodeStreams } from './node-streams.ts';
import type { KnownOutcome, TaskWatch } from './task-watch.ts';

export type OutputStream = 'stdout' | 'stderr';

export interface OutputEvent {
  readonly kind: 'output';
  readonly stream: OutputStream;
  readonly attempt: number;
  /** Where the bytes stand in the attempt's stream. A step over the end of the last event is a gap. */
  readonly offsetBytes: number;
  readonly bytes: Buffer;
}

export interface TaskEvent {
  readonly kind: 'task';
  /** As it is after its state or attempt changed. */
  readonly task: TaskRecord;
}

export type LogEvent = OutputEvent | TaskEvent;

/** What a reader wants to see of a task. */
export interface LogWanted {
  readonly taskId: string;
  readonly streams: readonly OutputStream[];
  /** Only this attempt; null: the current one, and those after it. */
  readonly attempt: number | null;
  /** Until the task (or the attempt asked for) ends; otherwise what is there now. */
  readonly follow: boolean;
  /** Only the last bytes of what is there at the start; null: everything. */
  readonly tailBytes: number | null;
  /** Where an earlier reading broke off; null: from the start. */
  readonly resume: LogPosition | null;
}

/** How far an attempt has been read. */
export interface LogPosition {
  readonly attempt: number;
  readonly offsets: Readonly<Record<OutputStream, number>>;
}

/** Takes one event; resolves when there is room for the next. */
export type Emit = (event: LogEvent) => Promise<void>;

/**
 * Live output is asked of a node only this long after the start: most tasks are over by then, and their
 * result brings all of it.
 */
const settleMs = 25;

/** Sends what there is now. */
export async function readPresent(deps: AttemptOutputDeps, wanted: LogWanted): Promise<void> {
  const { watch } = deps;
  const attempt = wanted.attempt ?? watch.task.attempt;
  if (attempt > watch.task.attempt) throw noSuchAttempt(watch.task, attempt);
  if (!watch.hasStarted(attempt)) return;
  for (const stream of wanted.streams) {
    const output = outputOf(deps, wanted, attempt, stream);
    if (wanted.tailBytes !== null) await output.skipToTail(wanted.tailBytes);
    await output.sendPresent();
  }
}

/** Sends states and output until the task, or the one attempt asked for, has ended. */
export async function readFollowing(deps: AttemptOutputDeps, wanted: LogWanted): Promise<void> {
  const { watch, signal, emit } = deps;
  let attempt = wanted.attempt ?? wanted.resume?.attempt ?? Math.max(1, watch.task.attempt);
  let { tailBytes } = wanted;
  let shown = '';
  while (!signal.aborted) {
    const { version, task } = watch;
    const now = `${task.state} ${task.attempt}`;
    if (now !== shown) await emit({ kind: 'task', task });
    shown = now;
    if (watch.hasStarted(attempt)) {
      if (task.state === 'running') await watch.changedSince(version, settleMs);
      await followAttempt(deps, { ...wanted, tailBytes }, attempt);
      if (wanted.attempt !== null) return;
      tailBytes = null;
      attempt += 1;
    } else if (isTerminal(task.state)) {
      if (wanted.attempt !== null) throw noSuchAttempt(task, wanted.attempt);
      return;
    } else {
      await watch.changedSince(version);
    }
  }
}

/** Both streams at once; when one fails, the other ends. */
async function followAttempt(
  deps: AttemptOutputDeps,
  wanted: LogWanted,
  attempt: number,
): Promise<void> {
  const failed = new AbortController();
  const signal = AbortSignal.any([deps.signal, failed.signal]);
  const follow = async (stream: OutputStream) => {
    const output = outputOf({ ...deps, signal }, wanted, attempt, stream);
    // Without a tail there is still everything to show.
    if (wanted.tailBytes !== null) await output.skipToTail(wanted.tailBytes).catch(() => undefined);
    await output.sendAll();
  };
  try {
    await Promise.all(wanted.streams.map(follow));
  } finally {
    failed.abort();
  }
}

function outputOf(
  deps: AttemptOutputDeps,
  { resume }: LogWanted,
  attempt: number,
  stream: OutputStream,
): AttemptOutput {
  const offset = resume?.attempt === attempt ? resume.offsets[stream] : 0;
  return new AttemptOutput(deps, attempt, stream, offset);
}

function noSuchAttempt(task: TaskRecord, attempt: number): MusterError {
  return new MusterError('NOT_FOUND', 'the task has no such attempt', {
    details: `attempt ${attempt} was asked for, the last one is ${task.attempt}`,
    suggestion: `see: muster tasks show ${task.id}`,
  });
}

/** Pause between two tries to reach the node that holds the output. */
const retryMs = 1000;
/** How long an ended attempt's output is asked for while its node cannot be reached. */
const nodeBackMsMax = 10_000;
/** How long a node may take to end its stream by itself when the rest of it is known already. */
const farewellMs = 100;
/** How long an ended attempt's stream may stand still while bytes of it are missing. */
const standstillMsMax = 10_000;

interface AttemptOutputDeps {
  readonly watch: TaskWatch;
  readonly nodeStreams: NodeStreams;
  readonly emit: Emit;
  /** Aborts everything. */
  readonly signal: AbortSignal;
}

/** One stream of one attempt, sent on from wherever its bytes are: the result's tail, or the node. */
class AttemptOutput {
  readonly #deps: AttemptOutputDeps;
  readonly #attempt: number;
  readonly #stream: OutputStream;
  /** Next byte to send. */
  #offset: number;

  constructor(deps: AttemptOutputDeps, attempt: number, stream: OutputStream, offset: number) {
    this.#deps = deps;
    this.#attempt = attempt;
    this.#stream = stream;
    this.#offset = offset;
  }

  /** Sends what there is now. Rejects with UNAVAILABLE when nothing of it can be had. */
  async sendPresent(): Promise<void> {
    const end = await this.#end();
    const known = tailOf(end, this.#stream);
    if (known === undefined && end?.outcome) return;
    if (known !== undefined && reaches(known, this.#offset)) return await this.#sendTail(known);
    const failure = await this.#sendFromNode(false).then(
      () => undefined,
      (error: unknown) => ({ error }),
    );
    // When the end came meanwhile, the node may have thrown away what the result brought.
    const tail = tailOf(await this.#end(), this.#stream);
    if (tail !== undefined) await this.#sendTail(tail);
    else if (failure) throw failure.error;
  }

  /** Sends what there is and what comes, until the attempt has ended and all of it is sent. */
  async sendAll(): Promise<void> {
    const { watch, signal } = this.#deps;
    let unreachableMs = 0;
    while (!signal.aborted) {
      const version = watch.version;
      const end = await this.#end();
      const tail = tailOf(end, this.#stream);
      if (end !== undefined && tail === undefined) return;
      if (tail !== undefined && reaches(tail, this.#offset)) return await this.#sendTail(tail);
      const answer = await this.#sendFromNode(end === undefined).catch(() => 'broken');
      if (answer === 'stopped') continue;
      if (answer === 'ended' && end === undefined) {
        // With an attempt whose end is on its way here, its node may have nothing any more.
        await this.#untilEnd();
        continue;
      }
      if (answer === 'ended' || unreachableMs >= nodeBackMsMax) {
        if (tail !== undefined) await this.#sendTail(tail);
        return;
      }
      if (end !== undefined) unreachableMs += retryMs;
      await watch.changedSince(version, retryMs);
    }
  }

  /** Goes to where the last bytes of what is there begin. Rejects with UNAVAILABLE. */
  async skipToTail(tailBytes: number): Promise<void> {
    const end = await this.#end();
    const tail = tailOf(end, this.#stream);
    if (tail !== undefined) this.#offset = Math.max(0, tail.size_bytes - tailBytes);
    else if (end === undefined) await this.#sendTailFromNode(tailBytes);
  }

  #end(): Promise<KnownOutcome | undefined> {
    return this.#deps.watch.endOf(this.#attempt);
  }

  async #untilEnd(): Promise<void> {
    const { watch, signal } = this.#deps;
    while (!signal.aborted) {
      const { version } = watch;
      if ((await this.#end()) !== undefined) return;
      await watch.changedSince(version);
    }
  }

  /** When the tail begins past what was sent, the step in the offset shows the gap. */
  async #sendTail(tail: OutputTail): Promise<void> {
    const bytes = Buffer.from(tail.tail_base64, 'base64');
    const tailOffset = tail.size_bytes - bytes.length;
    const skipped = Math.max(0, this.#offset - tailOffset);
    if (skipped >= bytes.length) return;
    this.#offset = tailOffset + skipped;
    await this.#send(bytes.subarray(skipped));
  }

  async #sendFromNode(follow: boolean): Promise<'ended' | 'stopped'> {
    return await this.#receive({ follow }, (piece) => this.#send(piece));
  }

  /** Of a running attempt nobody but its node knows the size. */
  async #sendTailFromNode(tailBytes: number): Promise<void> {
    await this.#receive({ follow: false, tailBytes }, async (piece, offsetBytes) => {
      this.#offset = offsetBytes;
      await this.#send(piece);
    });
  }

  /** Rejects when the node cannot be reached or breaks off. */
  async #receive(
    { follow, tailBytes }: { readonly follow: boolean; readonly tailBytes?: number },
    take: (piece: Buffer, offsetBytes: number) => Promise<void>,
  ): Promise<'ended' | 'stopped'> {
    const { watch, nodeStreams, signal } = this.#deps;
    const nodeId = await watch.nodeOf(this.#attempt);
    if (nodeId === null) throw new MusterError('UNAVAILABLE', 'nobody knows who ran this attempt');
    const wanted = {
      task_id: watch.task.id,
      attempt: this.#attempt,
      stream: this.#stream,
      offset_bytes: this.#offset,
      ...(tailBytes === undefined ? {} : { tail_bytes: tailBytes }),
      follow,
    };
    const stop = new AbortController();
    const finished = new AbortController();
    if (follow) {
      // Where nobody knows whether it has ended, who asked is told so, and does not wait for ever.
      void this.#stopAfterEnd(stop, finished.signal).catch(() => stop.abort());
    }
    try {
      const either = AbortSignal.any([signal, stop.signal]);
      const ask = (id: string) =>
        ({ message_type: 'log_request', data: { ...wanted, stream_id: id } }) as const;
      // Also where nothing came: what follows is asked for from there.
      this.#offset = await nodeStreams.receive(nodeId, ask, either, take);
      return 'ended';
    } catch (error) {
      if (stop.signal.aborted) return 'stopped';
      throw error;
    } finally {
      finished.abort();
    }
  }

  /**
   * Stops a followed stream when its attempt is over and the node does not end the stream, though the
   * rest is known, will never come (the attempt was lost), or does not come.
   */
  async #stopAfterEnd(stop: AbortController, finished: AbortSignal): Promise<void> {
    const { watch, signal } = this.#deps;
    while (!finished.aborted && !signal.aborted) {
      const { version } = watch;
      const end = await this.#end();
      if (end === undefined) {
        await watch.changedSince(version);
        continue;
      }
      const offset = this.#offset;
      const tail = tailOf(end, this.#stream);
      const needsMore = tail !== undefined && !reaches(tail, offset);
      await watch.changedSince(version, needsMore ? standstillMsMax : farewellMs);
      if (!needsMore || this.#offset === offset) stop.abort();
    }
  }

  async #send(bytes: Buffer): Promise<void> {
    const offsetBytes = this.#offset;
    this.#offset += bytes.length;
    await this.#deps.emit({
      kind: 'output',
      stream: this.#stream,
      attempt: this.#attempt,
      offsetBytes,
      bytes,
    });
  }
}

function tailOf(end: KnownOutcome | undefined, stream: OutputStream): OutputTail | undefined {
  return end?.outcome?.[stream];
}

/** Does the tail begin at or before this offset, so that nothing more is needed? */
function reaches(tail: OutputTail, offset: number): boolean {
  return Buffer.byteLength(tail.tail_base64, 'base64') >= tail.size_bytes - offset;
}
