import { fstatSync } from 'node:fs';
import type { Readable } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { type Cli, commandName } from '../../cli/cli.ts';
import { onInterrupt } from '../../cli/environment.ts';
import { OutputClosed } from '../../cli/output.ts';
import { ask, isAttended } from '../../cli/prompt.ts';
import type { FollowedEvent } from '../../client/follow.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { MusterError, reworded, toMusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { TaskView } from '../api/tasks.ts';
import type { TaskState } from '../model/states.ts';
import { showCut, tell } from './notices.ts';
import type { RunOptions } from './spec.ts';

/** A task that has not started after this long is asked why. */
const timeoutMs = 1000;
/** Who ends it, and hears from no controller for this long, is not kept waiting. */
const unansweredMs = 5000;
/** Between two tries to cancel it, while none answers. */
const againMs = 500;

/** What a terminal still shows when its task has ended. */
const lastBytesMs = 5000;

/** Resolves with false when the task is to be left alone. */
type Sit = (task: string, over: AbortSignal) => Promise<boolean>;

/** How it ended: the task, or the person left it running, or nobody reads its output any more. */
export type Followed = TaskView | 'left' | 'unread';

/**
 * Stays with one task: prints its output, byte by byte, until it ends. Ctrl-C asks a person whether to
 * cancel the task or to leave it running. Where nobody can be asked, it (or SIGTERM) cancels the task and
 * waits for its end; a second one does not wait.
 */
export class Following {
  readonly #cli: Cli;
  readonly #client: MusterClient;
  readonly #left = new AbortController();
  readonly #release: () => void;
  #id: string | undefined;
  #state: TaskState | undefined;
  #signal: NodeJS.Signals | undefined;
  #unanswered: NodeJS.Timeout | undefined;
  #isOver = false;
  /** Sits at the terminal of the task, once it runs; see `sitAtTask`. */
  readonly #sit: Sit | undefined;
  #sitting: Promise<void> | undefined;
  readonly #over = new AbortController();
  /** A person is being asked; ended when the task is over. */
  #question: AbortController | undefined;

  /** From now on signals do not end this process by themselves: a submission may be under way. */
  constructor(cli: Cli, client: MusterClient, sit?: Sit) {
    this.#cli = cli;
    this.#sit = sit;
    this.#client = client;
    this.#release = onInterrupt(cli.guest, (signal) => this.#interrupt(signal));
  }

  /** Was the task cancelled from here? */
  get interrupted(): boolean {
    return this.#signal !== undefined;
  }

  async untilEnd(id: string, stdin: StdinTransfer | undefined): Promise<Followed> {
    this.#id = id;
    if (this.#signal) this.#cancel(this.#signal);
    const impatience = setTimeout(() => void this.#tellWhy(id), timeoutMs);
    stdin?.done.catch((error: unknown) => this.#stdinWasCut(error));
    try {
      const end = await this.#print(id);
      await Promise.race([this.#sitting, delay(lastBytesMs, undefined, { ref: false })]);
      return end;
    } catch (error) {
      if (this.#left.signal.aborted) return await this.#leave(id);
      if (!(error instanceof OutputClosed)) throw this.#withFollowHint(error, id);
      await this.#client.request('POST /tasks/:id/cancel', { id }).catch(() => {});
      if (error.failure) throw error;
      return 'unread';
    } finally {
      this.#isOver = true;
      this.#over.abort();
      this.#question?.abort();
      clearTimeout(impatience);
      this.#answered();
      stdin?.stop();
      this.#release();
    }
  }

  async #print(id: string): Promise<TaskView> {
    const signal = this.#left.signal;
    const show = showCut(this.#cli);
    const onCut = (error: MusterError) => {
      show(error);
      if (this.#signal) this.#awaitAnswer(this.#signal);
    };
    for await (const event of this.#client.followLog(id, { signal, onCut })) {
      this.#answered();
      if (event.type === 'end') return event.task;
      await this.#show(event);
    }
    throw new MusterError('INTERNAL', 'the task was followed, but its end was not seen');
  }

  async #show(event: Exclude<FollowedEvent, { type: 'end' }>): Promise<void> {
    if (event.type === 'log') {
      await (event.stream === 'stderr' ? this.#cli.err : this.#cli.out).writeOfTask(event.bytes);
      return;
    }
    if (event.state === 'running' && event.attempt > 1 && this.#state !== 'running') {
      tell(this.#cli, `muster: attempt ${event.attempt} runs on ${event.node ?? 'another node'}`);
    }
    this.#state = event.state;
    // How far it is, or why it stands still.
    if (event.state === 'running' && event.reason !== null && this.#sit === undefined) {
      tell(this.#cli, `muster: ${printable(event.reason)}`);
    }
    if (event.state === 'running') this.#sitting ??= this.#sitDown();
  }

  async #sitDown(): Promise<void> {
    const isOver = await this.#sit?.(this.#id ?? '', this.#over.signal);
    if (isOver === false) this.#left.abort();
  }

  #interrupt(signal: NodeJS.Signals): void {
    if (this.#signal) {
      this.#answered();
      this.#left.abort();
      this.#release();
      // While the submission hangs, nobody waits for `#left`: the signal does what it does by itself.
      if (this.#id === undefined) process.kill(process.pid, signal);
      return;
    }
    if (signal === 'SIGINT' && this.#id !== undefined && isAttended(this.#cli)) {
      void this.#askWhat();
      return;
    }
    this.#cancelFor(signal);
  }

  /** Never rejects. Ctrl-C is an answer, too: the terminal then sends no signal. */
  async #askWhat(): Promise<void> {
    if (this.#question !== undefined) return;
    this.#question = new AbortController();
    const question = '\nmuster: cancel the task? [Y/n] (n: it goes on without you) ';
    const answer = await ask(question, this.#question.signal);
    this.#question = undefined;
    if (this.#isOver) return;
    if (!/^n/i.test(answer)) return this.#cancelFor('SIGINT');
    this.#left.abort();
    this.#release();
  }

  #cancelFor(signal: NodeJS.Signals): void {
    this.#signal = signal;
    tell(this.#cli, 'muster: cancelling the task; once more not to wait for its end');
    this.#awaitAnswer(signal);
    if (this.#id !== undefined) this.#cancel(signal);
  }

  #awaitAnswer(signal: NodeJS.Signals): void {
    // A guest's command line is ended by who runs it.
    if (this.#cli.guest !== null) return;
    this.#unanswered ??= setTimeout(() => {
      this.#cli.note('muster: no controller answers; the task may go on').catch(() => {});
      this.#interrupt(signal);
    }, unansweredMs);
  }

  #answered(): void {
    clearTimeout(this.#unanswered);
    this.#unanswered = undefined;
  }

  #cancel(signal: NodeJS.Signals): void {
    const first = signal === 'SIGTERM' ? signal : 'SIGINT';
    this.#client.request('POST /tasks/:id/cancel', { id: this.#id ?? '', signal: first }).then(
      () => this.#answered(),
      (error: unknown) => {
        // A task that has just ended needs no cancelling.
        if (this.#isOver || (error instanceof MusterError && error.code === 'CONFLICT')) return;
        const { code, message } = toMusterError(error);
        const isAway = code === 'UNAVAILABLE' || code === 'TIMEOUT';
        if (isAway && this.#signal && !this.#left.signal.aborted) {
          setTimeout(() => this.#isOver || this.#cancel(signal), againMs).unref();
        } else tell(this.#cli, `muster: it could not be cancelled: ${message}`);
      },
    );
  }

  /** What was read of stdin is gone, so it cannot be sent again: the task must not take it for all. */
  #stdinWasCut(failure: unknown): void {
    const { message, details } = toMusterError(failure);
    const text = `muster: stdin was cut (${message}${details ? `, ${details}` : ''}); cancelling the task`;
    this.#cli.err.write(`${printable(text)}\n`).catch(() => {});
    this.#cancel('SIGTERM');
  }

  /** Never rejects. */
  async #tellWhy(id: string): Promise<void> {
    if (this.#state === 'running') return;
    const explanation = await this.#client
      .request('GET /tasks/:id/why', { id })
      .catch(() => undefined);
    const isWaiting = explanation?.state === 'queued' || explanation?.state === 'pending';
    if (!explanation || !isWaiting) return;
    // Also where nobody looks: a script that hangs must say why.
    await this.#cli.note(`muster: it waits: ${printable(explanation.summary)}`).catch(() => {});
  }

  async #leave(id: string): Promise<'left'> {
    const what = this.interrupted ? 'left, while it is cancelled' : 'left; it goes on';
    const way = this.#sit ? `attach ${id}` : `tasks logs ${id} --follow`;
    await this.#cli.note(`\nmuster: ${what}; follow it with: ${commandName()} ${way}`);
    return 'left';
  }

  #withFollowHint(error: unknown, id: string): MusterError {
    const known = toMusterError(error);
    if (known.code !== 'UNAVAILABLE' && known.code !== 'TIMEOUT') return known;
    return reworded(error, {
      message: `lost the task from sight: ${known.message}`,
      suggestion: `it goes on; follow it with: ${commandName()} tasks logs ${id} --follow`,
    });
  }
}

/**
 * Does stdin belong to the command? Pipes and files do; a terminal and /dev/null only when asked for.
 * A detached task gets neither unasked: it may be one of many in a loop over lines, and whoever starts
 * programs leaves a pipe open to them, so that the command line would have to stay until it closes.
 */
export async function takesStdin(cli: Cli, { stdin, detach }: RunOptions): Promise<boolean> {
  if (cli.guest !== null) return false;
  if (stdin !== undefined) return stdin;
  const source = stdinSource();
  if (source === 'other' || !detach) return source !== 'other';
  await cli.note(
    `muster: stdin is a ${source} and is not sent to a detached task; --stdin sends it`,
  );
  return false;
}

export function stdinSource(): 'file' | 'pipe' | 'other' {
  try {
    const stats = fstatSync(0);
    if (stats.isFile()) return 'file';
    return stats.isFIFO() || stats.isSocket() ? 'pipe' : 'other';
  } catch {
    return 'other';
  }
}

/** A stdin under way to its task. */
interface StdinTransfer {
  /** Resolves when all was sent, or nobody needs it any more; rejects when it was cut. */
  readonly done: Promise<void>;
  /** The task has ended: what its writer still has is not waited for. */
  stop(): void;
}

export function sendStdin(client: MusterClient, id: string, source: Readable): StdinTransfer {
  const stopped = new AbortController();
  const done = client.sendStdin(id, source, stopped.signal).then(
    () => {},
    (error: unknown) => {
      // A task may end, or be cancelled, without reading all of its stdin.
      if (stopped.signal.aborted) return;
      if (error instanceof MusterError && error.code === 'CONFLICT') return;
      throw error;
    },
  );
  return {
    done,
    stop() {
      stopped.abort();
      source.destroy();
    },
  };
}
