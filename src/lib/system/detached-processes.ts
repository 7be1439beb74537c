/**
 * Starts and reconnects to the subprocesses that outlive the daemon (the gateway and the memory
 * servers). Each listens on a Unix socket in the data directory and exchanges JSON lines with the
 * daemon.
 */
import { once } from 'node:events';
import { chmod, lstat, readdir, rm } from 'node:fs/promises';
import { connect, createServer, type Socket } from 'node:net';
import { clearInterval, setInterval } from 'node:timers';
import type { Clock } from '../ports/clock.ts';
import type { DetachedProcess, DetachedProcesses, UncaughtErrorReport } from '../ports/process.ts';
import { logUncaughtErrors } from './current-process.ts';
import { readProcessStat } from './process-table.ts';
import {
  controlSocketFd,
  controlSocketPath,
  controlSocketPid,
  notStartedError,
  type ServerKind,
  type ServerLauncher,
} from './server-process.ts';
import { serviceUids } from './service-users.ts';

/**
 * How often a detached process checks that its socket file still exists. If the file is gone, no
 * daemon can reach the process, so it exits.
 */
const socketCheckMs = 30_000;
/**
 * How often the daemon checks whether a detached process has been suspended, and resumes it. A
 * suspended process would leave its connections hanging.
 */
const wakeMs = 2000;
/** Limit on daemon connections. There is normally one, or two while a daemon is being replaced. */
const daemonsMax = 4;
/** Limit on one message. The largest holds the routes of all services. */
const lineLengthMax = 64 << 20;

/** Returns the manager of one kind of detached process for the node in `home`. */
export function detachedProcesses<To, From>(
  home: string,
  kind: ServerKind,
  launcher: ServerLauncher,
): DetachedProcesses<To, From> {
  const attachTo = (pid: number) =>
    attach<To, From>(controlSocketPath(home, kind, pid), pid, launcher);
  return {
    async find() {
      const pids = (await readdir(home)).flatMap((name) => controlSocketPid(kind, name) ?? []);
      return (await Promise.all(pids.map(attachTo))).filter((each) => each !== null);
    },
    async start(listeners) {
      const found = await attachTo(await launcher.start(kind, listeners));
      if (found === null) throw notStartedError(kind);
      return found;
    },
  };
}

/**
 * Runs in a detached process and accepts connections from daemons. Resolves when the process should
 * exit: `ended` has resolved, or its socket has been deleted.
 */
export async function serveDaemonConnections(
  home: string,
  kind: ServerKind,
  clock: Clock,
  deps: { readonly ended: Promise<void>; onConnection(daemon: Socket): void },
): Promise<void> {
  const path = controlSocketPath(home, kind, process.pid);
  const daemons = new Set<Socket>();
  const server = createServer((socket) => {
    daemons.add(socket);
    socket.once('close', () => daemons.delete(socket));
    deps.onConnection(socket);
  });
  server.maxConnections = daemonsMax;
  const isInherited = [serviceUids.gateway, serviceUids.memory].includes(process.getuid?.() ?? -1);
  // This umask also stops other users from connecting to the socket before its mode is set.
  process.umask(0o177);
  if (!isInherited) {
    await rm(path, { force: true });
    await once(server.listen(path), 'listening');
    await chmod(path, 0o600);
  } else await once(server.listen({ fd: controlSocketFd }), 'listening');
  // Catch uncaught errors only from here on. A process that fails during startup must exit, because
  // the daemon waits for either `ready` or its exit.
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
  // The file of an inherited socket belongs to the daemon, which removes it.
  if (!isInherited) await rm(path, { force: true });
}

/**
 * Connects to a detached process. Returns null if it is gone or the socket belongs to another user.
 */
async function attach<To, From>(
  path: string,
  pid: number,
  launcher: ServerLauncher,
): Promise<DetachedProcess<To, From> | null> {
  try {
    const found = await lstat(path);
    if (!found.isSocket() || found.uid !== launcher.socketUid) return null;
    const socket = await tryConnect(path);
    if (socket === null) return null;
    // A killed process leaves its socket file behind, even if it dies just after this connection
    // opens. When the connection closes, call `tryConnect`, which removes the file if nothing
    // listens on it.
    socket.once('close', () => void tryConnect(path).then((other) => other?.destroy()));
    const wakeIfStopped = () => {
      // Also wake the process if its state is unknown, as it is with the `hidepid` mount option of
      // /proc.
      if (readProcessStat(pid)?.isStopped !== false) launcher.wake(pid);
    };
    const waking = setInterval(wakeIfStopped, wakeMs).unref();
    socket.on('close', () => clearInterval(waking));
    return {
      send: (message) => writeJsonLine(socket, message),
      end(message) {
        writeJsonLine(socket, message);
        launcher.wake(pid);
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
 * Reads JSON lines, and closes the connection if one is too long or is not a JSON object. Must be called in
 * the tick in which the socket opened.
 */
export function readJsonLines<Message>(
  socket: Socket,
  onMessage: (message: Message) => void,
): void {
  let unread = '';
  socket.setEncoding('utf8');
  socket.on('data', (text: string) => {
    const lines = text.split('\n');
    lines[0] = unread + lines[0];
    unread = lines.pop() ?? '';
    if (unread.length > lineLengthMax) return void socket.destroy();
    for (const line of lines) {
      const message = parseObject(line);
      if (message === null) return void socket.destroy();
      // The peer may be another version of Muster, so fields are checked where they are used.
      onMessage(message as Message);
    }
  });
}

function parseObject(line: string): object | null {
  try {
    const value: unknown = JSON.parse(line);
    return typeof value === 'object' ? value : null;
  } catch {
    return null;
  }
}

export function writeJsonLine(socket: Socket, message: unknown): void {
  if (socket.writable) socket.write(`${JSON.stringify(message)}\n`);
}
