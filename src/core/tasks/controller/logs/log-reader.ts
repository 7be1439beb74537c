/**
 * Reads and follows a task's output. An attempt's stored result includes the end (tail) of its
 * output. The bytes come from that tail if it covers the request, then from the blob of a stored stdout, and
 * otherwise from the node that ran the attempt.
 */

import {
  decodeMarks,
  type LogMark,
  type LogName,
  markBytes,
  marksMax,
  offsetSince,
} from '../../../../domain/tasks/log-times.ts';
import type { OutputTail } from '../../../../domain/tasks/outcome.ts';
import type { TaskRecord } from '../../../../domain/tasks/records.ts';
import { isTerminal } from '../../../../domain/tasks/states.ts';
import { MusterError } from '../../../../lib/errors.ts';
import type { Blobs } from '../../../task-files/ports/blobs.ts';
import {
  type AgreedOutput,
  agreedOutputOf,
  incompleteError,
  storeAgreedOutput,
} from './agreed-output.ts';
import type { NodeStreams } from './node-streams.ts';
import type { KnownOutcome, TaskWatch } from './task-watch.ts';

export type OutputStream = 'stdout' | 'stderr';

export interface OutputEvent {
  readonly kind: 'output';
  readonly stream: OutputStream;
  readonly attempt: number;
  /**
   * The offset in the attempt's stream. An offset beyond the end of the previous event indicates a
   * gap.
   */
  readonly offsetBytes: number;
  /** Set if no node has the bytes of such a gap, so that a later read cannot fill it. */
  readonly isGapFinal?: true;
  readonly bytes: Buffer;
  /** With `LogReadOptions.sinceAt`: the time by which the bytes had been written, in ms since 1970. */
  readonly writtenAt?: number;
}

export interface TaskEvent {
  readonly kind: 'task';
  /** The task after its state or attempt changed. */
  readonly task: TaskRecord;
}

export type LogEvent = OutputEvent | TaskEvent;

/** Selects the output to read. */
export interface LogReadOptions {
  readonly taskId: string;
  readonly streams: readonly OutputStream[];
  /** Read only this attempt. Null means the current attempt and later ones. */
  readonly attempt: number | null;
  /**
   * Keep reading until the task or the selected attempt ends. If false, read only existing output.
   */
  readonly follow: boolean;
  /** Read only this many trailing bytes of the existing output. Null means all of it. */
  readonly tailBytes: number | null;
  /** Skips older output, and adds `writtenAt` to the events. In ms since 1970. */
  readonly sinceAt?: number | undefined;
  /** The position at which an earlier read was interrupted, or null to read from the start. */
  readonly resume: LogPosition | null;
}

/** How far an attempt has been read. */
export interface LogPosition {
  readonly attempt: number;
  readonly offsets: Readonly<Record<OutputStream, number>>;
}

/** Consumes one event, and resolves when the consumer is ready for the next. */
export type Emit = (event: LogEvent) => Promise<void>;

/**
 * Delay before requesting live output from a node. Most tasks finish within this time, and their
 * result contains all of their output.
 */
const settleMs = 25;

/** Emits the output that exists now. */
export async function readExistingOutput(
  deps: AttemptOutputDeps,
  query: LogReadOptions,
): Promise<void> {
  const { watch } = deps;
  const attempt = query.attempt ?? watch.task.attempt;
  if (attempt > watch.task.attempt) throw noSuchAttempt(watch.task, attempt);
  if (!watch.hasStarted(attempt)) return;
  // With `verify`, the output of a node that others may still outvote is read only on request.
  const { spec, state, outcome } = watch.task;
  const isDecided = isTerminal(state) && outcome !== null;
  if (spec.verify !== undefined && query.attempt === null && !isDecided) return;
  for (const stream of query.streams) {
    const output = await outputOf(deps, query, attempt, stream);
    if (query.tailBytes !== null) await output.skipToTail(query.tailBytes);
    await output.sendExisting();
  }
}

/** Emits state changes and output until the task or the selected attempt ends. */
export async function readFollowing(deps: AttemptOutputDeps, query: LogReadOptions): Promise<void> {
  const { watch, signal, emit } = deps;
  let attempt = query.attempt ?? query.resume?.attempt ?? Math.max(1, watch.task.attempt);
  let { tailBytes } = query;
  let shown = '';
  while (!signal.aborted) {
    const { version, task } = watch;
    const now = `${task.state} ${task.attempt}`;
    if (now !== shown) await emit({ kind: 'task', task });
    shown = now;
    // With `verify`, only the output of the last attempt is the result. The others may be wrong.
    if (task.spec.verify !== undefined && query.attempt === null && attempt <= task.attempt) {
      if (!isTerminal(task.state)) {
        await watch.changedSince(version);
        continue;
      }
      attempt = task.attempt;
    }
    if (watch.hasStarted(attempt)) {
      if (task.state === 'running') await watch.changedSince(version, settleMs);
      await followAttempt(deps, { ...query, tailBytes }, attempt);
      if (query.attempt !== null) return;
      tailBytes = null;
      attempt += 1;
    } else if (isTerminal(task.state)) {
      if (query.attempt !== null) throw noSuchAttempt(task, query.attempt);
      return;
    } else {
      await watch.changedSince(version);
    }
  }
}

/** Follows the streams concurrently. If one fails, the other is aborted. */
async function followAttempt(
  deps: AttemptOutputDeps,
  query: LogReadOptions,
  attempt: number,
): Promise<void> {
  const failed = new AbortController();
  const signal = AbortSignal.any([deps.signal, failed.signal]);
  const follow = async (stream: OutputStream) => {
    const output = await outputOf({ ...deps, signal }, query, attempt, stream);
    // If the tail cannot be located, fall back to the entire output.
    if (query.tailBytes !== null) await output.skipToTail(query.tailBytes).catch(() => undefined);
    await output.sendAll();
  };
  try {
    await Promise.all(query.streams.map(follow));
  } finally {
    failed.abort();
  }
}

async function outputOf(
  deps: AttemptOutputDeps,
  { resume, sinceAt }: LogReadOptions,
  attempt: number,
  stream: OutputStream,
): Promise<AttemptOutput> {
  const offset = resume?.attempt === attempt ? resume.offsets[stream] : 0;
  const output = new AttemptOutput(deps, attempt, stream, offset);
  if (sinceAt !== undefined) await output.skipToTime(sinceAt);
  return output;
}

function noSuchAttempt(task: TaskRecord, attempt: number): MusterError {
  return new MusterError('NOT_FOUND', 'the task has no such attempt', {
    details: `attempt ${attempt} was requested, but the latest is ${task.attempt}`,
    suggestion: `list its attempts with \`muster tasks show ${task.id}\``,
  });
}

/** Delay between retries to reach the node that holds the output. */
const retryMs = 1000;
/** How long to keep retrying an unreachable node after the attempt has ended. */
const unreachableTimeoutMs = 10_000;
/**
 * How long to wait for a node to close its output stream after the attempt has ended. This applies
 * when the attempt's stored result already contains all bytes that have not been sent yet.
 */
const closeGraceMs = 100;
/**
 * How long to wait for more output from a node after the attempt has ended. This applies when the
 * attempt's stored result does not contain all bytes that have not been sent yet.
 */
const stallTimeoutMs = 10_000;

/** A blob is read in larger chunks than clients expect in one event. */
const eventBytesMax = 64 << 10;

interface AttemptOutputDeps {
  readonly watch: TaskWatch;
  readonly nodeStreams: NodeStreams;
  readonly blobs: Pick<Blobs, 'get' | 'put'>;
  readonly emit: Emit;
  /** Aborts the whole read. */
  readonly signal: AbortSignal;
}

/** Emits one stream of one attempt, from its stored result or from its node. */
class AttemptOutput {
  readonly #deps: AttemptOutputDeps;
  readonly #attempt: number;
  readonly #stream: OutputStream;
  /** The offset of the next byte to send. */
  #offset: number;
  /** Whether only the end was requested, and none of it has been sent yet. */
  #mayStartLater = false;
  /** Whether the node has sent all that it has, or was removed. */
  #isNodeExhausted = false;
  /** The marks of the bytes that remain to be sent, last first. Null unless times were requested. */
  #marks: LogMark[] | null = null;

  constructor(deps: AttemptOutputDeps, attempt: number, stream: OutputStream, offset: number) {
    this.#deps = deps;
    this.#attempt = attempt;
    this.#stream = stream;
    this.#offset = offset;
  }

  /** Emits the output that exists now. Rejects with UNAVAILABLE if none of it can be retrieved. */
  async sendExisting(): Promise<void> {
    const end = await this.#end();
    const known = tailOf(end, this.#stream);
    if (known === undefined && end?.outcome) return;
    if (known !== undefined && reaches(known, this.#offset)) return await this.#sendTail(known);
    if (await this.#sendStored(known)) return;
    const failure = await this.#sendFromNode(false).then(
      () => undefined,
      (error: unknown) => ({ error }),
    );
    if (isFinalLogError(failure?.error)) throw failure.error;
    this.#isNodeExhausted =
      known !== undefined && (!failure || (await this.#deps.watch.isNodeRemoved(this.#attempt)));
    // The attempt may have ended during the request, and the node may then have deleted its output.
    // Read the attempt's stored result again, because it contains the end of the output.
    const tail = tailOf(await this.#end(), this.#stream);
    if (tail !== undefined) await this.#sendTail(tail);
    else if (failure) throw failure.error;
  }

  /** Emits existing and new output until the attempt has ended and all of its output is sent. */
  async sendAll(): Promise<void> {
    const { watch, signal } = this.#deps;
    let unreachableMs = 0;
    while (!signal.aborted) {
      const version = watch.version;
      const end = await this.#end();
      const tail = tailOf(end, this.#stream);
      if (end !== undefined && tail === undefined) return;
      if (tail !== undefined && reaches(tail, this.#offset)) return await this.#sendTail(tail);
      if (await this.#sendStored(tail)) return;
      const status = await this.#sendFromNode(end === undefined).catch((error: unknown) => {
        if (isFinalLogError(error)) throw error;
        return 'broken';
      });
      if (status === 'stopped') continue;
      if (status === 'ended' && end === undefined) {
        // The node closed the stream, so the attempt has ended, but its result has not arrived yet.
        // Wait for the result instead of sending another request, because the node may already have
        // deleted the output.
        await this.#untilEnd();
        continue;
      }
      if (status === 'ended' || unreachableMs >= unreachableTimeoutMs) {
        if (tail !== undefined) await this.#sendTail(tail);
        return;
      }
      if (end !== undefined) unreachableMs += retryMs;
      await watch.changedSince(version, retryMs);
    }
  }

  /** Seeks to the last `tailBytes` of the existing output. Rejects with UNAVAILABLE. */
  async skipToTail(tailBytes: number): Promise<void> {
    this.#mayStartLater = true;
    const end = await this.#end();
    const tail = tailOf(end, this.#stream);
    if (tail !== undefined) this.#offset = Math.max(this.#offset, tail.size_bytes - tailBytes);
    else if (end === undefined) await this.#sendTailFromNode(tailBytes);
  }

  /** Seeks past the output that is older than `sinceAt`, and makes all events carry their time. */
  async skipToTime(sinceAt: number): Promise<void> {
    const { watch, signal } = this.#deps;
    const known = tailOf(await this.#end(), this.#stream);
    const chunks: Buffer[] = [];
    let sizeBytes = 0;
    const collect = async (chunk: Buffer) => {
      sizeBytes += chunk.length;
      if (sizeBytes > marksMax * markBytes) throw new Error('the index is too large');
      chunks.push(chunk);
    };
    // A node deletes output that the result contains in full.
    if (!(known && reaches(known, 0))) {
      const range = { stream: `${this.#stream}.times`, offset_bytes: 0, follow: false } as const;
      // If the node is unreachable, the read of the output reports that.
      await this.#request(range, signal, collect).catch(() => {});
    }
    const tail = tailOf(await this.#end(), this.#stream);
    const stored = Buffer.from(tail?.times_base64 ?? '', 'base64');
    const marks = decodeMarks(chunks.length > 0 ? Buffer.concat(chunks) : stored);
    if (tail) marks.push([tail.size_bytes, await watch.latestWriteAt(this.#attempt)]);
    this.#offset = Math.max(this.#offset, offsetSince(marks, sinceAt));
    this.#marks = marks.reverse();
  }

  #end(): Promise<KnownOutcome | undefined> {
    return this.#deps.watch.endOf(this.#attempt);
  }

  #agreed(): AgreedOutput | undefined {
    const { task } = this.#deps.watch;
    return this.#stream === 'stdout' ? agreedOutputOf(task, this.#attempt) : undefined;
  }

  async #untilEnd(): Promise<void> {
    const { watch, signal } = this.#deps;
    while (!signal.aborted) {
      const { version } = watch;
      if ((await this.#end()) !== undefined) return;
      await watch.changedSince(version);
    }
  }

  /**
   * Emits the end of the output that is stored in the attempt's result. If it starts after the
   * current offset, the bytes in between are skipped, and the client detects the gap from the
   * offsets. A gap in verified output rejects with DATA_LOSS, because the node may have caused it.
   */
  async #sendTail(tail: OutputTail): Promise<void> {
    const bytes = Buffer.from(tail.tail_base64, 'base64');
    const tailOffset = tail.size_bytes - bytes.length;
    const agreed = this.#agreed();
    if (agreed && tailOffset > this.#offset && !this.#mayStartLater) throw incompleteError(agreed);
    const skipped = Math.max(0, this.#offset - tailOffset);
    if (skipped >= bytes.length) return;
    this.#offset = tailOffset + skipped;
    await this.#send(bytes.subarray(skipped));
  }

  /** Emits the rest of a stored stdout. Resolves with false if the blob store does not have it. */
  async #sendStored(tail?: OutputTail): Promise<boolean> {
    const { blobs, signal } = this.#deps;
    const sha256 = this.#agreed()?.sha256 ?? tail?.sha256;
    if (sha256 === undefined || this.#stream !== 'stdout') return false;
    const blob = await blobs.get(sha256, this.#offset);
    if (blob === undefined) return false;
    let unwantedBytes = this.#offset - (blob.offset ?? 0);
    // Without an encoding, the stream yields buffers.
    for await (const chunk of blob.stream as AsyncIterable<Buffer>) {
      for (let at = unwantedBytes; at < chunk.length; at += eventBytesMax) {
        if (signal.aborted) return true;
        await this.#send(chunk.subarray(at, at + eventBytesMax));
      }
      unwantedBytes = Math.max(0, unwantedBytes - chunk.length);
    }
    return true;
  }

  async #sendFromNode(follow: boolean): Promise<'ended' | 'stopped'> {
    const agreed = this.#agreed();
    if (!agreed) {
      return await this.#receive({ follow }, (chunk, offsetBytes) => {
        // A node starts later if it has discarded old lines, and marks apply only to true offsets.
        if (this.#marks) this.#offset = offsetBytes;
        return this.#send(chunk);
      });
    }
    const { blobs, signal } = this.#deps;
    await storeAgreedOutput(agreed, blobs, (consume) =>
      this.#request({ offset_bytes: 0, follow: false }, signal, consume),
    );
    await this.#sendStored();
    return 'ended';
  }

  /**
   * Emits the last `tailBytes` of a running attempt's output. Only the node knows the current size
   * of the output, so the node computes the start offset.
   */
  async #sendTailFromNode(tailBytes: number): Promise<void> {
    await this.#receive({ follow: false, tailBytes }, async (chunk, offsetBytes) => {
      this.#offset = offsetBytes;
      await this.#send(chunk);
    });
  }

  /** Rejects if the node is unreachable or the stream is interrupted. */
  async #receive(
    { follow, tailBytes }: { readonly follow: boolean; readonly tailBytes?: number },
    onChunk: (chunk: Buffer, offsetBytes: number) => Promise<void>,
  ): Promise<'ended' | 'stopped'> {
    const range = {
      offset_bytes: this.#offset,
      ...(tailBytes === undefined ? {} : { tail_bytes: tailBytes }),
      follow,
    };
    const stop = new AbortController();
    const finished = new AbortController();
    if (follow) {
      // If the attempt's state cannot be read, stop the stream so that the client does not wait
      // forever.
      void this.#stopAfterEnd(stop, finished.signal).catch(() => stop.abort());
    }
    try {
      const combined = AbortSignal.any([this.#deps.signal, stop.signal]);
      // Update the offset even if no bytes arrived, so that the next request starts there.
      this.#offset = await this.#request(range, combined, onChunk);
      return 'ended';
    } catch (error) {
      if (stop.signal.aborted) return 'stopped';
      throw error;
    } finally {
      finished.abort();
    }
  }

  /** Requests a range from the attempt's node, and resolves with the offset of its end. */
  async #request(
    range: {
      readonly stream?: LogName;
      readonly offset_bytes: number;
      readonly tail_bytes?: number;
      readonly follow: boolean;
    },
    signal: AbortSignal,
    onChunk: (chunk: Buffer, offsetBytes: number) => Promise<void>,
  ): Promise<number> {
    const { watch, nodeStreams } = this.#deps;
    const nodeId = await watch.nodeOf(this.#attempt);
    if (nodeId === null)
      throw new MusterError('UNAVAILABLE', 'the node that ran this attempt is unknown');
    const { task_id = watch.task.id, attempt = this.#attempt } =
      watch.task.outcome?.reused_from ?? {};
    const query = { task_id, attempt, stream: this.#stream, ...range };
    const buildRequest = (id: string) =>
      ({ message_type: 'log_request', data: { ...query, stream_id: id } }) as const;
    return await nodeStreams.receive(nodeId, buildRequest, signal, onChunk);
  }

  /**
   * A node may leave an output stream open after the attempt has ended. This stops the stream if
   * the attempt was lost, if the stored result contains the remaining bytes, or if no more bytes
   * arrive.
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
      await watch.changedSince(version, needsMore ? stallTimeoutMs : closeGraceMs);
      if (!needsMore || this.#offset === offset) stop.abort();
    }
  }

  async #send(bytes: Buffer): Promise<void> {
    const marks = this.#marks;
    if (marks === null) return await this.#emit(bytes);
    for (let rest = bytes; rest.length > 0;) {
      while ((marks.at(-1)?.[0] ?? Infinity) <= this.#offset) marks.pop();
      const [endBytes = Infinity, timeMs] = marks.at(-1) ?? [];
      const part = rest.subarray(0, Math.min(rest.length, endBytes - this.#offset));
      rest = rest.subarray(part.length);
      await this.#emit(part, timeMs ?? (await this.#deps.watch.latestWriteAt(this.#attempt)));
    }
  }

  async #emit(bytes: Buffer, writtenAt?: number): Promise<void> {
    const offsetBytes = this.#offset;
    this.#offset += bytes.length;
    this.#mayStartLater = false;
    await this.#deps.emit({
      kind: 'output',
      stream: this.#stream,
      attempt: this.#attempt,
      offsetBytes,
      ...(this.#isNodeExhausted && { isGapFinal: true }),
      bytes,
      ...(writtenAt !== undefined && { writtenAt }),
    });
  }
}

/** Whether a retry of the read would not help. */
export function isFinalLogError(error: unknown): error is MusterError {
  return error instanceof MusterError && error.code === 'DATA_LOSS';
}

function tailOf(end: KnownOutcome | undefined, stream: OutputStream): OutputTail | undefined {
  return end?.outcome?.[stream];
}

/** Whether the tail starts at or before this offset, so that no bytes are needed from the node. */
function reaches(tail: OutputTail, offset: number): boolean {
  return Buffer.byteLength(tail.tail_base64, 'base64') >= tail.size_bytes - offset;
}
