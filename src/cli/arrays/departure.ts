/**
 * Decides what happens to a job array when the command that follows it ends early.
 *
 * | Event | The job array |
 * |---|---|
 * | Ctrl-C | Is cancelled. At a terminal, the user may choose to detach instead. |
 * | The reader closes the pipe, as `head` does | Is cancelled. |
 * | SIGHUP, SIGTERM, or any other failure | Keeps running. |
 *
 * A multi-node job is one program, so SIGTERM cancels it like a single task.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { MusterClient } from '../../client/muster-client.ts';
import { reworded, toMusterError } from '../../lib/errors.ts';
import type { Cli } from '../cli.ts';
import { cleanUpMsMax, onHangUp, onInterrupt } from '../environment.ts';
import { OutputClosed } from '../output.ts';
import { clearProgress } from '../progress.ts';
import { canPrompt, promptLine } from '../prompt.ts';
import { printStatus, signalExitCode } from '../tasks/notices.ts';

/** A job array that runs for this long prints how to come back to it. */
const hintAfterMs = 5000;
/** A signal to the whole pipeline also closes the pipe, and its handler may run this much later. */
const signalLagMs = 100;

interface FollowedArray {
  readonly id: string;
  readonly isMultiNode: boolean;
  /** Returns a clause with the command that continues where this one ends. */
  comeBack(this: void): string;
  /** Whether some items still wait for their files. */
  isUploading(this: void): boolean;
}

/** Handles signals from its construction until it is disposed of. */
export class Departure {
  /** The signal after which this command has cancelled the job array. */
  cancelledBy: NodeJS.Signals | undefined;
  readonly #cli: Cli;
  readonly #client: MusterClient;
  readonly #array: FollowedArray;
  readonly #over = new AbortController();
  readonly #left = Promise.withResolvers<void>();
  readonly #releases: readonly (() => void)[];
  #leftBy: NodeJS.Signals | undefined;
  #isPrompting = false;
  #hasEnded = false;

  constructor(cli: Cli, client: MusterClient, array: FollowedArray) {
    this.#cli = cli;
    this.#client = client;
    this.#array = array;
    // A command in the background can still deliver the results to files.
    cli.err.outlivesTerminal = true;
    const timer = setTimeout(() => void this.#printHint().catch(() => {}), hintAfterMs);
    this.#releases = [
      onInterrupt(cli.remoteCaller, (signal) => this.#interrupt(signal)),
      onHangUp(cli.remoteCaller, (signal) => this.#leave(signal)),
      () => clearTimeout(timer),
    ];
  }

  /** Aborted when the command stops following the job array. */
  get signal(): AbortSignal {
    return this.#over.signal;
  }

  [Symbol.dispose](): void {
    this.#over.abort();
    for (const release of this.#releases) release();
  }

  /** Resolves with the result of `following`, or with the exit code if the user leaves first. */
  async unlessLeft<Result extends object>(following: Promise<Result>): Promise<Result | number> {
    const result = await Promise.race([following, this.#left.promise]);
    this.#hasEnded = result !== undefined;
    if (result !== undefined) return result;
    // An aborted download removes its temporary file.
    await this.#client.close();
    await Promise.race([following.catch(() => {}), delay(cleanUpMsMax, undefined, { ref: false })]);
    return await this.#reportDetached(this.#leftBy ?? 'SIGINT');
  }

  /** Cancels the job array if the reader has closed the pipe. Rejects with any other error. */
  async cancelIfUnread(error: unknown): Promise<void> {
    if (!(error instanceof OutputClosed) || error.failure) throw error;
    await delay(signalLagMs);
    if (this.#leftBy || !error.isDeliberate) throw error;
    this.cancelledBy ??= 'SIGPIPE';
    await this.#cancel();
  }

  /** Resolves with the exit code if the error needs no report. Otherwise rejects with it. */
  async afterFailure(error: unknown): Promise<number> {
    const isClosed = error instanceof OutputClosed && error.failure === undefined;
    if (isClosed) await delay(signalLagMs);
    if (this.#leftBy) return await this.#reportDetached(this.#leftBy);
    if (isClosed && !error.isDeliberate) return await this.#reportDetached('SIGHUP');
    if (isClosed) {
      await this.#cancel();
      return signalExitCode('SIGPIPE');
    }
    const failure = toMusterError(error instanceof OutputClosed ? error.failure : error);
    if (this.#hasEnded || this.cancelledBy) throw failure;
    const { id, comeBack, isUploading } = this.#array;
    // The hint of a failed download already has the command.
    const hint = error instanceof OutputClosed || isUploading() ? `; ${comeBack()}` : '';
    const hints = [failure.suggestion, `${id} was not cancelled${hint}`];
    throw reworded(failure, { suggestion: hints.filter(Boolean).join('; ') });
  }

  async #printHint(): Promise<void> {
    const { id, isMultiNode, comeBack } = this.#array;
    if (isMultiNode || this.#hasEnded || this.#isPrompting || this.cancelledBy) return;
    await this.#note(
      `${id} keeps running if you close this terminal, but Ctrl-C cancels it; ${comeBack()}`,
    );
  }

  async #reportDetached(signal: NodeJS.Signals): Promise<number> {
    const state = this.cancelledBy ? 'is being cancelled' : 'keeps running';
    const note = this.#note(`detached; the job array ${state}; ${this.#array.comeBack()}`);
    await Promise.race([note.catch(() => {}), delay(cleanUpMsMax, undefined, { ref: false })]);
    return signalExitCode(signal);
  }

  #note(text: string): Promise<void> {
    return this.#cli.note(`${clearProgress(this.#cli)}muster: ${text}`);
  }

  #interrupt(signal: NodeJS.Signals): void {
    const isOrder = signal === 'SIGINT' || this.#array.isMultiNode;
    if (this.cancelledBy || !isOrder) this.#leave(signal);
    else if (signal !== 'SIGINT' || !canPrompt(this.#cli)) this.#stop(signal);
    else if (!this.#isPrompting) void this.#prompt();
  }

  /** Never rejects. */
  async #prompt(): Promise<void> {
    this.#isPrompting = true;
    const question = `\nmuster: cancel all tasks of ${this.#array.id}? [Y/n] (n: detach and leave them running) `;
    const response = await promptLine(question, this.signal);
    this.#isPrompting = false;
    if (this.signal.aborted) return;
    if (/^n/i.test(response)) this.#leave('SIGINT');
    else this.#stop('SIGINT');
  }

  #stop(signal: NodeJS.Signals): void {
    this.cancelledBy = signal;
    printStatus(
      this.#cli,
      `muster: cancelling ${this.#array.id}; press Ctrl-C again to exit without waiting`,
    );
    void this.#cancel();
  }

  #leave(signal: NodeJS.Signals): void {
    this.#leftBy ??= signal;
    this.#left.resolve();
    this.#over.abort();
  }

  /** Never rejects. */
  async #cancel(): Promise<void> {
    await this.#client.request('POST /arrays/:id/cancel', { id: this.#array.id }).catch(() => {});
  }
}
