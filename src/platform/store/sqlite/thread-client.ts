import { Worker } from 'node:worker_threads';
import { type ErrorData, fromErrorData, MusterError } from '../../../lib/errors.ts';
import { moduleAddress } from '../../../lib/executable.ts';
import type { Migration } from './migrate.ts';

/** What the daemon's thread and the store's thread say to each other. */

export interface ThreadOptions {
  /** The database file. */
  readonly path: string;
  readonly acceptsLoss?: boolean;
  readonly migrations: readonly Migration[];
}

/** A request: `open` first, then methods of the engine. Answered in order, but for `backup`. */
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

/** What a thread does, one method at a time. */
type MethodsOf<Engine> = { readonly [Name in keyof Engine]: (...args: never[]) => unknown };

/** The other end of a thread with a database. */
export class ThreadClient<Engine extends MethodsOf<Engine>> {
  readonly #worker: Worker;
  readonly #pending = new Map<number, PendingRequest>();
  #onDeath: () => void;
  #hasEnded = false;
  #lastId = 0;

  /**
   * Starts the thread. `onDeath` is called when it ends by itself; what was pending is rejected.
   * @param name of its module, see `buildProgram`; @param options what that finds as its data
   */
  constructor(name: string, options: unknown, onDeath: () => void) {
    this.#onDeath = onDeath;
    const entry = moduleAddress(name, import.meta.url);
    this.#worker = new Worker(entry, { name: 'store', workerData: options });
    this.#worker.on('message', (reply: ThreadReply) => this.#settle(reply));
    this.#worker.on('error', (error: unknown) => this.#die(error));
    this.#worker.on('exit', (code) => this.#die(`it ended with code ${code}`));
  }

  /** Opens and migrates the database. */
  async open(): Promise<void> {
    await this.#request('open', []);
  }

  /** Runs a method of the engine in the thread, after the ones called before. */
  async call<Method extends keyof Engine & string>(
    method: Method,
    ...args: Parameters<Engine[Method]>
  ): Promise<Awaited<ReturnType<Engine[Method]>>> {
    const result = await this.#request(method, args);
    // The thread has run just this method.
    return result as Awaited<ReturnType<Engine[Method]>>;
  }

  /** Waits for everything that was called before, closes the database, and ends the thread. */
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
    if ('error' in reply) pending?.reject(fromErrorData(reply.error));
    else pending?.resolve(reply.result);
  }

  #die(cause: unknown): void {
    this.#hasEnded = true;
    const error = new MusterError('INTERNAL', 'the thread of the store has died', {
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
