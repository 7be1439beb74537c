/**
 * The daemon's connections to the file processes, of which each account has at most one.
 *
 * A process is busy while it has users, and idle otherwise. It ends when it has been idle for a whole
 * interval, when another account needs its slot, or when it has not answered a ping for a whole interval.
 */
import { taskLimits } from '../../domain/tasks/limits.ts';
import { MusterError } from '../../lib/errors.ts';
import { Notifier } from '../../lib/notifier.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { DescriptorChannel } from '../../lib/rpc/descriptor-channel.ts';
import type { FileProcessFacts } from './ports/attempt-directories.ts';
import type { WorkProtocol } from './work-protocol.ts';

/** The interval is long because a process cannot respond while it flushes an environment. */
export const checkIntervalMs = 5 * 60_000;

export interface FileProcess extends DescriptorChannel<WorkProtocol> {
  readonly started: FileProcessFacts;
}

interface Entry {
  readonly process: Promise<FileProcess>;
  users: number;
  wasUsed: boolean;
  isPingPending: boolean;
  hasTimedOut: boolean;
  cancelCheck: () => void;
}

export class FileProcesses {
  readonly #clock: Clock;
  readonly #start: (account: string) => Promise<FileProcess>;
  readonly #entries = new Map<string, Entry>();
  readonly #changed = new Notifier();

  constructor(clock: Clock, start: (account: string) => Promise<FileProcess>) {
    this.#clock = clock;
    this.#start = start;
  }

  /**
   * Runs `work` with the account's process. A crash or a timeout rejects with INTERNAL, because the worker
   * would retry UNAVAILABLE and TIMEOUT without limit.
   */
  async use<Result>(account: string, work: (process: FileProcess) => Promise<Result>) {
    while (!this.#entries.has(account) && this.#entries.size >= taskLimits.fileProcessesMax) {
      const idle = this.#entries.entries().find(([, { users }]) => users === 0);
      if (idle) this.#end(...idle);
      else await this.#changed.next();
    }
    const entry = this.#entries.get(account) ?? this.#add(account);
    entry.users += 1;
    try {
      const process = await entry.process;
      return await work(process).catch((error: unknown) => {
        throw process.channel.isClosed ? ended(entry.hasTimedOut, error) : error;
      });
    } finally {
      entry.users -= 1;
      entry.wasUsed = true;
      this.#changed.notify();
    }
  }

  stop(): void {
    for (const [account, entry] of this.#entries) this.#end(account, entry);
  }

  #add(account: string): Entry {
    const state = { users: 0, wasUsed: true, isPingPending: false, hasTimedOut: false };
    const entry = { ...state, process: this.#start(account), cancelCheck: () => {} };
    const end = () => this.#end(account, entry);
    entry.process.then(({ channel }) => channel.closed).then(end, end);
    this.#entries.set(account, entry);
    this.#scheduleCheck(account, entry);
    return entry;
  }

  #scheduleCheck(account: string, entry: Entry): void {
    entry.cancelCheck = this.#clock.after(checkIntervalMs, () => {
      entry.hasTimedOut = entry.isPingPending;
      if (entry.hasTimedOut || (entry.users === 0 && !entry.wasUsed))
        return this.#end(account, entry);
      [entry.wasUsed, entry.isPingPending] = [false, true];
      const answered = () => void (entry.isPingPending = false);
      entry.process.then(({ channel }) => channel.call('ping', {})).then(answered, answered);
      this.#scheduleCheck(account, entry);
    });
  }

  #end(account: string, entry: Entry): void {
    if (this.#entries.get(account) === entry) this.#entries.delete(account);
    entry.cancelCheck();
    entry.process.then(
      ({ channel }) => channel.close(),
      () => {},
    );
    this.#changed.notify();
  }
}

export function ended(hasTimedOut: boolean, cause: unknown): MusterError {
  const failure = hasTimedOut ? 'stopped responding' : 'exited unexpectedly';
  return new MusterError('INTERNAL', `the process that handles the task's files ${failure}`, {
    details: 'the node may be low on memory, or the working directory may have too many files',
    cause,
  });
}
