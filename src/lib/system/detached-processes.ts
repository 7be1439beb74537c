/**
 * Starts and reconnects to the subprocesses that outlive the daemon (the gateway and the memory
 * servers). Each listens on a Unix socket in the data directory and exchanges JSON lines with the
 * daemon.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmod, lstat, readdir, rm } from 'node:fs/promises';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { clearInterval, setInterval } from 'node:timers';
import { MusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { DetachedProcess, DetachedProcesses, UncaughtErrorReport } from '../ports/process.ts';
import { longRunningEnvironment, subprocessArguments } from '../subprocess.ts';
import { logUncaughtErrors } from './current-process.ts';
import { sendSignal } from './process-table.ts';

/**
 * How often a detached process checks that its socket file still exists. If the file is gone, no
 * daemon can reach the process, so it exits.
 */
const socketCheckMs = 30_000;
/**
 * How often the daemon sends SIGCONT, because a suspended process would leave its connections
 * hanging.
 */
const wakeMs = 2000;
/** Limit on daemon connections. There is normally one, or two while a daemon is being replaced. */
const daemonsMax = 4;

/**
 * The kinds of detached process, by the prefix of their socket names. Prefixes are short so that
 * the names are no longer than `muster.sock`.
 */
const kinds = {
  gw: { part: '__gateway', name: 'gateway' },
  mem: { part: '__memory', name: 'memory server' },
  gpu: { part: '__memory', name: 'GPU memory server' },
} as const;
type Kind = keyof typeof kinds;

/**
 * Disables Bun's GC timer, which collects three times a second under light load and delays
 * requests. JavaScriptCore still collects under allocation pressure, and `returnIdleMemory`
 * collects when idle.
 */
const gcEnvironment = { BUN_GC_TIMER_DISABLE: '1' };

/**
 * Delays returning freed memory to the OS by one second. Otherwise, every large write to a region
 * would map memory again, which takes as long as copying the data.
 */
const memoryEnvironment = { MIMALLOC_PURGE_DELAY: '1000' };

function socketPath(home: string, kind: Kind, pid: number): string {
  return join(home, `${kind}-${pid}`);
}

/**
 * Returns the manager of one kind of detached process for the node in `home`.
 * @param libraries Extra library directories, in LD_LIBRARY_PATH format.
 */
export function detachedProcesses<To, From>(
  home: string,
  kind: Kind,
  libraries?: string,
): DetachedProcesses<To, From> {
  const { part, name } = kinds[kind];
  const pattern = new RegExp(`^${kind}-\\d{1,7}$`);
  return {
    async find() {
      const names = (await readdir(home)).filter((file) => pattern.test(file));
      const found = await Promise.all(names.map((file) => attach<To, From>(join(home, file))));
      return found.filter((each) => each !== null);
    },
    async start() {
      const child = spawn(
        process.execPath,
        [...subprocessArguments(part, import.meta.url), home, kind],
        {
          cwd: '/',
          // Do not inherit the daemon's environment.
          env: {
            ...longRunningEnvironment,
            ...gcEnvironment,
            ...(part === '__memory' && memoryEnvironment),
            ...(libraries && { LD_LIBRARY_PATH: libraries }),
          },
          stdio: ['ignore', 'pipe', 'ignore'],
          detached: true,
        },
      );
      // The process writes to stdout once it is listening.
      const isReady = once(child.stdout, 'data').then(() => true);
      const isGone = Promise.race([once(child, 'exit'), once(child, 'error')]).then(() => false);
      const path = socketPath(home, kind, child.pid ?? 0);
      const found = (await Promise.race([isReady, isGone])) ? await attach<To, From>(path) : null;
      child.stdout.destroy();
      child.unref();
      if (found !== null) return found;
      throw new MusterError('UNAVAILABLE', `the ${name} of this node did not start`, {
        suggestion: 'check that this machine has free memory; Muster will retry',
      });
    },
  };
}

/**
 * Runs in a detached process and accepts connections from daemons. Resolves when the process should
 * exit: `ended` has resolved, or its socket has been deleted.
 */
export async function serveDaemonConnections(
  home: string,
  kind: Kind,
  clock: Clock,
  deps: { readonly ended: Promise<void>; onConnection(daemon: Socket): void },
): Promise<void> {
  const path = socketPath(home, kind, process.pid);
  const daemons = new Set<Socket>();
  const server = createServer((socket) => {
    daemons.add(socket);
    socket.once('close', () => daemons.delete(socket));
    deps.onConnection(socket);
  });
  server.maxConnections = daemonsMax;
  await rm(path, { force: true });
  // Stop other users from connecting before the socket's mode is set.
  process.umask(0o177);
  await once(server.listen(path), 'listening');
  await chmod(path, 0o600);
  // Start catching uncaught errors only now. A process that fails to start must exit, because the
  // daemon waits for it either to listen or to exit.
  logUncaughtErrors({
    error(_message, fields) {
      const report: UncaughtErrorReport = {
        kind: 'uncaught_error',
        error: String(fields?.['error']),
      };
      for (const daemon of daemons) writeJsonLine(daemon, report);
    },
  });
  process.stdout.write('ready\n');
  const gone = Promise.withResolvers<void>();
  const scheduleCheck = () =>
    void clock.after(socketCheckMs, () => void lstat(path).then(scheduleCheck, gone.resolve));
  scheduleCheck();
  await Promise.race([deps.ended, gone.promise]);
  await rm(path, { force: true });
}

/**
 * Connects to a detached process. Returns null if it is gone or the socket belongs to another user.
 */
async function attach<To, From>(path: string): Promise<DetachedProcess<To, From> | null> {
  try {
    const found = await lstat(path);
    if (!found.isSocket() || found.uid !== process.getuid?.()) return null;
    const socket = await tryConnect(path);
    if (socket === null) return null;
    // A killed process leaves its socket file behind, even if it dies just after this connection
    // opens. When the connection closes, call `tryConnect`, which removes the file if nothing
    // listens on it.
    socket.once('close', () => void tryConnect(path).then((other) => other?.destroy()));
    const wake = () => sendSignal(Number(/\d+$/.exec(path)?.[0]), 'SIGCONT');
    const waking = setInterval(wake, wakeMs).unref();
    socket.on('close', () => clearInterval(waking));
    return {
      send: (message) => writeJsonLine(socket, message),
      end(message) {
        writeJsonLine(socket, message);
        wake();
      },
      listen(message, closed) {
        readJsonLines(socket, message);
        socket.once('close', closed);
      },
      release() {
        socket.removeAllListeners('close');
        clearInterval(waking);
        socket.end();
      },
    };
  } catch {
    // The process exited in the meantime.
    return null;
  }
}

/**
 * Connects to a socket, or returns null on failure. Removes the file if nothing listens on it.
 * Never rejects.
 */
async function tryConnect(path: string): Promise<Socket | null> {
  const socket = connect(path);
  try {
    await once(socket, 'connect');
    socket.on('error', () => {});
    return socket;
  } catch (error) {
    // Remove the socket file only after ECONNREFUSED. Any other error is local to this process, and
    // removing the file would make a running detached process exit.
    const isGone = error instanceof Error && 'code' in error && error.code === 'ECONNREFUSED';
    if (isGone) await rm(path, { force: true }).catch(() => undefined);
    return null;
  }
}

/**
 * Reads JSON lines from another process of the same user. Must be called in the tick in which the
 * socket opened.
 */
export function readJsonLines<Message>(
  socket: Socket,
  onMessage: (message: Message) => void,
): void {
  let unread = '';
  socket.setEncoding('utf8');
  socket.on('data', (text: string) => {
    const lines = (unread + text).split('\n');
    unread = lines.pop() ?? '';
    // The peer is Muster, but possibly another version, so missing fields are checked where they
    // are used.
    for (const line of lines) onMessage(JSON.parse(line) as Message);
  });
}

export function writeJsonLine(socket: Socket, message: unknown): void {
  if (socket.writable) socket.write(`${JSON.stringify(message)}\n`);
}
