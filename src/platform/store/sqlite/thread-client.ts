/** The main thread's client for the store's thread, and the messages that the two exchange. */

import { Worker } from 'node:worker_threads';
import { type ErrorData, fromErrorData, MusterError } from '../../../lib/errors.ts';
import { moduleAddress } from '../../../lib/subprocess.ts';
import type { Migration } from './migrate.ts';

export interface ThreadOptions {
  /** The database file. */
  readonly path: string;
  readonly acceptsLoss?: boolean;
  readonly migrations: readonly Migration[];
}

/** A request: `open` first, then engine methods. Responses arrive in order, except for `backup`. */
export interface ThreadRequest {
  readonly id: number;
  readonly method: string;
  readonly args: readonly unknown[];
}

export type ThreadReply =
  | { readonly id: number; readonly result: unknown }
  | { readonly id: number; readonly error: ErrorData };

interface PendingRequest {
  resolve(result: unknown): void;
  reject(error: MusterError): void;
}

/** The methods that a thread exposes. */
type MethodsOf<Engine> = { readonly [Name in keyof Engine]: (...args: never[]) => unknown };

/** Calls the methods of a database engine that runs in a worker thread. */
export class ThreadClient<Engine extends MethodsOf<Engine>> {
  /** The first error that showed the database to be damaged. */
  damage: MusterError | null = null;
  readonly #worker: Worker;
  readonly #pending = new Map<number, PendingRequest>();
  #onDeath: () => void;
  #hasEnded = false;
  #lastId = 0;

  /**
   * Starts the thread. If it exits unexpectedly, pending calls are rejected and `onDeath` is
   * called.
   * @param name The name of the thread's module; see `buildExecutable`.
   * @param options Passed to the thread as `workerData`.
   */
  constructor(name: string, options: unknown, onDeath: () => void) {
    this.#onDeath = onDeath;
    const entry = moduleAddress(name, import.meta.url);
    this.#worker = new Worker(entry, { name: 'store', workerData: options });
    this.#worker.on('message', (reply: ThreadReply) => this.#settle(reply));
    this.#worker.on('error', (error: unknown) => this.#die(error));
    this.#worker.on('exit', (code) => this.#die(`the thread exited with code ${code}`));
  }

  /** Opens and migrates the database. */
  async open(): Promise<void> {
    await this.#request('open', []);
  }

  /** Runs an engine method in the thread, after all earlier calls. */
  async call<Method extends keyof Engine & string>(
    method: Method,
    ...args: Parameters<Engine[Method]>
  ): Promise<Awaited<ReturnType<Engine[Method]>>> {
    const result = await this.#request(method, args);
    // The result comes from this method.
    return result as Awaited<ReturnType<Engine[Method]>>;
  }

  /** Waits for all earlier calls, closes the database and terminates the thread. */
  async end(): Promise<void> {
    const closed = this.#request('close', []).catch(() => {});
    this.#hasEnded = true;
    await closed;
    this.#onDeath = () => {};
    await this.#worker.terminate();
  }

  async #request(method: string, args: readonly unknown[]): Promise<unknown> {
    if (this.#hasEnded) throw new MusterError('UNAVAILABLE', 'the store is not open');
    const request: ThreadRequest = { id: ++this.#lastId, method, args };
    this.#worker.postMessage(request);
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    this.#pending.set(request.id, { resolve, reject });
    return await promise;
  }

  #settle(reply: ThreadReply): void {
    const pending = this.#pending.get(reply.id);
    this.#pending.delete(reply.id);
    if (!('error' in reply)) return pending?.resolve(reply.result);
    const error = fromErrorData(reply.error);
    if (error.reason?.code === 'store_damaged') this.damage ??= error;
    pending?.reject(error);
  }

  #die(cause: unknown): void {
    this.#hasEnded = true;
    const error = new MusterError('INTERNAL', 'the store thread exited unexpectedly', {
      details: cause instanceof Error ? cause.message : String(cause),
      suggestion: 'restart Muster and report this with the log of this node',
      cause,
    });
    for (const { reject } of this.#pending.values()) reject(error);
    this.#pending.clear();
    this.#onDeath();
    this.#onDeath = () => {};
  }
}
