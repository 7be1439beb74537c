import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { Script } from 'node:vm';
import type { WebSocket } from 'ws';
import type { StatusView } from '../cluster/api.ts';
import { MusterError } from '../lib/errors.ts';
import { Notifier } from '../lib/notifier.ts';
import type { TaskView } from '../tasks/api/tasks.ts';
import type { TaskSpec } from '../tasks/model/spec.ts';
import { isTerminal } from '../tasks/model/states.ts';
import { functionWorkerText } from './function-worker.ts';
import { apiPath, type Transport } from './transport.ts';
import { opened } from './websocket.ts';

/** Calls travel together: as many as take about so long. */
const batchMs = 100;
const batchCallsMax = 10_000;
/** What was answered out of its turn waits, up to so many batches. */
const heldBatchesMax = 1000;
/** After so long without an answer, the cluster is asked whether the worker is still there. */
const silenceMs = 5000;
/** A call that was alone when its worker ended, so many times, has done it. */
const deathsMax = 3;
/** Workers that end before they can be reached, one after the other. */
const falseStartsMax = 3;
const unreachableMs = 600_000;
/** A worker that is told that nobody needs it ends at once. */
const dismissedMs = 3000;
const workersMax = 64;
const messageBytes = 256 << 10;

export interface CallOptions {
  /** Default: as many as the cluster has CPUs. */
  readonly workers?: number;
  /** What each worker needs: resources, a node, an image. */
  readonly task?: Partial<TaskSpec>;
  /** Ends what is under way. */
  readonly signal?: AbortSignal;
  /** Is told how many calls are done. */
  readonly progress?: (done: number) => void;
}

/** The arguments of each call. */
type Items = Iterable<readonly unknown[]> | AsyncIterable<readonly unknown[]>;
interface Thrown {
  readonly name: string;
  readonly message: string;
  readonly stack: string;
}
type Answer = { readonly value?: unknown } | { readonly thrown: Thrown };

/** What a function has thrown on another machine; `stack` is that of there. */
export class RemoteError extends Error {
  constructor({ name, message, stack }: Thrown) {
    const hint = name === 'ReferenceError' ? ': a function there sees only its arguments' : '';
    super(message + hint);
    this.name = name;
    this.stack = stack;
  }
}

/** The worker has ended, by a fault or because it was done. */
class Gone extends Error {
  readonly isFault: boolean;

  constructor({ state, reason, signal, exit_code: exitCode }: TaskView) {
    super(reason ?? `${state}, ${signal ?? `exit code ${exitCode}`}`);
    this.isFault = state !== 'completed';
  }
}
/** Its machine was lost: another one begins anew. */
class Cut extends Error {}

/** A task that calls functions, for one loop at a time. */
class Worker {
  readonly #transport: Transport;
  readonly #id: string;
  readonly #token: string;
  #attempt = 0;
  #socket: WebSocket | null = null;
  #source = '';
  #number = 0;
  #pieces: Buffer[] = [];
  #answered: PromiseWithResolvers<readonly Answer[]> | null = null;

  private constructor(transport: Transport, id: string, token: string) {
    this.#transport = transport;
    this.#id = id;
    this.#token = token;
  }

  static async start(transport: Transport, spec: Partial<TaskSpec>): Promise<Worker> {
    const token = randomBytes(16).toString('hex');
    const run =
      'command -v node >/dev/null && exec node -e "$MUSTER_WORKER"; exec bun -e "$MUSTER_WORKER"';
    const task: TaskSpec = {
      name: 'functions',
      replace_after_ms: 5000,
      ...spec,
      command: ['sh', '-c', run],
      ports: { calls: {} },
      env: {
        ...spec.env,
        MUSTER_WORKER: functionWorkerText(),
        MUSTER_WORKER_TOKEN: token,
        MUSTER_WORKER_MEMORY: String(spec.resources?.memory_bytes ?? 0),
      },
    };
    const { id } = await transport.post<TaskView>(apiPath('tasks'), task);
    return new Worker(transport, id, token);
  }

  /**
   * Waits until it runs, and connects. Rejects with Gone; with Cut when it is no longer that attempt; with
   * the signal's reason; with UNAVAILABLE when nobody can be asked for long.
   */
  async reach(signal: AbortSignal, attempt = 0): Promise<void> {
    let heard = performance.now();
    for (let pauseMs = 20; this.#socket === null; pauseMs = Math.min(1000, pauseMs * 1.5)) {
      try {
        const task = await this.#task();
        heard = performance.now();
        if (isTerminal(task.state)) throw new Gone(task);
        const isSame = task.state === 'running' && task.attempt === attempt;
        if (attempt > 0 && !isSame) throw new Cut();
        if (task.state === 'running') return await this.#connect(task.attempt);
      } catch (error) {
        const isPassing = error instanceof MusterError && error.code !== 'NOT_FOUND';
        if (!isPassing || performance.now() - heard > unreachableMs) throw error;
      }
      await delay(pauseMs, undefined, { signal });
    }
  }

  async #task(): Promise<TaskView> {
    return await this.#transport.get<TaskView>(apiPath('tasks', this.#id));
  }

  async #connect(attempt: number): Promise<void> {
    const path = apiPath('tasks', this.#id, 'connect');
    const socket = await this.#transport.webSocket(path, { port: 'calls' });
    socket.on('message', (data: Buffer, isBinary: boolean) => {
      // A text says that nobody listens there, or no more.
      if (isBinary) this.#received(data);
      else socket.terminate();
    });
    socket.on('error', () => {});
    socket.on('close', () => {
      if (this.#socket === socket) this.#socket = null;
      this.#answered?.reject(new MusterError('UNAVAILABLE', 'the connection was cut'));
    });
    await opened(this.#transport, socket);
    this.#socket = socket;
    this.#attempt = attempt;
    this.#source = '';
    this.#pieces = [];
    this.#send(this.#token);
  }

  #send(line: string): void {
    const bytes = Buffer.from(`${line}\n`);
    for (let from = 0; from < bytes.length; from += messageBytes)
      this.#socket?.send(bytes.subarray(from, from + messageBytes));
  }

  #received(data: Buffer): void {
    this.#pieces.push(data);
    if (data.at(-1) !== 10) return;
    // It was asked for one thing at a time.
    const lines = Buffer.concat(this.#pieces).toString().trimEnd().split('\n');
    this.#pieces = [];
    for (const line of lines) {
      // A worker runs on somebody's machine; what is no answer is seen when it is read.
      const { number, answers } = JSON.parse(line) as { number: number; answers: Answer[] };
      if (number === this.#number) this.#answered?.resolve(answers);
    }
  }

  /** Rejects as `reach` does. */
  async call(source: string, calls: readonly unknown[], signal: AbortSignal) {
    for (;;) {
      const attempt = this.#attempt;
      try {
        return await this.#ask(source, calls, signal);
      } catch (error) {
        signal.throwIfAborted();
        if (!(error instanceof MusterError)) throw error;
      }
      this.rest();
      await this.reach(signal, attempt);
    }
  }

  async #ask(source: string, calls: readonly unknown[], signal: AbortSignal) {
    if (this.#socket === null) throw new MusterError('UNAVAILABLE', 'the connection was cut');
    // First of all, since it may throw: somebody has to wait for the answer.
    const asked = JSON.stringify({ number: this.#number + 1, calls });
    const answered = Promise.withResolvers<readonly Answer[]>();
    this.#answered = answered;
    const { promise, reject } = answered;
    if (this.#source !== source) this.#send(JSON.stringify({ source }));
    this.#source = source;
    this.#number += 1;
    this.#send(asked);
    const stop = () => reject(signal.reason);
    signal.addEventListener('abort', stop, { once: true });
    // A machine that has lost its power closes no connection.
    const timer = setInterval(() => {
      void this.#task().then(({ state, attempt }) => {
        if (state !== 'running' || attempt !== this.#attempt) this.#socket?.terminate();
      }, reject);
    }, silenceMs);
    try {
      return await promise;
    } finally {
      clearInterval(timer);
      signal.removeEventListener('abort', stop);
    }
  }

  /** Until it is used again; after a minute it ends by itself. */
  rest(): void {
    this.#socket?.terminate();
    this.#socket = null;
  }

  /**
   * Nobody needs it any more: it ends as done. One that has not begun, or does not hear that, is cancelled.
   * Never rejects.
   */
  async end(): Promise<void> {
    const isDone = await this.#isDismissed(AbortSignal.timeout(dismissedMs)).catch(() => false);
    this.rest();
    // It has ended, or does so alone.
    if (!isDone)
      await this.#transport.post(apiPath('tasks', this.#id, 'cancel'), {}).catch(() => {});
  }

  /** Rejects with the signal's reason. */
  async #isDismissed(signal: AbortSignal): Promise<boolean> {
    for (;;) {
      if (this.#socket === null) {
        const { state, attempt } = await this.#task();
        if (state !== 'assigned' && state !== 'running') return isTerminal(state);
        // It may be about to listen.
        await this.#connect(attempt).catch(() => delay(50, undefined, { signal }));
      }
      const socket = this.#socket;
      if (socket === null) continue;
      const closed = once(socket, 'close', { signal });
      this.#send('end');
      await closed;
      return true;
    }
  }
}

interface Batch {
  /** Index of the first. */
  readonly start: number;
  readonly calls: readonly (readonly unknown[])[];
  /** How often its worker has ended during these alone. */
  readonly deaths: number;
}

/** Functions on other machines, and the workers of one client, which stay warm for the next calls. */
export class Functions {
  readonly #transport: Transport;
  /** By what they were started with. */
  readonly #idle: (readonly [spec: string, worker: Worker])[] = [];
  readonly #running = new Set<Calls>();

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  async *call(
    source: string,
    calls: Items,
    { workers, task = {}, signal, progress = () => {} }: CallOptions,
  ): AsyncGenerator {
    checkSource(source);
    const count = workers ?? (await this.#cpus());
    const running = new Calls(source, count, progress);
    const stop = () => void running.stop(signal?.reason);
    signal?.addEventListener('abort', stop, { once: true });
    if (signal?.aborted) stop();
    this.#running.add(running);
    try {
      const parts = {
        take: () => this.#take(task),
        giveBack: (it: Worker) => this.#keep(task, it),
      };
      yield* running.answers(calls, parts);
    } finally {
      signal?.removeEventListener('abort', stop);
      this.#running.delete(running);
    }
  }

  /** Ends all workers. Never rejects. */
  async close(): Promise<void> {
    const gone = new MusterError('UNAVAILABLE', 'the client was closed');
    await Promise.all([...this.#running].map((each) => each.stop(gone)));
    await Promise.all(this.#idle.splice(0).map(([, worker]) => worker.end()));
  }

  async #cpus(): Promise<number> {
    const { resources } = await this.#transport.get<StatusView>(apiPath('status'));
    return Math.max(1, Math.min(workersMax, Math.floor(resources.cpus_total)));
  }

  async #take(task: Partial<TaskSpec>): Promise<Worker> {
    const at = this.#idle.findIndex(([spec]) => spec === JSON.stringify(task));
    const [found] = at < 0 ? [] : this.#idle.splice(at, 1);
    if (found) return found[1];
    // What these hold of the machines, the new one may need.
    await Promise.all(this.#idle.splice(0).map(([, worker]) => worker.end()));
    return await Worker.start(this.#transport, task);
  }

  #keep(task: Partial<TaskSpec>, worker: Worker): void {
    worker.rest();
    this.#idle.push([JSON.stringify(task), worker]);
  }
}

interface Workers {
  take(): Promise<Worker>;
  giveBack(worker: Worker): void;
}

/** Many calls of one function. */
class Calls {
  readonly #source: string;
  readonly #workers: number;
  readonly #progress: (done: number) => void;
  readonly #stopped = new AbortController();
  readonly #changes = new Notifier();
  #slots: Promise<void>[] = [];
  #slotsLeft = 0;
  /** Read, and dealt to nobody yet; the first has this index. */
  #calls: (readonly unknown[])[] = [];
  #start = 0;
  #isRead = false;
  /** To be dealt again. */
  #again: Batch[] = [];
  /** By the index of the first call. */
  readonly #answers = new Map<number, readonly Answer[]>();
  #answered = 0;
  #batchCalls = 1;
  #problem: unknown;

  constructor(source: string, workers: number, progress: (done: number) => void) {
    this.#source = source;
    this.#workers = workers;
    this.#progress = progress;
  }

  /** Resolves once nothing is under way any more. Never rejects. */
  async stop(reason?: unknown): Promise<void> {
    this.#problem ??= reason;
    this.#stopped.abort(reason);
    this.#changes.notify();
    await Promise.all(this.#slots);
  }

  async *answers(calls: Items, workers: Workers): AsyncGenerator {
    void this.#read(calls);
    this.#slotsLeft = this.#workers;
    this.#slots = Array.from({ length: this.#workers }, () => this.#work(workers));
    let next = 0;
    try {
      for (;;) {
        const changed = this.#changes.next();
        const found = this.#answers.get(next);
        if (found) {
          this.#answers.delete(next);
          next += found.length;
          this.#changes.notify();
          for (const each of found) {
            if ('thrown' in each) throw new RemoteError(each.thrown);
            yield each.value;
          }
        } else if (this.#slotsLeft === 0 || this.#stopped.signal.aborted) throw this.#problem;
        else if (this.#isRead && next === this.#start + this.#calls.length) return;
        else await changed;
      }
    } finally {
      void this.stop();
    }
  }

  /** Never rejects. */
  async #read(calls: Items): Promise<void> {
    const { signal } = this.#stopped;
    try {
      for await (const call of calls) {
        this.#calls.push(call);
        this.#changes.notify();
        while (this.#isAhead && !signal.aborted) await this.#changes.next();
        if (signal.aborted) return;
      }
      this.#isRead = true;
      this.#changes.notify();
    } catch (error) {
      void this.stop(error);
    }
  }

  get #isAhead(): boolean {
    const isFull = this.#answers.size > heldBatchesMax;
    return isFull || this.#calls.length >= 2 * this.#workers * this.#batchCalls;
  }

  /** What one worker after the other does. Never rejects. */
  async #work(workers: Workers): Promise<void> {
    const { signal } = this.#stopped;
    const own: { worker: Worker | null } = { worker: null };
    let falseStarts = 0;
    try {
      for (;;) {
        try {
          const worker = own.worker ?? (await workers.take());
          own.worker = worker;
          await worker.reach(signal);
          falseStarts = 0;
          const batch = await this.#take();
          if (batch === null) return workers.giveBack(worker);
          await this.#call(worker, batch);
        } catch (error) {
          if (error instanceof Gone) {
            own.worker = null;
            falseStarts += Number(error.isFault);
            if (falseStarts === falseStartsMax) throw falseStart(error);
          } else if (!(error instanceof Cut)) throw error;
        }
      }
    } catch (error) {
      if (!signal.aborted) this.#problem = error;
      await own.worker?.end();
    } finally {
      this.#slotsLeft -= 1;
      this.#changes.notify();
    }
  }

  /** Null: nothing is left to do. */
  async #take(): Promise<Batch | null> {
    while (!this.#stopped.signal.aborted) {
      const changed = this.#changes.next();
      const again = this.#again.shift();
      if (again) return again;
      if (this.#calls.length > 0) {
        const start = this.#start;
        const calls = this.#calls.splice(0, this.#batchCalls);
        this.#start += calls.length;
        this.#changes.notify();
        return { start, calls, deaths: 0 };
      }
      await changed;
    }
    return null;
  }

  async #call(worker: Worker, batch: Batch): Promise<void> {
    const { calls } = batch;
    const begunMs = performance.now();
    let answers: readonly Answer[];
    try {
      answers = await worker.call(this.#source, calls, this.#stopped.signal);
    } catch (error) {
      if (error instanceof Gone) this.#died(batch, error);
      else this.#again.unshift(batch);
      this.#changes.notify();
      throw error;
    }
    const done = answers.length;
    if (done === 0 || done > calls.length)
      throw new MusterError('INTERNAL', 'the answer of a worker makes no sense');
    if (done >= this.#batchCalls || done < calls.length) {
      const factor = Math.min(4, batchMs / (performance.now() - begunMs));
      this.#batchCalls = Math.max(1, Math.min(batchCallsMax, Math.floor(done * factor)));
    }
    // They took longer than was thought: others may have time for the rest.
    if (done < calls.length)
      this.#again.unshift({ start: batch.start + done, calls: calls.slice(done), deaths: 0 });
    this.#keep(batch.start, answers);
  }

  #keep(start: number, answers: readonly Answer[]): void {
    this.#answers.set(start, answers);
    this.#answered += answers.length;
    this.#progress(this.#answered);
    this.#changes.notify();
  }

  /** One of these calls may have done it: smaller parts show which. */
  #died(batch: Batch, gone: Gone): void {
    const { start, calls } = batch;
    const deaths = batch.deaths + Number(gone.isFault);
    if (calls.length > 1) {
      const size = Math.ceil(calls.length / 8);
      const parts: Batch[] = [];
      for (let at = 0; at < calls.length; at += size)
        parts.push({ start: start + at, calls: calls.slice(at, at + size), deaths: 0 });
      this.#again.unshift(...parts);
    } else if (deaths < deathsMax) this.#again.unshift({ ...batch, deaths });
    else {
      const message = `call ${start} has ended its worker ${deathsMax} times: ${gone.message}`;
      this.#keep(start, [{ thrown: { name: 'RemoteError', message, stack: message } }]);
    }
  }
}

/** Workers take it as an expression: methods and what is part of the runtime are none. */
function checkSource(source: string): void {
  try {
    // It is compiled, and not run. There it is a module, where this has a meaning.
    void new Script(`(${source.replaceAll('import.meta', 'null')})`);
  } catch (cause) {
    throw new MusterError('INVALID_ARGUMENT', 'this function cannot be sent', {
      details: source.slice(0, 80),
      suggestion: 'put it into an arrow function: (x) => Math.sqrt(x)',
      cause,
    });
  }
}

function falseStart(gone: Gone): MusterError {
  return new MusterError('UNAVAILABLE', 'workers for functions do not start', {
    details: gone.message,
    suggestion: 'machines need node or bun for them; see: muster tasks list',
  });
}
