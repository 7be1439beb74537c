import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmod, lstat, readdir, rm } from 'node:fs/promises';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { clearInterval, setInterval } from 'node:timers';
import { MusterError } from '../errors.ts';
import { longRunningEnvironment, subprocessArguments } from '../executable.ts';
import type { Clock } from '../ports/clock.ts';
import type { DetachedProcess, DetachedProcesses, UncaughtErrorReport } from '../ports/process.ts';
import { survive } from './current-process.ts';
import { sendSignal } from './process-table.ts';

/** How often such a process looks whether its folder is there: else nobody can reach it. */
const lookMs = 30_000;
/** How often one is let go on that somebody may have stopped: its connections would hang for ever. */
const wakeMs = 2000;
/** One, and the next one while that ends. */
const daemonsMax = 4;

/** By the beginning of the names of their sockets, which are no longer than that of the node's own. */
const kinds = {
  gw: { part: '__gateway', name: 'gateway' },
  mem: { part: '__memory', name: 'remote memory' },
  gpu: { part: '__memory', name: 'memory of GPUs' },
} as const;
type Kind = keyof typeof kinds;

/**
 * The runtime would collect garbage three times a second while a little is asked, and whoever asks then
 * waits for it: the engine does that when there is much of it, and `returnIdleMemory` when there is time.
 */
const calmEnvironment = { BUN_GC_TIMER_DISABLE: '1' };

/**
 * Freed memory goes back to the system after a second, not at once: every large write to a region would have
 * it mapped anew, which takes as long as to copy what was written.
 */
const memoryEnvironment = { MIMALLOC_PURGE_DELAY: '1000' };

function socketPath(home: string, kind: Kind, pid: number): string {
  return join(home, `${kind}-${pid}`);
}

/**
 * Processes of this kind of the node with this folder.
 * @param libraries folders of libraries that are at no usual place, as LD_LIBRARY_PATH has them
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
      const found = await Promise.all(names.map((file) => reach<To, From>(join(home, file))));
      return found.filter((each) => each !== null);
    },
    async start() {
      const child = spawn(
        process.execPath,
        [...subprocessArguments(part, import.meta.url), home, kind],
        {
          cwd: '/',
          // Nothing else that the daemon was told by its environment is its business.
          env: {
            ...longRunningEnvironment,
            ...calmEnvironment,
            ...(part === '__memory' && memoryEnvironment),
            ...(libraries && { LD_LIBRARY_PATH: libraries }),
          },
          stdio: ['ignore', 'pipe', 'ignore'],
          detached: true,
        },
      );
      // It says a word once it hears.
      const isReady = once(child.stdout, 'data').then(() => true);
      const isGone = Promise.race([once(child, 'exit'), once(child, 'error')]).then(() => false);
      const path = socketPath(home, kind, child.pid ?? 0);
      const found = (await Promise.race([isReady, isGone])) ? await reach<To, From>(path) : null;
      child.stdout.destroy();
      child.unref();
      if (found !== null) return found;
      throw new MusterError('UNAVAILABLE', `the ${name} of this node did not start`, {
        suggestion: 'has this machine memory left? it is tried again',
      });
    },
  };
}

/** In such a process: hears its daemons. Resolves when it is to end: that was said, or its folder is gone. */
export async function outliveDaemon(
  home: string,
  kind: Kind,
  clock: Clock,
  deps: { readonly ended: Promise<void>; heard(daemon: Socket): void },
): Promise<void> {
  const path = socketPath(home, kind, process.pid);
  const daemons = new Set<Socket>();
  const server = createServer((socket) => {
    daemons.add(socket);
    socket.once('close', () => daemons.delete(socket));
    deps.heard(socket);
  });
  server.maxConnections = daemonsMax;
  await rm(path, { force: true });
  // Nobody else may connect in the moment before its mode is set.
  process.umask(0o177);
  await once(server.listen(path), 'listening');
  await chmod(path, 0o600);
  // Not earlier: a process that fails to start must exit, because the daemon waits for that.
  survive({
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
  const look = () => void clock.after(lookMs, () => void lstat(path).then(look, gone.resolve));
  look();
  await Promise.race([deps.ended, gone.promise]);
  await rm(path, { force: true });
}

/** Null: nobody is there any more, or somebody else is. */
async function reach<To, From>(path: string): Promise<DetachedProcess<To, From> | null> {
  try {
    const found = await lstat(path);
    if (!found.isSocket() || found.uid !== process.getuid?.()) return null;
    const socket = await knock(path);
    if (socket === null) return null;
    // One that was killed leaves its name, even when it died in the moment it was found.
    socket.once('close', () => void knock(path).then((other) => other?.destroy()));
    const wake = () => sendSignal(Number(/\d+$/.exec(path)?.[0]), 'SIGCONT');
    const waking = setInterval(wake, wakeMs).unref();
    socket.on('close', () => clearInterval(waking));
    return {
      tell: (message) => writeJsonLine(socket, message),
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
    // It went away meanwhile.
    return null;
  }
}

/** Null: nobody listens there, and the name of somebody who did is gone. Never rejects. */
async function knock(path: string): Promise<Socket | null> {
  const socket = connect(path);
  try {
    await once(socket, 'connect');
    socket.on('error', () => {});
    return socket;
  } catch (error) {
    // Any other reason is one of this process, and the other one ends without its socket.
    const isGone = error instanceof Error && 'code' in error && error.code === 'ECONNREFUSED';
    if (isGone) await rm(path, { force: true }).catch(() => undefined);
    return null;
  }
}

/**
 * Messages as lines of JSON between two processes of one user. Must be called in the turn in which the
 * socket opened.
 */
export function readJsonLines<Message>(socket: Socket, heard: (message: Message) => void): void {
  let unread = '';
  socket.setEncoding('utf8');
  socket.on('data', (text: string) => {
    const lines = (unread + text).split('\n');
    unread = lines.pop() ?? '';
    // Our own program wrote it, of whatever version: what it does not say is checked where it is used.
    for (const line of lines) heard(JSON.parse(line) as Message);
  });
}

export function writeJsonLine(socket: Socket, message: unknown): void {
  if (socket.writable) socket.write(`${JSON.stringify(message)}\n`);
}
