/**
 * Starts and reuses the confined processes that handle the working directories of attempts.
 *
 * A directory has at most one process in a pool. The process is busy while it has leases, and idle
 * otherwise. An idle process ends after a delay, or as soon as another directory needs its slot.
 */

import { Readable } from 'node:stream';
import { MusterError } from '../lib/errors.ts';
import type { Clock } from '../lib/ports/clock.ts';
import type { RpcChannel } from '../lib/rpc/channel.ts';
import type { InputOf, WithBody } from '../lib/rpc/operations.ts';
import type { AttemptStorage } from './attempt-storage.ts';
import type { WorkProtocol } from './work-protocol.ts';

/** Maximum number of processes in a pool. Each one uses about 20 MB. */
export const workProcessesMax = 8;
/**
 * How long an idle process is kept. This covers the wait for the controller between two file
 * transfers.
 */
const idleMs = 5000;
/**
 * Timeout for one search or one chunk. It is long because it includes changing the owner of a very
 * large tree.
 */
export const workStepTimeoutMs = 5 * 60_000;

type Channel = RpcChannel<WorkProtocol>;

interface WorkProcess {
  readonly channel: Promise<Channel>;
  leases: number;
  cancelIdle: () => void;
}

/**
 * A pool of confined processes for one phase: placing inputs, reading outputs or reading retained
 * files. Methods take the path of the attempt's directory.
 */
export class WorkProcesses {
  readonly #clock: Clock;
  readonly #startInWork: AttemptStorage['startInWork'];
  readonly #processes = new Map<string, WorkProcess>();
  /** Resolves when a slot may have become available. */
  #changed = Promise.withResolvers<void>();
  #isStopped = false;

  constructor(clock: Clock, startInWork: AttemptStorage['startInWork']) {
    this.#startInWork = startInWork;
    this.#clock = clock;
  }

  /** Returns the process's response, which the caller must validate. */
  async query<Name extends 'collect' | 'missing' | 'explain' | 'placeLayout'>(
    directory: string,
    name: Name,
    input: InputOf<WorkProtocol[Name]>,
  ): Promise<unknown> {
    using lease = await this.#acquire(directory);
    return await lease.waitFor(lease.channel.call(name, input));
  }

  /** Calls an operation that consumes a stream. The caller must validate the response. */
  async write<Name extends 'place' | 'extract'>(
    directory: string,
    name: Name,
    input: InputOf<WorkProtocol[Name]> & WithBody,
  ): Promise<unknown> {
    // Ignore an `error` event while this call waits for a slot. Reading the body later reports the
    // error.
    input.body.on('error', () => {});
    using lease = await this.#acquire(directory);
    // The sender may be slow, so the timeout runs only while the process has a chunk to write.
    async function* chunks() {
      lease.stopTimer();
      for await (const chunk of input.body) {
        lease.startTimer();
        yield chunk;
        lease.stopTimer();
      }
      lease.startTimer();
    }
    const body = Readable.from(chunks(), { objectMode: false });
    return await lease.waitFor(lease.channel.call(name, { ...input, body }));
  }

  /**
   * Streams files from the working directory. The process starts only when the first chunk is
   * requested.
   */
  async *read(directory: string, input: InputOf<WorkProtocol['read']>): AsyncGenerator<Uint8Array> {
    using lease = await this.#acquire(directory);
    const { body } = await lease.waitFor(lease.channel.call('read', input));
    yield* lease.chunksOf(body);
  }

  /** Calls an operation that responds with a stream. The caller must validate the other fields. */
  async open<Name extends 'list' | 'packSetup'>(
    directory: string,
    name: Name,
    input: InputOf<WorkProtocol[Name]>,
  ): Promise<WithBody> {
    using held = new DisposableStack();
    const lease = held.use(await this.#acquire(directory));
    const { body: source, ...fields }: WithBody = await lease.waitFor(
      lease.channel.call(name, input),
    );
    const body = Readable.from(lease.chunksOf(source), { objectMode: false });
    const moved = held.move();
    body.once('close', () => {
      source.destroy();
      moved.dispose();
    });
    return { ...fields, body };
  }

  /** Kills the directory's process, if it has one. Calls in progress reject. */
  end(directory: string): void {
    const running = this.#processes.get(directory);
    if (running === undefined) return;
    this.#processes.delete(directory);
    running.cancelIdle();
    running.channel.then(
      (channel) => channel.close(),
      () => {},
    );
    this.#notify();
  }

  /** Ends the idle processes now, and the others when they become idle. */
  stop(): void {
    this.#isStopped = true;
    for (const [directory, { leases }] of this.#processes) if (leases === 0) this.end(directory);
  }

  async #acquire(directory: string): Promise<Lease> {
    while (!this.#processes.has(directory) && this.#processes.size >= workProcessesMax) {
      const [idle] = this.#processes.entries().find(([, { leases }]) => leases === 0) ?? [];
      if (idle === undefined) await this.#changed.promise;
      else this.end(idle);
    }
    const running = this.#processes.get(directory) ?? this.#start(directory);
    running.cancelIdle();
    running.leases += 1;
    return new Lease(await running.channel, this.#clock, () => {
      running.leases -= 1;
      if (running.leases > 0 || this.#processes.get(directory) !== running) return;
      if (this.#isStopped) return this.end(directory);
      running.cancelIdle = this.#clock.after(idleMs, () => this.end(directory));
      this.#notify();
    });
  }

  #start(directory: string): WorkProcess {
    const running = { channel: this.#startInWork(directory), leases: 0, cancelIdle: () => {} };
    const forget = () => {
      if (this.#processes.get(directory) === running) this.end(directory);
    };
    running.channel.then(({ closed }) => closed).then(forget, forget);
    this.#processes.set(directory, running);
    return running;
  }

  #notify(): void {
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }
}

/** One use of a process. It kills the process if a step takes too long. */
class Lease implements Disposable {
  readonly channel: Channel;
  readonly #clock: Clock;
  readonly #release: () => void;
  #cancelTimer = () => {};
  #state: 'held' | 'timed out' | 'released' = 'held';

  constructor(channel: Channel, clock: Clock, release: () => void) {
    this.channel = channel;
    this.#clock = clock;
    this.#release = release;
  }

  startTimer(): void {
    this.stopTimer();
    if (this.#state !== 'held') return;
    this.#cancelTimer = this.#clock.after(workStepTimeoutMs, () => {
      this.#state = 'timed out';
      this.channel.close();
    });
  }

  stopTimer(): void {
    this.#cancelTimer();
  }

  /**
   * Waits for a step. A crash or a timeout rejects with INTERNAL, because the worker would retry
   * UNAVAILABLE and TIMEOUT without limit.
   */
  async waitFor<Result>(step: Promise<Result>): Promise<Result> {
    this.startTimer();
    try {
      return await step;
    } catch (error) {
      if (!this.channel.isClosed) throw error;
      const failure = this.#state === 'timed out' ? 'stopped responding' : 'exited unexpectedly';
      throw new MusterError('INTERNAL', `the process that handles the task's files ${failure}`, {
        details: 'the node may be low on memory, or the working directory may have too many files',
        cause: error,
      });
    } finally {
      this.stopTimer();
    }
  }

  /** Reads a stream from the process, with a timeout for each chunk. */
  async *chunksOf(body: Readable): AsyncGenerator<Uint8Array> {
    const chunks: AsyncIterator<Uint8Array, undefined> = body[Symbol.asyncIterator]();
    try {
      for (;;) {
        const { done, value } = await this.waitFor(chunks.next());
        if (done) return;
        yield value;
      }
    } finally {
      body.destroy();
    }
  }

  [Symbol.dispose](): void {
    this.stopTimer();
    this.#state = 'released';
    this.#release();
  }
}
