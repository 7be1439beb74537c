/**
 * The helper process that owns one pseudo-terminal. It opens the terminal, runs the command on it,
 * and relays bytes between the terminal and the daemon. When either side closes, it ends the
 * session's processes and exits. Its stdin and stdout carry the terminal's input and output.
 * With `hasPipes`, it relays three pipes instead.
 */

import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, readlinkSync } from 'node:fs';
import { encodeFrame, type OutputChunk } from '../../lib/output-frames.ts';
import { type ProtocolOf, serveParent } from '../../lib/rpc/subprocess.ts';
import { createSystemClock, pause } from '../../lib/system/clock.ts';
import {
  descendants,
  environmentValues,
  type ProcessStat,
  readProcessTable,
  sendSignal,
  signalTogether,
} from '../../lib/system/process-table.ts';
import { startProgram } from '../../lib/system/programs.ts';
import type { TerminalMaster } from './libc.ts';
import type { PtyExit, TerminalCommand, TerminalSize } from './ports.ts';
import { openDescriptors, writeTextDescriptors } from './run-command.ts';

const clock = createSystemClock();
/** How long to wait for the remaining output after the command exits. */
const lastOutputMs = 200;
let master: TerminalMaster | null = null;
let stopInput = (): unknown => undefined;
let finished: Promise<PtyExit> | undefined;
/** Resolves when the daemon abandons the command. */
const abandoned = Promise.withResolvers<null>();

/** Resolves when the daemon confirms that the input is complete. Its crash would also close stdin. */
const inputEnded = Promise.withResolvers<void>();

/** The environment variable that identifies a terminal's processes, even after they detach. */
const terminalVariable = 'MUSTER_TERMINAL';

const handlers = {
  /** Starts the command, and returns the terminal's device name, such as `pts/5`. */
  async open({
    command,
    size,
    mark,
  }: {
    command: TerminalCommand;
    size: TerminalSize;
    mark: string;
  }) {
    try {
      // Import dynamically, so that a failure to load native code is reported to the daemon.
      const libc = await import('./libc.ts');
      if (command.hasPipes) {
        const stdin = libc.createPipe();
        const stdout = libc.createPipe();
        const stderr = libc.createPipe();
        const session = await start(command, mark, [stdin.readFd, stdout.writeFd, stderr.writeFd]);
        copyInput(stdin.writeFd);
        const copies = [copyOutput('stdout', stdout.readFd), copyOutput('stderr', stderr.readFd)];
        finished = finishPipes(session, copies).finally(release);
        return '';
      }
      const { masterFd, slaveFd, name } = libc.openTerminal(size, command.within);
      master = new libc.TerminalMaster(masterFd, clock);
      const session = await start(command, mark, [slaveFd, slaveFd, slaveFd]);
      finished = relay(master, session).finally(release);
      return name;
    } catch (error) {
      release();
      throw error;
    }
  },
  resize: (size: TerminalSize) => master?.resize(size),
  endInput: () => inputEnded.resolve(),
  abandon: () => abandoned.resolve(null),
  /** Resolves when the command and all other processes on the terminal have ended. */
  wait: () => finished,
};

export type TerminalProtocol = ProtocolOf<typeof handlers>;

interface Session {
  readonly command: TerminalCommand;
  readonly mark: string;
  readonly leaderPid: number | undefined;
  readonly ended: Promise<PtyExit>;
}

async function relay(terminal: TerminalMaster, session: Session): Promise<PtyExit> {
  const { ended } = session;
  const { hungUp, emptied } = terminal.relay(process.stdin, process.stdout);
  await Promise.race([hungUp, ended]);
  // Wait for the remaining output, with a timeout in case another process holds the terminal open.
  await Promise.race([hungUp, emptied, pause(clock, lastOutputMs)]);
  terminal.close();
  // Let the kernel's hangup take effect, which leaves disowned jobs alone.
  if (session.command.isInAttempt) await Promise.race([ended, pause(clock, lastOutputMs)]);
  await endProcesses(session);
  const exit = await Promise.race([ended, pause(clock, lastOutputMs)]);
  return exit ?? { exitCode: null, signal: 'SIGHUP' };
}

/**
 * Waits for the exit and for the end of both outputs, so that a status of 0 implies complete output.
 * Background processes keep running, unless the session is abandoned.
 */
async function finishPipes(session: Session, copies: readonly Promise<void>[]): Promise<PtyExit> {
  process.stdout.on('error', () => abandoned.resolve(null));
  const completed = Promise.all(copies).then(
    () => session.ended,
    () => null,
  );
  const exit = await Promise.race([completed, abandoned.promise]);
  if (exit) return exit;
  await endProcesses(session);
  return { exitCode: null, signal: 'SIGHUP' };
}

/**
 * The runtime connects a child through sockets, which a program cannot reopen as `/dev/stdin`. `cat`
 * therefore copies between each real pipe and a socket.
 */
function copyInput(fd: number): void {
  const cat = startProgram('cat', [], { stdio: ['pipe', fd, 'ignore'] });
  cat.once('error', () => abandoned.resolve(null));
  // Keep the pipe open after a failure, so that partial input never ends with EOF.
  cat.once(
    'exit',
    (exitCode) => exitCode === 0 && void inputEnded.promise.then(() => closeSync(fd)),
  );
  if (cat.stdin) process.stdin.pipe(cat.stdin.on('error', () => {}));
  stopInput = () => cat.kill('SIGKILL');
}

/** Rejects if the output is incomplete. */
async function copyOutput(stream: OutputChunk['stream'], fd: number): Promise<void> {
  const cat = startProgram('cat', [], { stdio: [fd, 'pipe', 'ignore'] });
  closeSync(fd);
  const send = async () => {
    // A pipe without an encoding yields buffers.
    for await (const bytes of cat.stdout as AsyncIterable<Buffer>)
      await new Promise((sent) => process.stdout.write(encodeFrame({ stream, bytes }), sent));
  };
  await Promise.all([send(), once(cat, 'exit')]);
  if (cat.exitCode !== 0) throw new Error(`cannot read ${stream}`);
}

/** Releases everything that keeps this process alive, except the channel, which the daemon closes. */
function release(): void {
  master?.close();
  stopInput();
  process.stdin.destroy();
  process.stdout.end();
}

async function start(
  command: TerminalCommand,
  mark: string,
  standardFds: readonly number[],
): Promise<Session> {
  const { argv, env, directory } = command;
  const stdio = [...standardFds, ...openDescriptors(command)];
  // `setsid -c` creates a new session with this terminal as its controlling terminal.
  const child = startProgram('setsid', command.hasPipes ? argv : ['-c', ...argv], {
    cwd: directory,
    env: { ...env, [terminalVariable]: mark },
    stdio,
  });
  for (const fd of new Set(stdio)) if (typeof fd === 'number') closeSync(fd);
  await new Promise((resolve, reject) => {
    child.once('spawn', resolve);
    child.once('error', reject);
  });
  writeTextDescriptors(command, child);
  return { command, mark, leaderPid: child.pid, ended: endOf(child) };
}

function endOf(child: ChildProcess): Promise<PtyExit> {
  return new Promise((resolve) => {
    child.once('exit', (exitCode, signal) => resolve({ exitCode, signal }));
  });
}

const roundMs = 20;
/** Grace period between SIGHUP and SIGKILL. */
const hangUpMs = 1000;
/** Total time to keep trying. Processes that survive this long are abandoned. */
const killMs = 5000;

/** Resolves when none of the session's processes remain, or after `killMs`. */
async function endProcesses(session: Session): Promise<void> {
  const startMs = clock.now();
  for (;;) {
    const left = await processesLeft(session);
    const elapsedMs = clock.now() - startMs;
    if (left.length === 0 || elapsedMs > killMs) return;
    const signal = elapsedMs > hangUpMs ? 'SIGKILL' : 'SIGHUP';
    if (session.command.hasPipes) signalTogether(left, signal);
    else for (const pid of left) sendSignal(pid, signal);
    await pause(clock, roundMs);
  }
}

/**
 * Returns this process's descendants. On a node, it adds all detached processes that have the session's
 * marker. In an attempt, it adds only those that could mistake the end of a pipe for the end of their input.
 */
async function processesLeft({ command, mark, leaderPid }: Session): Promise<number[]> {
  const table = (await readProcessTable()).filter(({ isZombie }) => !isZombie);
  const below = new Set(descendants(table, process.pid));
  if (command.isInAttempt) {
    const members = command.hasPipes ? table.filter(({ session }) => session === leaderPid) : [];
    return [...new Set([...below, ...members.filter(readsPipe).map(({ pid }) => pid)])];
  }
  const pids = table.map(({ pid }) => pid).filter((pid) => pid !== process.pid);
  const marks = await environmentValues(pids, terminalVariable);
  return pids.filter((pid) => below.has(pid) || marks.get(pid) === mark);
}

function readsPipe({ pid }: ProcessStat): boolean {
  try {
    return readlinkSync(`/proc/${pid}/fd/0`).startsWith('pipe:');
  } catch {
    return false;
  }
}

await serveParent(handlers, 'descriptor');
abandoned.resolve(null);
