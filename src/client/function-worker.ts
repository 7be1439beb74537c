/** The program that runs remote function calls inside a task. */

/**
 * Returns the worker's source code for `node -e` or `bun -e`.
 *
 * A client connects to the worker's port, sends the token, and then sends JSON lines: a function's
 * source, followed by numbered batches of calls. A repeated number gets the same response, without
 * new calls. The line `end` makes the worker exit.
 */
export function functionWorkerText(): string {
  return `(${serve})(${JSON.stringify(`(${call})((url) => import(url))`)})`;
}

type RemoteFunction = (...items: readonly unknown[]) => unknown;
type WorkerRequest =
  | { readonly source: string }
  | { readonly number: number; readonly calls: readonly (readonly unknown[])[] };

/**
 * The worker's main thread. It is serialised on its own, so it cannot refer to anything else in
 * this module.
 * @param caller Source code of the thread that runs the calls.
 */
async function serve(caller: string): Promise<void> {
  const { createServer } = await import('node:net');
  const { createInterface } = await import('node:readline');
  const { timingSafeEqual } = await import('node:crypto');
  const { Worker } = await import('node:worker_threads');
  const self = process;
  const { PORT, HOST, MUSTER_WORKER_TOKEN: token = '', MUSTER_WORKER_MEMORY } = self.env;
  const memoryBytes = Number(MUSTER_WORKER_MEMORY);
  const exit = () => self.exit(0);
  /** When the batch that is running began. */
  let busySinceMs: number | undefined;
  let lastBatchMs = 0;
  const workMs = () => (busySinceMs === undefined ? lastBatchMs : performance.now() - busySinceMs);
  /**
   * Exits without a client, even during a call. The client may be dead, so the worker waits about as long as
   * a repetition takes: at least the time of a reboot, and at most that of the client's own retries.
   */
  const scheduleExit = () => setTimeout(exit, Math.min(Math.max(workMs(), 120_000), 600_000));
  let idleTimer = scheduleExit();
  let client: { destroy(): void } | null = null;
  let respond = (_line: string) => {};

  const thread = new Worker(caller, { eval: true });
  thread.on('message', (line: string) => {
    lastBatchMs = workMs();
    busySinceMs = undefined;
    respond(line);
  });
  thread.on('exit', (code) => self.exit(code));
  const server = createServer((socket) => {
    let isAuthenticated = false;
    socket.on('error', () => {});
    createInterface({ input: socket }).on('line', (line) => {
      // Exit even if a call is in progress.
      if (isAuthenticated && line === 'end') exit();
      if (isAuthenticated) {
        respond = (answers) => {
          // Exit when memory is nearly exhausted, so that the client starts a fresh worker.
          const isFull = memoryBytes > 0 && self.memoryUsage().rss > 0.8 * memoryBytes;
          socket.write(`${answers}\n`, isFull ? exit : undefined);
        };
        busySinceMs ??= performance.now();
        thread.postMessage(line);
        return;
      }
      isAuthenticated =
        line.length === token.length && timingSafeEqual(Buffer.from(line), Buffer.from(token));
      if (!isAuthenticated) return void socket.destroy();
      clearTimeout(idleTimer);
      // The client uses one connection at a time, so an earlier one is dead, even if it has not been closed.
      client?.destroy();
      client = socket;
      socket.once('close', () => {
        if (client === socket) idleTimer = scheduleExit();
      });
    });
  });
  server.maxConnections = 64;
  server.listen(Number(PORT), HOST);
}

/**
 * Runs the calls on a separate thread, because a function may never return. Serialised like
 * `serve`.
 * @param load Imports a module. The compiler would wrap a computed import in a helper that workers lack.
 */
async function call(
  load: (url: string) => Promise<{ readonly default: RemoteFunction }>,
): Promise<void> {
  const { parentPort } = await import('node:worker_threads');
  const { writeFileSync } = await import('node:fs');
  const { resolve } = await import('node:path');
  const { pathToFileURL } = await import('node:url');
  let source = '';
  let count = 0;
  /** The latest batch. Its response is null while it runs. */
  let latest: { readonly number: number; response: string | null } = { number: 0, response: null };
  // The function whose source the client sent, once it has been loaded.
  let remoteFunction: RemoteFunction | null = null;

  const thrown = (error: unknown) => {
    const { name, message, stack } = error instanceof Error ? error : new Error(String(error));
    return { thrown: { name, message, stack } };
  };
  const invoke = async (items: readonly unknown[]) => {
    try {
      if (remoteFunction === null) {
        count += 1;
        const path = resolve(`function-${count}.mjs`);
        writeFileSync(path, `export default (${source});\n`);
        remoteFunction = (await load(pathToFileURL(path).href)).default;
      }
      const value = await remoteFunction(...items);
      // A result that cannot be serialised must fail only this call, not the batch.
      JSON.stringify(value);
      return { value };
    } catch (error) {
      return thrown(error);
    }
  };
  const handleRequest = async (line: string) => {
    // The message comes from a client that presented the token.
    const request = JSON.parse(line) as WorkerRequest;
    if ('source' in request) {
      source = request.source;
      remoteFunction = null;
      return;
    }
    if (request.number === latest.number) {
      if (latest.response !== null) parentPort?.postMessage(latest.response);
      return;
    }
    latest = { number: request.number, response: null };
    const batch = latest;
    const answers = [];
    const startMs = performance.now();
    for (const items of request.calls) {
      answers.push(await invoke(items));
      // Return a partial batch; the client redistributes the remaining calls.
      if (performance.now() - startMs > 200) break;
    }
    batch.response = JSON.stringify({ number: request.number, answers });
    parentPort?.postMessage(batch.response);
  };
  parentPort?.on('message', (line: string) => void handleRequest(line));
}
