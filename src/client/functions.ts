/**
 * Runs JavaScript functions on the cluster. Calls are batched, distributed across worker tasks and
 * retried if a worker fails. Results are returned in call order.
 */
import { randomBytes, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { Script } from 'node:vm';
import type { WebSocket } from 'ws';
import type { TaskView } from '../core/tasks/api/tasks.ts';
import type { RequestedSpec } from '../domain/tasks/spec.ts';
import { isTerminal } from '../domain/tasks/states.ts';
import { MusterError } from '../lib/errors.ts';
import { Notifier } from '../lib/notifier.ts';
import type { StatusView } from '../observability/status/api.ts';
import { functionWorkerText } from './function-worker.ts';
import { beforeExit, functionName, program, Reporter } from './program.ts';
import { apiPath, type Transport } from './transport.ts';
import { keepAlive, waitUntilOpen } from './websocket.ts';

/** Target duration of one batch of calls. The batch size adapts to it. */
const batchMs = 100;
const batchCallsMax = 10_000;
/**
 * Results must be yielded in order, so batches that finish early are buffered. At this many, no
 * further calls are read.
 */
const heldBatchesMax = 1000;
/** While a batch is pending, check at this interval that the worker's task is still running. */
const pollIntervalMs = 5000;
/** A call fails once its worker has crashed this many times while running only that call. */
const crashesMax = 3;
/** The run fails after this many consecutive workers have failed before accepting a connection. */
const startFailuresMax = 3;
const unreachableMs = 600_000;
/** How long to wait for a worker to exit after `end` before cancelling its task. */
const exitTimeoutMs = 3000;
const workersMax = 64;
const messageBytes = 256 << 10;

export interface CallOptions {
  /** Number of workers. Defaults to the number of CPUs in the cluster. */
  readonly workers?: number;
  /** Task settings for each worker, such as resources, node or image. */
  readonly task?: Partial<RequestedSpec>;
  /** Aborts the calls in progress. */
  readonly signal?: AbortSignal;
  /** Called with the number of completed calls. */
  readonly progress?: (done: number) => void;
}

/** The arguments of each call. */
type Items = Iterable<readonly unknown[]> | AsyncIterable<readonly unknown[]>;
interface Thrown {
  readonly name: string;
  readonly message: string;
  readonly stack: string;
}
type CallResult = { readonly value?: unknown } | { readonly thrown: Thrown };

/** An error thrown by a remote function. `stack` is the remote stack trace. */
export class RemoteError extends Error {
  constructor({ name, message, stack }: Thrown) {
    super(message + hintFor(name, message));
    this.name = name;
    this.stack = stack;
  }
}

/** Explains an error that a local call would not have thrown. */
function hintFor(name: string, message: string): string {
  if (name === 'ReferenceError') return ': a remote function can use only its arguments';
  const [, path] = /^ENOENT: [^']*'([^/][^']*)'/.exec(message) ?? [];
  return path !== undefined && existsSync(path)
    ? `: the node did not receive this local file; pass { task: { sync: (await syncDirectory(client, '.')).sync } }`
    : '';
}

/** The worker's task has finished, either by failing (`isFault`) or by exiting normally. */
class WorkerExited extends Error {
  readonly isFault: boolean;

  /** Whether a user has cancelled the worker, and with it the program. */
  readonly isStopped: boolean;

  constructor({ state, reason, signal, exit_code: exitCode, program: of }: TaskView) {
    super(reason ?? `${state}, ${signal ?? `exit code ${exitCode}`}`);
    this.isFault = state !== 'completed' && state !== 'cancelled';
    this.isStopped = state === 'cancelled' && !of?.was_disconnected;
  }
}
/** The worker's attempt was lost with its node, and the task will be rescheduled. */
class AttemptLost extends Error {}

interface StartOptions {
  readonly signal: AbortSignal;
  readonly retryMs: number;
}

/** A task that runs function calls. It serves one `Calls` instance at a time. */
class Worker {
  readonly #transport: Transport;
  readonly #id: string;
  readonly #token: string;
  #attempt = 0;
  #socket: WebSocket | null = null;
  #source = '';
  #number = 0;
  #chunks: Buffer[] = [];
  #pendingResults: PromiseWithResolvers<readonly CallResult[]> | null = null;

  private constructor(transport: Transport, id: string, token: string) {
    this.#transport = transport;
    this.#id = id;
    this.#token = token;
  }

  /** While the cluster is unreachable, repeats the submission for `retryMs`. */
  static async start(
    transport: Transport,
    spec: Partial<RequestedSpec>,
    { signal, retryMs }: StartOptions,
  ): Promise<Worker> {
    const token = randomBytes(16).toString('hex');
    const run =
      'command -v node >/dev/null && exec node -e "$MUSTER_WORKER"; exec bun -e "$MUSTER_WORKER"';
    const task: RequestedSpec = {
      name: program.name,
      replace_after_ms: 5000,
      output_changes: !spec.outputs?.length,
      ...spec,
      command: ['sh', '-c', run],
      ports: { calls: {} },
      env: {
        ...spec.env,
        MUSTER_PROGRAM: program.id,
        MUSTER_WORKER_FUNCTION: program.function,
        MUSTER_WORKER: functionWorkerText(),
        MUSTER_WORKER_TOKEN: token,
        MUSTER_WORKER_MEMORY: String(spec.resources?.memory_bytes ?? 0),
      },
    };
    const key = randomUUID();
    for (const endMs = performance.now() + retryMs; ; await delay(1000, undefined, { signal })) {
      try {
        const { id } = await transport.submit<TaskView>(apiPath('tasks'), task, key);
        return new Worker(transport, id, token);
      } catch (error) {
        const code = error instanceof MusterError && error.code;
        if ((code !== 'UNAVAILABLE' && code !== 'TIMEOUT') || performance.now() >= endMs)
          throw error;
      }
    }
  }

  /**
   * Waits until the task is running, then connects to it.
   * @throws `WorkerExited` if the task has finished, `AttemptLost` if `attempt` is no longer
   *   running, the abort reason of `signal`, or UNAVAILABLE if the cluster stays unreachable.
   */
  async waitAndConnect(signal: AbortSignal, attempt = 0): Promise<void> {
    let lastContactMs = performance.now();
    for (let pauseMs = 20; this.#socket === null; pauseMs = Math.min(1000, pauseMs * 1.5)) {
      try {
        const task = await this.#task();
        lastContactMs = performance.now();
        if (isTerminal(task.state)) throw new WorkerExited(task);
        const isSame = task.state === 'running' && task.attempt === attempt;
        if (attempt > 0 && !isSame) throw new AttemptLost();
        if (task.state === 'running') return await this.#connect(task.attempt);
      } catch (error) {
        const isTransient = error instanceof MusterError && error.code !== 'NOT_FOUND';
        if (!isTransient || performance.now() - lastContactMs > unreachableMs) throw error;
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
      // A text message reports that the port is not listening or has closed.
      if (isBinary) this.#received(data);
      else socket.terminate();
    });
    socket.on('error', () => {});
    socket.on('close', () => {
      if (this.#socket !== socket) return;
      this.#socket = null;
      this.#pendingResults?.reject(new MusterError('UNAVAILABLE', 'the connection was lost'));
    });
    keepAlive(await waitUntilOpen(this.#transport, socket));
    this.#socket = socket;
    this.#attempt = attempt;
    this.#source = '';
    this.#chunks = [];
    this.#send(this.#token);
  }

  #send(line: string): void {
    const bytes = Buffer.from(`${line}\n`);
    for (let from = 0; from < bytes.length; from += messageBytes)
      this.#socket?.send(bytes.subarray(from, from + messageBytes));
  }

  #received(data: Buffer): void {
    this.#chunks.push(data);
    if (data.at(-1) !== 10) return;
    // Only one request is outstanding, so a trailing newline marks the end of the response.
    const lines = Buffer.concat(this.#chunks).toString().trimEnd().split('\n');
    this.#chunks = [];
    for (const line of lines) {
      // The worker is not trusted. Malformed results are detected where they are used.
      const { number, answers } = JSON.parse(line) as { number: number; answers: CallResult[] };
      if (number === this.#number) this.#pendingResults?.resolve(answers);
    }
  }

  /**
   * Runs a batch of calls. After a lost connection, it sends the batch again with the same number, so the
   * worker runs it only once. Rejects like `waitAndConnect`.
   */
  async call(source: string, calls: readonly unknown[], signal: AbortSignal) {
    this.#number += 1;
    for (;;) {
      const attempt = this.#attempt;
      try {
        return await this.#request(source, calls, signal);
      } catch (error) {
        signal.throwIfAborted();
        if (!(error instanceof MusterError)) throw error;
      }
      this.disconnect();
      await this.waitAndConnect(signal, attempt);
    }
  }

  async #request(source: string, calls: readonly unknown[], signal: AbortSignal) {
    if (this.#socket === null) throw new MusterError('UNAVAILABLE', 'the connection was lost');
    // Serialise the calls before creating the response promise. If serialising threw afterwards,
    // that promise would be left without a rejection handler.
    const request = JSON.stringify({ number: this.#number, calls });
    const pending = Promise.withResolvers<readonly CallResult[]>();
    this.#pendingResults = pending;
    const { promise, reject } = pending;
    if (this.#source !== source) this.#send(JSON.stringify({ source }));
    this.#source = source;
    this.#send(request);
    const stop = () => reject(signal.reason);
    signal.addEventListener('abort', stop, { once: true });
    // The relay of a node that has lost power stays open for a while, so poll the task's state. If that
    // fails, the calls continue.
    const socket = this.#socket;
    let isChecking = false;
    const check = async () => {
      isChecking = true;
      const task = await this.#task().catch(() => null);
      isChecking = false;
      if (task && (task.state !== 'running' || task.attempt !== this.#attempt)) socket.terminate();
    };
    const timer = setInterval(() => void (isChecking || check()), pollIntervalMs);
    try {
      return await promise;
    } finally {
      clearInterval(timer);
      signal.removeEventListener('abort', stop);
    }
  }

  /** Disconnects until the next use. The worker exits by itself if no client returns. */
  disconnect(): void {
    this.#socket?.terminate();
    this.#socket = null;
  }

  /**
   * Makes the worker exit so that its task completes. Cancels the task if it has not started or
   * does not exit in time. Never rejects.
   */
  async end(): Promise<void> {
    const isDone = await this.#requestExit(AbortSignal.timeout(exitTimeoutMs)).catch(() => false);
    this.disconnect();
    // Ignore errors: the task has already finished, or will exit when its idle timeout expires.
    if (!isDone)
      await this.#transport.post(apiPath('tasks', this.#id, 'cancel'), {}).catch(() => {});
  }

  /**
   * Sends `end` and returns whether the worker has exited. Rejects with the abort reason of
   * `signal`.
   */
  async #requestExit(signal: AbortSignal): Promise<boolean> {
    for (;;) {
      if (this.#socket === null) {
        const { state, attempt } = await this.#task();
        if (state !== 'assigned' && state !== 'running') return isTerminal(state);
        // The worker may not be listening yet.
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
  /** Index of the first call. */
  readonly start: number;
  readonly calls: readonly (readonly unknown[])[];
  /** Number of worker crashes while running exactly this batch. */
  readonly crashCount: number;
}

/** While a worker is idle, the client checks at this interval whether tasks are queued. */
const queueCheckMs = 500;
/** An idle worker exits by itself after this time. */
const idleMsMax = 60_000;

/** Runs remote functions for one client and keeps idle workers for reuse. */
export class Functions {
  readonly #transport: Transport;
  /** Idle workers, each with the serialised task settings that it was started with. */
  readonly #idle: (readonly [spec: string, worker: Worker])[] = [];
  readonly #running = new Set<Calls>();
  #queueTimer: ReturnType<typeof setTimeout> | undefined;
  #queueCheck: Promise<void> = Promise.resolve();
  #keptAtMs = 0;
  readonly #reporter: Reporter;
  /** Set while the end of the program would stop the idle workers, so that their tasks complete. */
  #cancelExitHook: (() => void) | undefined;

  constructor(transport: Transport) {
    this.#transport = transport;
    this.#reporter = new Reporter(transport, () => this.#running.size + this.#idle.length > 0);
  }

  /** @param callCount Null if it is not known in advance. */
  async *call(
    remote: (...items: never) => unknown,
    calls: Items,
    callCount: number | null,
    { workers, task = {}, signal, progress = () => {} }: CallOptions,
  ): AsyncGenerator {
    const source = String(remote);
    checkSource(source);
    const count = workers ?? (await this.#cpus());
    let doneBefore = 0;
    const running: Calls = new Calls(source, count, (done) => {
      program.doneCount += done - doneBefore;
      doneBefore = done;
      if (callCount !== null && this.#running.has(running))
        program.remaining.set(running, Math.max(0, callCount - done));
      progress(done);
    });
    program.function = functionName(remote);
    program.remaining.set(running, callCount);
    program.abandoned = [];
    this.#reporter.start();
    this.#cancelExitHook ??= beforeExit(() => void this.close());
    const stop = () => void running.stop(signal?.reason);
    signal?.addEventListener('abort', stop, { once: true });
    if (signal?.aborted) stop();
    this.#running.add(running);
    try {
      const parts = {
        take: (options: StartOptions) => this.#take(task, options),
        release: (it: Worker) => this.#keep(task, it),
        stopIdle: () => this.#stopIdle(),
      };
      yield* running.results(calls, parts);
      program.remaining.delete(running);
    } finally {
      signal?.removeEventListener('abort', stop);
      this.#running.delete(running);
      const left = program.remaining.get(running);
      if (left !== undefined) program.abandoned.push(left);
      program.remaining.delete(running);
    }
  }

  /** Stops all workers. Never rejects. */
  async close(): Promise<void> {
    this.#cancelExitHook?.();
    this.#cancelExitHook = undefined;
    const closedError = new MusterError('UNAVAILABLE', 'the client was closed');
    await Promise.all([...this.#running].map((each) => each.stop(closedError)));
    await Promise.all([this.#stopIdle(), this.#queueCheck]);
    clearTimeout(this.#queueTimer);
    await this.#reporter.stop();
  }

  async #stopIdle(): Promise<void> {
    await Promise.all(this.#idle.splice(0).map(([, worker]) => worker.end()));
  }

  /** Schedules a check of the queue if a worker is idle. The timer does not keep the process alive. */
  #watchQueue(): void {
    if (this.#queueTimer !== undefined || this.#idle.length === 0) return;
    this.#queueTimer = setTimeout(() => {
      this.#queueCheck = this.#checkQueue();
    }, queueCheckMs);
    this.#queueTimer.unref();
  }

  /** Stops the idle workers if a task is queued, or if the state of the queue is unknown. */
  async #checkQueue(): Promise<void> {
    if (this.#idle.length > 0) {
      const status = await this.#transport.get<StatusView>(apiPath('status')).catch(() => null);
      const hasExpired = performance.now() - this.#keptAtMs > idleMsMax;
      if (hasExpired || status?.tasks.queued !== 0) await this.#stopIdle();
    }
    this.#queueTimer = undefined;
    this.#watchQueue();
  }

  async #cpus(): Promise<number> {
    const { resources } = await this.#transport.get<StatusView>(apiPath('status'));
    return Math.max(1, Math.min(workersMax, Math.floor(resources.cpus_total)));
  }

  async #take(task: Partial<RequestedSpec>, options: StartOptions): Promise<Worker> {
    const at = this.#idle.findIndex(([spec]) => spec === JSON.stringify(task));
    const [found] = at < 0 ? [] : this.#idle.splice(at, 1);
    if (found) return found[1];
    // Stop idle workers with other settings, since the new worker may need their resources.
    await this.#stopIdle();
    return await Worker.start(this.#transport, task, options);
  }

  #keep(task: Partial<RequestedSpec>, worker: Worker): void {
    worker.disconnect();
    this.#idle.push([JSON.stringify(task), worker]);
    this.#keptAtMs = performance.now();
    this.#watchQueue();
  }
}

interface Workers {
  take(options: StartOptions): Promise<Worker>;
  release(worker: Worker): void;
  stopIdle(): Promise<void>;
}

/** Distributes many calls of one function across workers and yields the results in order. */
class Calls {
  readonly #source: string;
  readonly #workers: number;
  readonly #progress: (done: number) => void;
  readonly #stopped = new AbortController();
  readonly #changes = new Notifier();
  #slots: Promise<void>[] = [];
  #slotsLeft = 0;
  /** Calls that have been read but not yet assigned. `#start` is the index of the first. */
  #calls: (readonly unknown[])[] = [];
  #start = 0;
  #isRead = false;
  /** Batches to retry. */
  #retries: Batch[] = [];
  /** Results, keyed by the index of the batch's first call. */
  readonly #results = new Map<number, readonly CallResult[]>();
  #resultCount = 0;
  #batchCalls = 1;
  #error: unknown;
  /** Whether a user has stopped the program, so that its other workers are ending too. */
  #isCancelled = false;
  /** Once the calls have had a worker, they wait for an unreachable cluster instead of failing at once. */
  #retryMs = 0;

  constructor(source: string, workers: number, progress: (done: number) => void) {
    this.#source = source;
    this.#workers = workers;
    this.#progress = progress;
  }

  /** Stops the run and resolves when no work is in progress. Never rejects. */
  async stop(reason?: unknown): Promise<void> {
    this.#error ??= reason;
    this.#stopped.abort(reason);
    this.#changes.notify();
    await Promise.all(this.#slots);
  }

  async *results(calls: Items, workers: Workers): AsyncGenerator {
    void this.#read(calls);
    this.#slotsLeft = this.#workers;
    this.#slots = Array.from({ length: this.#workers }, () => this.#work(workers));
    let next = 0;
    try {
      for (;;) {
        const changed = this.#changes.next();
        const found = this.#results.get(next);
        if (found) {
          this.#results.delete(next);
          next += found.length;
          this.#changes.notify();
          for (const each of found) {
            if ('thrown' in each) throw new RemoteError(each.thrown);
            yield each.value;
          }
        } else if (this.#slotsLeft === 0 || this.#stopped.signal.aborted) throw this.#error;
        else if (this.#isRead && next === this.#start + this.#calls.length) return;
        else await changed;
      }
    } finally {
      void this.stop();
    }
  }

  /** Reads calls into the queue, with backpressure. Never rejects. */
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
    const isFull = this.#results.size > heldBatchesMax;
    return isFull || this.#calls.length >= 2 * this.#workers * this.#batchCalls;
  }

  /** Runs batches in one worker slot, replacing the worker whenever it exits. Never rejects. */
  async #work(workers: Workers): Promise<void> {
    const { signal } = this.#stopped;
    const slot: { worker: Worker | null } = { worker: null };
    let startFailures = 0;
    try {
      for (;;) {
        try {
          const worker = slot.worker ?? (await workers.take({ signal, retryMs: this.#retryMs }));
          this.#retryMs = unreachableMs;
          slot.worker = worker;
          await worker.waitAndConnect(signal);
          startFailures = 0;
          const batch = await this.#take();
          if (batch === null)
            return this.#isCancelled ? await worker.end() : workers.release(worker);
          await this.#call(worker, batch);
        } catch (error) {
          if (error instanceof WorkerExited) {
            slot.worker = null;
            if (error.isStopped) return await this.#cancel(error, workers);
            startFailures += Number(error.isFault);
            if (startFailures === startFailuresMax) throw startFailure(error);
          } else if (!(error instanceof AttemptLost)) throw error;
        }
      }
    } catch (error) {
      if (!signal.aborted) this.#error = error;
      await slot.worker?.end();
    } finally {
      this.#slotsLeft -= 1;
      this.#changes.notify();
    }
  }

  async #cancel({ message }: WorkerExited, workers: Workers): Promise<void> {
    this.#isCancelled = true;
    void this.stop(
      new MusterError('CONFLICT', 'the remote calls of this program were stopped', {
        details: message,
      }),
    );
    await workers.stopIdle();
  }

  /** Waits for the next batch. Returns null once the run has stopped. */
  async #take(): Promise<Batch | null> {
    while (!this.#stopped.signal.aborted) {
      const changed = this.#changes.next();
      const retry = this.#retries.shift();
      if (retry) return retry;
      if (this.#calls.length > 0) {
        const start = this.#start;
        const calls = this.#calls.splice(0, this.#batchCalls);
        this.#start += calls.length;
        this.#changes.notify();
        return { start, calls, crashCount: 0 };
      }
      await changed;
    }
    return null;
  }

  async #call(worker: Worker, batch: Batch): Promise<void> {
    const { calls } = batch;
    const startMs = performance.now();
    let answers: readonly CallResult[];
    try {
      answers = await worker.call(this.#source, calls, this.#stopped.signal);
    } catch (error) {
      if (error instanceof WorkerExited) this.#onWorkerExit(batch, error);
      else this.#retries.unshift(batch);
      this.#changes.notify();
      throw error;
    }
    const done = answers.length;
    if (done === 0 || done > calls.length)
      throw new MusterError('INTERNAL', 'invalid response from a function worker');
    if (done >= this.#batchCalls || done < calls.length) {
      const factor = Math.min(4, batchMs / (performance.now() - startMs));
      this.#batchCalls = Math.max(1, Math.min(batchCallsMax, Math.floor(done * factor)));
    }
    // The worker returned a partial batch. Requeue the rest so that other workers can take it.
    if (done < calls.length)
      this.#retries.unshift({ start: batch.start + done, calls: calls.slice(done), crashCount: 0 });
    this.#keep(batch.start, answers);
  }

  #keep(start: number, answers: readonly CallResult[]): void {
    this.#results.set(start, answers);
    this.#resultCount += answers.length;
    this.#progress(this.#resultCount);
    this.#changes.notify();
  }

  /**
   * Handles a worker exit during `batch`. Splits the batch to isolate a call that may be crashing
   * workers.
   */
  #onWorkerExit(batch: Batch, exitError: WorkerExited): void {
    const { start, calls } = batch;
    const deaths = batch.crashCount + Number(exitError.isFault);
    if (calls.length > 1) {
      const size = Math.ceil(calls.length / 8);
      const parts: Batch[] = [];
      for (let at = 0; at < calls.length; at += size)
        parts.push({ start: start + at, calls: calls.slice(at, at + size), crashCount: 0 });
      this.#retries.unshift(...parts);
    } else if (deaths < crashesMax) this.#retries.unshift({ ...batch, crashCount: deaths });
    else {
      const message = `call ${start} crashed its worker ${crashesMax} times: ${exitError.message}`;
      this.#keep(start, [{ thrown: { name: 'RemoteError', message, stack: message } }]);
    }
  }
}

/** Checks that the source is a valid expression. Methods and native functions are not. */
function checkSource(source: string): void {
  try {
    // Compile without running. `import.meta` is valid on the worker, which loads the source as a
    // module.
    void new Script(`(${source.replaceAll('import.meta', 'null')})`);
  } catch (cause) {
    throw new MusterError('INVALID_ARGUMENT', 'this function cannot be serialised', {
      details: source.slice(0, 80),
      suggestion: 'wrap it in an arrow function: (x) => Math.sqrt(x)',
      cause,
    });
  }
}

function startFailure(exitError: WorkerExited): MusterError {
  return new MusterError('UNAVAILABLE', 'function workers failed to start', {
    details: exitError.message,
    suggestion: 'workers need node or bun installed on the node; see: muster tasks list',
  });
}
