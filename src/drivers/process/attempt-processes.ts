/** Signals, pauses and cleans up the processes of attempts that the exec driver runs. */
import { execFile } from 'node:child_process';
import { readFileSync, readlinkSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { constants } from 'node:os';
import { promisify } from 'node:util';
import type { UidMeter } from '../../lib/linux/cgroups.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { pause } from '../../lib/system/clock.ts';
import {
  attemptVariable,
  descendants,
  environmentValues,
  listPids,
  type ProcessStat,
  processUid,
  readProcessStat,
  readProcessTable,
  sendSignal,
} from '../../lib/system/process-table.ts';
import type { StopSignal } from '../images/model/documents.ts';
import type { AttemptKey, Driver, DriverExit } from '../ports.ts';
import { type Attempt, type FoundEnd, supervisorPid } from './attempt.ts';
import type { ExecHost } from './host-types.ts';
import type { OutputPipes } from './output-pipes.ts';
import { closeDirectory } from './prepare-directory.ts';
import type { RunnerPool } from './runner-pool.ts';
import { removeSecrets } from './secret-files.ts';
import { exitReport, settleAttempt } from './settle-attempt.ts';
import { isCache, type VolumeDirectories } from './volumes.ts';

const run = promisify(execFile);

export type AttemptSignal = Parameters<Driver['signal']>[1];
/** Includes the stop signals that an image can specify. */
type AnySignal = AttemptSignal | StopSignal;

/** A sandbox that is still being set up has no process to signal yet. */
const sandboxTries = 50;
const sandboxRetryMs = 20;
/** Sends the signal to every process of the attempt. */
export async function signalAttempt(
  host: ExecHost,
  clock: Clock,
  attempt: Attempt,
  signal: AnySignal,
): Promise<void> {
  const supervisor = supervisorPid(attempt, host.bootId);
  if (supervisor === undefined) return;
  if (signal === 'SIGKILL') return killAttempt(attempt, supervisor);
  if (attempt.facts.record.isolationLevel >= 2)
    return signalSandbox(clock, attempt, supervisor, signal);
  if (attempt.facts.uid !== undefined) return signalUid(host, attempt.facts.uid, signal);
  for (const pid of await sharedUidProcesses(attempt, supervisor)) sendSignal(pid, signal);
}

/**
 * Kills the main process. The runner then kills the remaining processes and reports the exit. In a
 * sandbox the main process is bwrap, whose death kills everything inside.
 */
async function killAttempt(attempt: Attempt, supervisor: number): Promise<void> {
  // The command could have stopped its runner, if they share a uid.
  sendSignal(supervisor, 'SIGCONT');
  const main = attempt.mainPid === undefined ? undefined : readProcessStat(attempt.mainPid);
  if (main?.parentPid === supervisor) return sendSignal(main.pid, 'SIGKILL');
  for (const { pid, parentPid } of await readProcessTable()) {
    if (parentPid === supervisor) sendSignal(pid, 'SIGKILL');
  }
}

/**
 * Signals every process except the two bwrap processes, whose death would kill the whole sandbox.
 */
async function signalSandbox(
  clock: Clock,
  attempt: Attempt,
  supervisor: number,
  signal: AnySignal,
): Promise<void> {
  for (let tries = 0; tries < sandboxTries && !attempt.hasEnded; tries++) {
    const inside = insideSandbox(await readProcessTable(), supervisor, attempt);
    for (const pid of inside) sendSignal(pid, signal);
    if (inside.length > 0) return;
    await pause(clock, sandboxRetryMs);
  }
}

/**
 * Returns the command's processes. The tree is: supervisor → bwrap → bwrap's init → command →
 * children.
 */
function insideSandbox(
  table: readonly ProcessStat[],
  supervisor: number,
  { facts: { record } }: Attempt,
): number[] {
  const childrenOf = (parents: readonly number[]) =>
    table.filter(({ parentPid }) => parents.includes(parentPid)).map(({ pid }) => pid);
  const inits = childrenOf(childrenOf([supervisor]));
  const entered = record.terminal ? inits.flatMap((init) => enteredBeside(table, init)) : [];
  return [...inits, ...entered].flatMap((top) => descendants(table, top));
}

/**
 * Returns the processes that entered the sandbox from outside, such as terminals. They have no
 * ancestor in it.
 */
function enteredBeside(table: readonly ProcessStat[], init: number): number[] {
  const namespace = pidNamespace(init);
  const inside = new Set(
    table.filter(({ pid }) => pidNamespace(pid) === namespace).map((it) => it.pid),
  );
  const tops = table.filter(({ pid, parentPid }) => inside.has(pid) && !inside.has(parentPid));
  return tops.map(({ pid }) => pid).filter((pid) => pid !== init);
}

function pidNamespace(pid: number): string | undefined {
  try {
    return readlinkSync(`/proc/${pid}/ns/pid`);
  } catch {
    return undefined;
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
  await run(setpriv, [...ids, '--', ...command]).catch(() => undefined);
}

/**
 * Returns the runner's descendants, plus detached processes that carry the attempt's
 * `attemptVariable`.
 */
async function sharedUidProcesses(attempt: Attempt, supervisor: number): Promise<Set<number>> {
  const table = await readProcessTable();
  const below = descendants(table, supervisor);
  const pids = table.map(({ pid }) => pid).filter((pid) => pid !== process.pid);
  const values = await environmentValues(pids, attemptVariable);
  return new Set([...below, ...pids.filter((pid) => values.get(pid) === attempt.name)]);
}

/**
 * Finds the attempt that a process belongs to, if any: by uid if attempts have their own uids,
 * otherwise by `attemptVariable` in its environment.
 */
export async function ownerOf(
  attempts: Iterable<Attempt>,
  pid: number,
): Promise<AttemptKey | undefined> {
  const all = [...attempts];
  const uid = processUid(pid);
  const byUid = all.find(({ facts }) => facts.uid !== undefined && facts.uid === uid);
  if (byUid) return byUid.facts.key;
  const shared = all.filter(({ facts }) => facts.uid === undefined);
  if (shared.length === 0) return undefined;
  const marker = (await environmentValues([pid], attemptVariable)).get(pid);
  return shared.find(({ name }) => name === marker)?.facts.key;
}

/** A shell reports a status above this value for a command that was killed by a signal. */
const exitStatusMax = 128;

export interface AttemptEndingDeps {
  readonly host: ExecHost;
  readonly clock: Clock;
  readonly log: Log;
  readonly pool: RunnerPool;
  readonly outputs: OutputPipes | undefined;
  readonly volumes: VolumeDirectories;
  readonly sweep: SharedUidSweep;
  /** Registers background work, which only the driver's `stop` waits for. */
  inBackground(work: Promise<void>): void;
}

/**
 * Finalises an attempt: ensures that its processes are gone, revokes its uid's access to the
 * directory, releases its runner, removes its cgroup, and returns the exit report. Never rejects.
 */
export async function endAttempt(
  deps: AttemptEndingDeps,
  attempt: Attempt,
  end: FoundEnd,
): Promise<DriverExit> {
  const { clock, log } = deps;
  const { begun, stdin, group } = attempt.facts;
  const logFailure = (message: string) => (error: unknown) => {
    log.error(message, { attempt: attempt.name, problem: String(error) });
  };
  begun.resolve();
  const endedAt = Math.min(end.endedAt, attempt.wallNow(clock));
  try {
    const unreadBytes = stdin?.unreadBytes() ?? 0;
    await stdin?.close();
    await clear(deps, attempt, end);
    const { pipes } = attempt.facts.record;
    // The output can be finalised only now that all writers have exited.
    if (pipes !== undefined) await deps.outputs?.finish(pipes);
    const metered = readMeter(deps, attempt);
    return await settleAttempt(attempt, end.report, endedAt, metered, unreadBytes);
  } catch (error) {
    logFailure('attempt cleanup failed')(error);
    return fallbackExit(attempt, { ...end, endedAt });
  } finally {
    const { slot, runner } = attempt.facts;
    deps.host.cpuPins.release(attempt.name);
    await deps.volumes
      .close(Object.values(attempt.facts.record.volumes ?? {}), attempt.name)
      .catch(logFailure('failed to release volumes'));
    if (Object.values(attempt.facts.record.volumes ?? {}).some(isCache)) {
      const notTidied = logFailure('cache eviction failed');
      deps.inBackground(deps.volumes.evictCaches(clock.wallNow()).catch(notTidied));
    }
    await removeSecrets(attempt.facts.record.secretsFolder).catch(
      logFailure('failed to remove secrets'),
    );
    const released = slot === undefined ? undefined : deps.pool.releaseSlot(slot, runner);
    if (group) {
      const notRemoved = logFailure('failed to remove cgroup');
      deps.inBackground(group.remove().catch(notRemoved));
    }
    await released;
  }
}

async function clear(deps: AttemptEndingDeps, attempt: Attempt, { report }: FoundEnd) {
  const { uid, slot, directory, record, group } = attempt.facts;
  // There is no report, or it came from the lease guard instead of the runner.
  const isOrphaned = report?.childrenCpuMs === undefined;
  if (uid !== undefined && slot !== undefined) {
    try {
      if (isOrphaned || (await mayBeForged(attempt))) await deps.pool.clean(slot);
    } finally {
      await closeDirectory(directory);
    }
    return;
  }
  // No sweep is needed if an earlier daemon cleaned up, or if a sandbox exited normally and took
  // its processes with it. A sandbox that was killed during setup can leave a child that waits for
  // it forever.
  const isCleanSandboxExit = record.isolationLevel >= 2 && (report?.status ?? 0) <= exitStatusMax;
  const isClear = deps.host.uidBase !== undefined || isCleanSandboxExit;
  if (isClear && !isOrphaned) return;
  await group?.kill();
  await deps.sweep.sweep(attempt);
}

/**
 * Whether the exit report may be forged. An unsandboxed command shares its runner's uid, so it can
 * report an exit in the runner's name and keep running. A runner that has really finished has no
 * children. An adopted runner is never trusted.
 */
async function mayBeForged({ facts: { record, runner } }: Attempt): Promise<boolean> {
  if (record.isolationLevel >= 2) return false;
  if (!runner) return true;
  if (runner.isGone || !hasChildren(runner.pid)) return false;
  await runner.kill();
  return true;
}

function hasChildren(pid: number): boolean {
  try {
    return readFileSync(`/proc/${pid}/task/${pid}/children`, 'latin1') !== '';
  } catch {
    return false;
  }
}

/** Returns the attempt's own usage, if its uid is metered. */
function readMeter({ host }: AttemptEndingDeps, attempt: Attempt): UidMeter | undefined {
  const { uid, record, runner } = attempt.facts;
  const before = record.meteredBefore;
  const total =
    uid === undefined || before === undefined ? undefined : host.cgroups?.meterOfUid(uid);
  if (runner) runner.metered = total;
  if (total === undefined || before === undefined) return undefined;
  return { cpuMs: total.cpuMs - before.cpuMs, oomKills: total.oomKills - before.oomKills };
}

/** The fallback exit report for when the attempt directory cannot be read. */
function fallbackExit(attempt: Attempt, { report, endedAt }: FoundEnd): DriverExit {
  return exitReport({
    record: attempt.facts.record,
    report,
    ...(report ? {} : { interruptedBecause: 'the exit status could not be determined' }),
    isUnwritten: false,
    oomKills: 0,
    forksRefused: 0,
    startedAt: attempt.startedAt,
    endedAt: Math.max(endedAt, attempt.startedAt),
    usage: {},
  });
}

/** Pausing takes several rounds, because processes can fork while others are being stopped. */
const roundsMax = 20;
/** Interval and maximum number of polls while waiting for a process to stop. */
const startPollMs = 50;
const pollsMax = 200;

/**
 * Stops every process of the attempt. Uses SIGSTOP instead of the cgroup freezer, because it works
 * on every machine and SIGKILL still kills a stopped process.
 */
export async function pauseAttempt(host: ExecHost, clock: Clock, attempt: Attempt): Promise<void> {
  for (let round = 0, polls = 0; round < roundsMax && polls < pollsMax && !attempt.hasEnded; ) {
    const all = await commandProcesses(host, attempt);
    const running = all.filter(({ isStopped }) => !isStopped);
    for (const { pid } of running) sendSignal(pid, 'SIGSTOP');
    if (running.length > 0) round += 1;
    else if (all.length > 0) return;
    else {
      // The command is about to start or has just exited.
      polls += 1;
      await pause(clock, startPollMs);
    }
  }
}

/** Resumes a paused attempt. One round is enough, because stopped processes cannot fork. */
export async function resumeAttempt(host: ExecHost, attempt: Attempt): Promise<void> {
  for (const { pid } of await commandProcesses(host, attempt)) sendSignal(pid, 'SIGCONT');
}

/** Returns the command's processes, excluding the supervisor and the lease guard. */
async function commandProcesses(host: ExecHost, attempt: Attempt) {
  const supervisor = supervisorPid(attempt, host.bootId);
  if (supervisor === undefined) return [];
  const table = (await readProcessTable()).filter(({ isZombie }) => !isZombie);
  const { record, uid } = attempt.facts;
  if (record.isolationLevel >= 2) {
    const inside = new Set(insideSandbox(table, supervisor, attempt));
    return table.filter(({ pid }) => inside.has(pid));
  }
  const all =
    uid === undefined
      ? await sharedUidProcesses(attempt, supervisor)
      : new Set(table.map(({ pid }) => pid).filter((pid) => processUid(pid) === uid));
  // The guard is a fork of the supervisor, and its only child is `sleep`.
  const children = table.filter(({ parentPid }) => parentPid === supervisor);
  const supervisorCommand = await commandLine(supervisor);
  for (const { pid } of children) {
    if ((await commandLine(pid)) !== supervisorCommand) continue;
    for (const guard of [pid, ...descendants(table, pid)]) all.delete(guard);
  }
  return table.filter(({ pid }) => pid !== supervisor && all.has(pid));
}

async function commandLine(pid: number): Promise<string> {
  return readFile(`/proc/${pid}/cmdline`, 'latin1').catch(() => '');
}

/** Interval between checks of whether the signalled processes have exited. */
const shutdownPollMs = 50;

/** Signals that request termination. */
export type EndSignal = 'SIGTERM' | 'SIGINT' | 'SIGHUP';

/**
 * Lets processes below a shell shut down gracefully. An attempt ends when its command exits, and a
 * shell exits as soon as it is signalled, which would kill children that are still saving their
 * work. So processes with a signal handler are signalled first, while the shells above them are
 * stopped to keep them from starting the next command. If the command has its own handler, this
 * step is skipped.
 *
 * Resolves when the remaining processes can be signalled, with the stopped ones that must be
 * resumed for that. Resolves with undefined if the attempt has ended in the meantime.
 */
export async function signalHandlersFirst(
  host: ExecHost,
  clock: Clock,
  attempt: Attempt,
  signal: EndSignal,
): Promise<readonly ProcessStat[] | undefined> {
  const table = await commandProcesses(host, attempt);
  const [command] = table.toSorted((a, b) => a.startTicks - b.startTicks);
  const savers = table.filter(({ pid }) => hasHandler(pid, signal));
  const isAbove = (pid: number) =>
    descendants(table, pid).some((below) => savers.some((saver) => saver.pid === below));
  const stopped = table.filter(({ isStopped }) => isStopped);
  if (!command || savers.length === 0 || savers.includes(command)) return stopped;
  const waiting = table.filter((one) => !savers.includes(one) && isAbove(one.pid));
  for (const { pid } of waiting) sendSignal(pid, 'SIGSTOP');
  const targets = savers.flatMap(({ pid }) => [pid, ...descendants(table, pid)]);
  for (const pid of new Set(targets)) sendSignal(pid, signal);
  while (!attempt.hasEnded && savers.some(isRunning)) await pause(clock, shutdownPollMs);
  return attempt.hasEnded ? undefined : [...waiting, ...stopped].filter(isRunning);
}

function isRunning({ pid, startTicks }: ProcessStat): boolean {
  const now = readProcessStat(pid);
  return now?.startTicks === startTicks && !now.isZombie;
}

/** Whether the process has installed a handler for the signal. */
function hasHandler(pid: number, signal: EndSignal): boolean {
  try {
    const status = readFileSync(`/proc/${pid}/status`, 'latin1');
    const caught = BigInt(`0x${/^SigCgt:\s*([\da-f]+)$/m.exec(status)?.[1] ?? '0'}`);
    const has = (number: number) => (caught & (1n << BigInt(number - 1))) !== 0n;
    // Shells always catch SIGINT, and bash with an EXIT trap catches every signal, yet both exit at
    // once. Only a shell that catches SIGTERM but not SIGILL has an explicit trap.
    const isShell = /^Name:\s*(ba|da|a|k|z)?sh$/m.test(status);
    if (isShell) return has(constants.signals.SIGTERM) && !has(constants.signals.SIGILL);
    return has(constants.signals[signal]);
  } catch {
    return false;
  }
}

/**
 * Maximum rounds of killing leftover processes. Each round catches those forked during the previous
 * one.
 */
const sweepRoundsMax = 50;
const pauseMs = 2;
/** Pids are assumed not to complete a full cycle within this time of an attempt's start. */
const pidsUniqueMs = 3000;

interface Request {
  readonly attempt: Attempt;
  readonly done: () => void;
  readonly fail: (error: unknown) => void;
  rounds: number;
}

/**
 * Kills the leftover processes of ended attempts that share a uid, identified by environment and
 * session. Attempts that end at the same time share one scan of the process table.
 */
export class SharedUidSweep {
  readonly #clock: Clock;
  #requests: Request[] = [];
  #isSweeping = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves when none of the attempt's processes remain. */
  async sweep(attempt: Attempt): Promise<void> {
    const { promise, resolve: done, reject: fail } = Promise.withResolvers<void>();
    this.#requests.push({ attempt, done, fail, rounds: 0 });
    if (!this.#isSweeping) void this.#sweepAll();
    await promise;
  }

  /** Never rejects. Errors are passed to the individual requests. */
  async #sweepAll(): Promise<void> {
    this.#isSweeping = true;
    while (this.#requests.length > 0) {
      const requests = this.#requests.splice(0);
      const unfinished = await this.#round(requests).catch((error: unknown) => {
        for (const { fail } of requests) fail(error);
        return [];
      });
      this.#requests.push(...unfinished);
      if (unfinished.length > 0) await pause(this.#clock, pauseMs);
    }
    this.#isSweeping = false;
  }

  async #round(requests: Request[]): Promise<Request[]> {
    const pids = await this.#candidates(requests);
    const table = await readProcessTable(pids);
    const values = await environmentValues(pids, attemptVariable);
    return requests.filter((request) => {
      const { name, mainPid } = request.attempt;
      const left = table.filter(
        ({ pid, session, isZombie }) =>
          !isZombie && pid !== process.pid && (session === mainPid || values.get(pid) === name),
      );
      for (const { pid } of left) sendSignal(pid, 'SIGKILL');
      request.rounds += 1;
      if (left.length > 0 && request.rounds < sweepRoundsMax) return true;
      request.done();
      return false;
    });
  }

  /**
   * Returns only the pids allocated since the attempts started, if possible, to avoid reading all
   * the others.
   */
  async #candidates(requests: readonly Request[]): Promise<number[]> {
    const pids = await listPids();
    const load = await readFile('/proc/loadavg', 'latin1').catch(() => '');
    const last = Number(load.trim().split(' ')[4] ?? Number.NaN);
    const now = this.#clock.now();
    const firsts: number[] = [];
    for (const { attempt } of requests) {
      const isOld = now - attempt.startedMs > pidsUniqueMs;
      if (attempt.mainPid === undefined || isOld || !Number.isInteger(last)) return pids;
      firsts.push(attempt.mainPid);
    }
    const isSince = (pid: number, first: number) =>
      last >= first ? pid > first && pid <= last : pid > first || pid <= last;
    return pids.filter((pid) => firsts.some((first) => isSince(pid, first)));
  }
}
