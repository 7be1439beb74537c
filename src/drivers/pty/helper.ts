/**
 * The helper process that owns one pseudo-terminal. It opens the terminal, runs the command on it,
 * and relays bytes between the terminal and the daemon. When either side closes, it kills all
 * processes on the terminal and exits. Its stdin and stdout carry the terminal's input and output.
 */

import type { ChildProcess, StdioOptions } from 'node:child_process';
import { closeSync } from 'node:fs';
import { type ProtocolOf, serveParent } from '../../lib/rpc/subprocess.ts';
import { createSystemClock, pause } from '../../lib/system/clock.ts';
import {
  descendants,
  environmentValues,
  readProcessTable,
  sendSignal,
} from '../../lib/system/process-table.ts';
import { startProgram } from '../../lib/system/programs.ts';
import type { TerminalMaster } from './libc.ts';
import type { PtyExit, TerminalCommand, TerminalSize } from './ports.ts';
import { openDescriptors, writeTextDescriptors } from './run-command.ts';

const clock = createSystemClock();
/** How long to wait for the remaining output after the command exits. */
const lastOutputMs = 200;
let master: TerminalMaster | null = null;
let finished: Promise<PtyExit> | undefined;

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
      const { masterFd, slaveFd, name } = libc.openTerminal(size, command.within);
      master = new libc.TerminalMaster(masterFd, clock);
      const child = await start(command, mark, slaveFd, openDescriptors(command));
      finished = relay(master, child, mark).finally(release);
      return name;
    } catch (error) {
      release();
      throw error;
    }
  },
  resize: (size: TerminalSize) => master?.resize(size),
  /** Resolves when the command and all other processes on the terminal have ended. */
  wait: () => finished,
};

export type TerminalProtocol = ProtocolOf<typeof handlers>;

async function relay(
  terminal: TerminalMaster,
  child: ChildProcess,
  mark: string,
): Promise<PtyExit> {
  // `endOf` never rejects, so its promise can be awaited later.
  const ended = endOf(child);
  const { hungUp, emptied } = terminal.relay(process.stdin, process.stdout);
  await Promise.race([hungUp, ended]);
  // Wait for the remaining output, with a timeout in case another process holds the terminal open.
  await Promise.race([hungUp, emptied, pause(clock, lastOutputMs)]);
  terminal.close();
  await endProcesses(mark);
  const exit = await Promise.race([ended, pause(clock, lastOutputMs)]);
  return exit ?? { exitCode: null, signal: 'SIGHUP' };
}

/** Releases everything that keeps this process alive, except the channel, which the daemon closes. */
function release(): void {
  master?.close();
  process.stdin.destroy();
  process.stdout.end();
}

async function start(
  command: TerminalCommand,
  mark: string,
  slaveFd: number,
  opened: readonly (number | 'pipe')[],
): Promise<ChildProcess> {
  const { argv, env, directory } = command;
  const stdio: StdioOptions = [slaveFd, slaveFd, slaveFd, ...opened];
  // `setsid -c` creates a new session with this terminal as its controlling terminal.
  const child = startProgram('setsid', ['-c', ...argv], {
    cwd: directory,
    env: { ...env, [terminalVariable]: mark },
    stdio,
  });
  for (const fd of [slaveFd, ...opened]) if (typeof fd === 'number') closeSync(fd);
  await new Promise((resolve, reject) => {
    child.once('spawn', resolve);
    child.once('error', reject);
  });
  writeTextDescriptors(command, child);
  return child;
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

/**
 * Terminates this process's descendants, and any detached processes that have the terminal's marker
 * in their environment. Resolves when none remain, or after `killMs`.
 */
export async function endProcesses(mark: string): Promise<void> {
  const startMs = clock.now();
  for (;;) {
    const left = await processesLeft(mark);
    const elapsedMs = clock.now() - startMs;
    if (left.length === 0 || elapsedMs > killMs) return;
    for (const pid of left) sendSignal(pid, elapsedMs > hangUpMs ? 'SIGKILL' : 'SIGHUP');
    await pause(clock, roundMs);
  }
}

async function processesLeft(mark: string): Promise<number[]> {
  const table = (await readProcessTable()).filter(({ isZombie }) => !isZombie);
  const below = new Set(descendants(table, process.pid));
  const pids = table.map(({ pid }) => pid).filter((pid) => pid !== process.pid);
  const marks = await environmentValues(pids, terminalVariable);
  return pids.filter((pid) => below.has(pid) || marks.get(pid) === mark);
}

await serveParent(handlers, 'descriptor');
