/** Sends signals to the processes of an attempt, including for a graceful shutdown. */

import { readFileSync, readlinkSync } from 'node:fs';
import { constants } from 'node:os';
import { isSandboxed } from '../../domain/runtimes/isolation.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { hasNodeProfile, signalUnconfined } from '../../lib/system/apparmor.ts';
import { pause } from '../../lib/system/clock.ts';
import {
  descendants,
  type ProcessStat,
  readProcessStat,
  sendSignal,
} from '../../lib/system/process-table.ts';
import { runProgram } from '../../lib/system/programs.ts';
import { type StopSignal, signalNumber } from '../images/model/documents.ts';
import type { Driver } from '../ports.ts';
import { type Attempt, pidOfRunner } from './attempt.ts';
import { insideSandbox, scanProcesses, sharedUidProcesses } from './attempt-processes.ts';
import type { ExecHost } from './host/host-types.ts';

export type AttemptSignal = Parameters<Driver['signal']>[1];
/** Includes the stop signals that an image can specify. */
type AnySignal = StopSignal;

/**
 * How often to retry signalling a sandbox that is still being set up, and so has no process to
 * signal yet.
 */
const sandboxTries = 50;
const sandboxRetryMs = 20;

/** Chooses the recipients of a signal among the processes in a sandbox. */
type Selector = (table: readonly ProcessStat[], inside: readonly number[]) => readonly number[];

/** Replaces SIGTERM with the stop signal of the attempt's image or task. */
export function effectiveSignal({ facts }: Attempt, signal: AttemptSignal): AnySignal {
  return signal === 'SIGTERM' ? (facts.record.stopSignal ?? signal) : signal;
}

/** Signals the attempt. On a request to terminate, processes with a handler get it first. */
export async function signalGracefully(
  host: ExecHost,
  clock: Clock,
  attempt: Attempt,
  signal: AttemptSignal,
  processes: (attempt: Attempt) => Promise<readonly ProcessStat[]>,
): Promise<void> {
  const isEnd = signal === 'SIGTERM' || signal === 'SIGINT' || signal === 'SIGHUP';
  const effective = effectiveSignal(attempt, signal);
  const table = isEnd && effective === signal ? await processes(attempt) : [];
  const stopped = isEnd ? await signalHandlersFirst(clock, attempt, signal, table) : [];
  if (!stopped) return;
  await signalAttempt(host, clock, attempt, effective);
  for (const { pid } of stopped) sendSignal(pid, 'SIGCONT');
}

/** Sends the signal to every process of the attempt, or in a sandbox to those that `select` returns. */
export async function signalAttempt(
  host: ExecHost,
  clock: Clock,
  attempt: Attempt,
  signal: AnySignal,
  select: Selector = (_table, inside) => inside,
): Promise<void> {
  const runnerPid = pidOfRunner(attempt, host.bootId);
  if (runnerPid === undefined || attempt.hasEnded) return;
  if (signal === 'SIGKILL') return killMainProcess(attempt, runnerPid);
  if (isSandboxed(attempt.facts.record.isolationLevel))
    return signalSandbox(clock, attempt, runnerPid, signal, select);
  if (attempt.facts.uid !== undefined) return signalUid(host, attempt.facts.uid, signal);
  const pids = await sharedUidProcesses(attempt, runnerPid, await scanProcesses());
  for (const pid of pids) sendSignal(pid, signalNumber(signal));
}

/**
 * Kills the main process. The runner then kills the remaining processes and reports the exit. In a
 * sandbox the main process is bwrap, whose death kills everything inside.
 */
async function killMainProcess(attempt: Attempt, runnerPid: number): Promise<void> {
  // Resume the runner first. A command that shares its uid could have suspended it with SIGSTOP.
  sendSignal(runnerPid, 'SIGCONT');
  const main = attempt.mainPid === undefined ? undefined : readProcessStat(attempt.mainPid);
  if (main?.parentPid === runnerPid) return sendSignal(main.pid, 'SIGKILL');
  const { table } = await scanProcesses();
  // The runner may have started its next attempt during the scan.
  if (attempt.hasEnded) return;
  for (const { pid, parentPid } of table) if (parentPid === runnerPid) sendSignal(pid, 'SIGKILL');
}

/**
 * Signals every process except the two bwrap processes, whose death would kill the whole sandbox.
 */
async function signalSandbox(
  clock: Clock,
  attempt: Attempt,
  runnerPid: number,
  signal: AnySignal,
  select: Selector,
): Promise<void> {
  for (let tries = 0; tries < sandboxTries && !attempt.hasEnded; tries++) {
    const { table } = await scanProcesses();
    const inside = insideSandbox(table, runnerPid, attempt);
    for (const pid of select(table, inside)) sendSignal(pid, signalNumber(signal));
    if (inside.length > 0) return;
    await pause(clock, sandboxRetryMs);
  }
}

/**
 * Signals all processes of a uid atomically. The runner survives because it traps these signals.
 */
async function signalUid(host: ExecHost, uid: number, signal: AnySignal): Promise<void> {
  const { setpriv, sh } = host.programs;
  if (setpriv === undefined || sh === undefined) return;
  const ids = ['--reuid', String(uid), '--regid', String(uid), '--clear-groups'];
  const command = [sh, '-c', `kill -s ${signal.slice(3)} -- -1`];
  // `kill` fails if no process is left.
  await runProgram(setpriv, [...ids, '--', ...command]).catch(() => undefined);
}

/** Interval between checks of whether the signalled processes have exited. */
const shutdownPollMs = 50;
/** Longer than `recentMs` in checkpoint.ts, so that the kill casts no doubt on the files just saved. */
const wrapperKillMs = 2100;

/** Signals that request termination. */
type EndSignal = 'SIGTERM' | 'SIGINT' | 'SIGHUP';

/**
 * Lets the children of a shell shut down gracefully. A signalled shell exits at once, which ends
 * the attempt and kills children that are still saving their work. This function therefore first
 * signals only the processes that have a handler, and waits for them to exit. Meanwhile their
 * ancestors are suspended, so that a shell does not start its next command. The workers of a handler,
 * such as data loaders, do not get SIGTERM, because their death would abort its last step. Open MPI's
 * launchers are left alone: a signalled one kills its processes within two seconds, and a suspended one
 * blocks `MPI_Finalize`.
 *
 * Resolves with the suspended processes, which the caller must resume after it has signalled the
 * remaining ones. Resolves with undefined if the attempt has ended in the meantime.
 */
async function signalHandlersFirst(
  clock: Clock,
  attempt: Pick<Attempt, 'hasEnded'>,
  signal: EndSignal,
  table: readonly ProcessStat[],
  send = signalEach,
): Promise<readonly ProcessStat[] | undefined> {
  const [command] = table.toSorted((a, b) => a.startTicks - b.startTicks);
  const workers = new Set(
    signal === 'SIGTERM' ? table.flatMap(({ pid }) => workersOf(table, pid)) : [],
  );
  const launchers = table.filter(({ pid }) => isOpenMpiLauncher(pid));
  const candidates = table.filter((one) => !workers.has(one.pid) && !launchers.includes(one));
  const savers = candidates.filter(({ pid }) => hasHandler(pid, signal));
  const isAbove = (pid: number) =>
    descendants(table, pid).some((below) => savers.some((saver) => saver.pid === below));
  const stopped = table.filter(({ isStopped }) => isStopped);
  if (!command || savers.length === 0 || (savers.includes(command) && workers.size === 0))
    return stopped;
  const waiting = candidates.filter(
    (one) => !savers.includes(one) && !savers.includes(command) && isAbove(one.pid),
  );
  await send(pidsOf(waiting), 'SIGSTOP');
  const targets = savers.flatMap(({ pid }) => [pid, ...descendants(table, pid)]);
  await send([...new Set(targets).difference(workers)], signal);
  await send(
    pidsOf(stopped).filter((pid) => targets.includes(pid)),
    'SIGCONT',
  );
  // A launcher outlives its local processes while those on other nodes are still saving.
  const awaited = [...savers, ...launchers.filter(({ pid }) => isAbove(pid))];
  while (!attempt.hasEnded && awaited.some(isRunning)) await pause(clock, shutdownPollMs);
  return attempt.hasEnded ? undefined : [...waiting, ...stopped].filter(isRunning);
}

const pidsOf = (table: readonly ProcessStat[]) => table.map(({ pid }) => pid);

async function signalEach(pids: readonly number[], signal: NodeJS.Signals): Promise<void> {
  for (const pid of pids) sendSignal(pid, signal);
}

function isRunning({ pid, startTicks }: ProcessStat): boolean {
  const now = readProcessStat(pid);
  return now?.startTicks === startTicks && !now.isZombie;
}

/**
 * Signals the programs that a container's first process has started, if that process is a wrapper that would
 * ignore the signal. Resolves with false if the caller must signal the first process as usual.
 * Rejects if AppArmor denies a signal.
 */
export async function signalBelowWrapper(
  clock: Clock,
  first: number,
  signal: string,
): Promise<boolean> {
  if ((signal !== 'SIGTERM' && signal !== 'SIGINT') || hasHandler(first, signal)) return false;
  // An engine's container may belong to another user, or its pid to another namespace.
  if (!/^NSpid:.*\d\s+1$/m.test(readProc(first, 'status')) || !readProc(first, 'environ'))
    return false;
  const { table } = await scanProcesses();
  const pids = new Set([first, ...descendants(table, first)]);
  const inside = table.filter(({ pid, isZombie }) => pids.has(pid) && !isZombie);
  const send = hasNodeProfile() ? signalUnconfined : signalEach;
  const waiting = await signalHandlersFirst(clock, { hasEnded: false }, signal, inside, send);
  const wrapper = waiting?.find(({ pid }) => pid === first);
  if (wrapper === undefined) return false;
  // Only SIGKILL keeps a PID 1 from running its next command.
  await pause(clock, wrapperKillMs);
  if (isRunning(wrapper)) await send([first], 'SIGKILL');
  return true;
}

/** The descendants of a program that handles SIGTERM, except other programs that also handle it. */
function workersOf(table: readonly ProcessStat[], parent: number): readonly number[] {
  if (!hasHandler(parent, 'SIGTERM') || isShell(parent)) return [];
  const own = readProc(parent, 'cmdline');
  const isCopy = (command: string) => command === own || command.includes('from multiprocessing.');
  return descendants(table, parent).filter(
    (pid) => !hasHandler(pid, 'SIGTERM') || isCopy(readProc(pid, 'cmdline')),
  );
}

/** Whether the process has installed a handler for the signal. */
function hasHandler(pid: number, signal: EndSignal): boolean {
  const status = readProc(pid, 'status');
  const caught = BigInt(`0x${/^SigCgt:\s*([\da-f]+)$/m.exec(status)?.[1] ?? '0'}`);
  const has = (name: NodeJS.Signals) =>
    (caught & (1n << BigInt(constants.signals[name] - 1))) !== 0n;
  // A shell's caught signals are misleading: every shell catches SIGINT, and bash with an EXIT
  // trap catches all signals, yet both exit at once. So a shell counts as having a handler only
  // if it catches SIGTERM but not SIGILL, which indicates an explicit trap.
  return isShell(pid) ? has('SIGTERM') && !has('SIGILL') : has(signal);
}

/** Reads the command line, because the name of a process that runs a script is that of the script. */
const isShell = (pid: number) => /^([^\0]*\/|-)?(ba|da|a|k|z)?sh\0/.test(readProc(pid, 'cmdline'));

/** Reads the executable, because `mpiexec` and `mpirun` can also belong to MPICH. */
function isOpenMpiLauncher(pid: number): boolean {
  try {
    return /\/(orterun|orted|prte|prted)$/.test(readlinkSync(`/proc/${pid}/exe`));
  } catch {
    return false;
  }
}

function readProc(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'latin1');
  } catch {
    return '';
  }
}
