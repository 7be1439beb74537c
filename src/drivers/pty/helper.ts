import { type ChildProcess, type StdioOptions, spawn } from 'node:child_process';
import { closeSync } from 'node:fs';
import { createSystemClock, pause } from '../../lib/system/clock.ts';
import {
  descendants,
  environmentValues,
  readProcessTable,
  sendSignal,
} from '../../lib/system/process-table.ts';
import { type FromHelper, type ToHelper, terminalVariable } from './helper-protocol.ts';
import type { TerminalMaster } from './libc.ts';
import type { PtyExit, TerminalCommand } from './ports.ts';
import { openDescriptors, tellTexts } from './run-command.ts';

/**
 * The process that owns one terminal: it makes it, runs the command on it, and carries bytes between
 * terminal and daemon. When either side is gone it ends everything on the terminal, and itself.
 */
const clock = createSystemClock();
/** How long the last output of a command that has ended may take. */
const lastOutputMs = 200;
let master: TerminalMaster | null = null;

const tell = (message: FromHelper): Promise<void> =>
  new Promise((resolve) => {
    if (!process.connected) resolve();
    else process.send?.(message, undefined, undefined, () => resolve());
  });

// Only the daemon that started this process speaks here.
process.on('message', (message: ToHelper) => {
  if (message.kind === 'resize') master?.resize(message.size);
  else void run(message);
});

/** Never rejects. */
async function run({ command, size, mark }: Extract<ToHelper, { kind: 'run' }>): Promise<void> {
  try {
    // Where its native code cannot be loaded, the daemon is told that, and why.
    const libc = await import('./libc.ts');
    const { masterFd, slaveFd, name } = libc.openTerminal(size, command.within);
    master = new libc.TerminalMaster(masterFd, clock);
    const opened = openDescriptors(command);
    const child = await start(command, mark, slaveFd, opened);
    // Never rejects.
    const ended = endOf(child);
    await tell({ kind: 'started', terminal: name });
    const { hungUp, emptied } = master.carry(process.stdin, process.stdout);
    await Promise.race([hungUp, ended]);
    // What it printed last is on its way, unless somebody else still holds the terminal open.
    await Promise.race([hungUp, emptied, pause(clock, lastOutputMs)]);
    master.close();
    await endProcesses(mark);
    const exit = await Promise.race([ended, pause(clock, lastOutputMs)]);
    await tell({ kind: 'ended', exit: exit ?? { exitCode: null, signal: 'SIGHUP' } });
  } catch (error) {
    await tell({ kind: 'failed', problem: error instanceof Error ? error.message : String(error) });
  }
  // Nothing holds this process any more.
  master?.close();
  if (process.connected) process.disconnect();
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
  // It makes a session of its own, of which the terminal is the controlling one.
  const child = spawn('setsid', ['-c', ...argv], {
    cwd: directory,
    env: { ...env, [terminalVariable]: mark },
    stdio,
  });
  for (const fd of [slaveFd, ...opened]) if (typeof fd === 'number') closeSync(fd);
  await new Promise((resolve, reject) => {
    child.once('spawn', resolve);
    child.once('error', reject);
  });
  tellTexts(command, child);
  return child;
}

function endOf(child: ChildProcess): Promise<PtyExit> {
  return new Promise((resolve) => {
    child.once('exit', (exitCode, signal) => resolve({ exitCode, signal }));
  });
}

const roundMs = 20;
/** How long a process that was hung up on may take to end by itself. */
const hangUpMs = 1000;
/** Then they are killed, until nothing is left; what cannot be killed is left to the system. */
const killMs = 5000;

/**
 * Resolves when nothing is left of what this process started: its descendants, and what left them but
 * carries the mark of the terminal in its environment.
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
