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
import type { ExecHost } from './host.ts';
import type { OutputPipes } from './output-pipes.ts';
import { closeDirectory } from './prepare-directory.ts';
import type { RunnerPool } from './runner-pool.ts';
import { removeSecrets } from './secret-files.ts';
import { exitReport, settleAttempt } from './settle-attempt.ts';
import { isCache, type VolumeDirectories } from './volumes.ts';

const run = promisify(execFile);

export type AttemptSignal = Parameters<Driver['signal']>[1];
/** Also what an image names for its end. */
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
 * Kills the command itself: its runner then ends the rest and reports. In a sandbox the command is
 * bwrap, which takes everything inside with it.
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

/** To all but the two outer processes of bwrap, whose end would be the end of everything inside. */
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

/** Below the supervisor stand bwrap, its init inside the sandbox, and then the command and its children. */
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

/** Those through which others came into the sandbox: what is on a terminal there has no ancestor in it. */
function enteredBeside(table: readonly ProcessStat[], init: number): number[] {
  const place = pidNamespace(init);
  const inside = new Set(
    table.filter(({ pid }) => pidNamespace(pid) === place).map((it) => it.pid),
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

/** The kernel delivers to every process of a uid at once; the runner itself has handlers. */
async function signalUid(host: ExecHost, uid: number, signal: AnySignal): Promise<void> {
  const { setpriv, sh } = host.programs;
  if (setpriv === undefined || sh === undefined) return;
  const ids = ['--reuid', String(uid), '--regid', String(uid), '--clear-groups'];
  const command = [sh, '-c', `kill -s ${signal.slice(3)} -- -1`];
  // It fails when there is no process left.
  await run(setpriv, [...ids, '--', ...command]).catch(() => undefined);
}

/** Descendants of its runner, and what has left them but carries its mark. */
async function sharedUidProcesses(attempt: Attempt, supervisor: number): Promise<Set<number>> {
  const table = await readProcessTable();
  const below = descendants(table, supervisor);
  const pids = table.map(({ pid }) => pid).filter((pid) => pid !== process.pid);
  const values = await environmentValues(pids, attemptVariable);
  return new Set([...below, ...pids.filter((pid) => values.get(pid) === attempt.name)]);
}

/**
 * The attempt a process belongs to: by its uid where attempts have uids of their own, else by the mark in
 * its environment. Undefined: to none.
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
  const mark = (await environmentValues([pid], attemptVariable)).get(pid);
  return shared.find(({ name }) => name === mark)?.facts.key;
}

/** What a shell says of a command that was ended by a signal is more than this. */
const ownStatusMax = 128;

export interface AttemptEndingDeps {
  readonly host: ExecHost;
  readonly clock: Clock;
  readonly log: Log;
  readonly pool: RunnerPool;
  readonly outputs: OutputPipes | undefined;
  readonly volumes: VolumeDirectories;
  readonly sweep: SharedUidSweep;
  /** Takes what need not be waited for, but by the driver's stop. */
  inBackground(work: Promise<void>): void;
}

/**
 * Brings an attempt to its end: makes sure that its processes are gone, takes its folder out of reach
 * of its uid, gives its runner back, removes its control group, and tells how it ended. Never rejects.
 */
export async function endAttempt(
  deps: AttemptEndingDeps,
  attempt: Attempt,
  end: FoundEnd,
): Promise<DriverExit> {
  const { clock, log } = deps;
  const { begun, stdin, group } = attempt.facts;
  const problem = (message: string) => (error: unknown) => {
    log.error(message, { attempt: attempt.name, problem: String(error) });
  };
  begun.resolve();
  const endedAt = Math.min(end.endedAt, attempt.wallNow(clock));
  try {
    const unreadBytes = stdin?.unreadBytes() ?? 0;
    await stdin?.close();
    await clear(deps, attempt, end);
    const { pipes } = attempt.facts.record;
    // Only now has everybody who could print something gone.
    if (pipes !== undefined) await deps.outputs?.finish(pipes);
    const metered = readMeter(deps, attempt);
    return await settleAttempt(attempt, end.report, endedAt, metered, unreadBytes);
  } catch (error) {
    problem('an attempt could not be cleared up')(error);
    return unsettled(attempt, { ...end, endedAt });
  } finally {
    const { slot, runner } = attempt.facts;
    deps.host.cpuPins.release(attempt.name);
    await deps.volumes
      .close(Object.values(attempt.facts.record.volumes ?? {}), attempt.name)
      .catch(problem('volumes could not be closed'));
    if (Object.values(attempt.facts.record.volumes ?? {}).some(isCache)) {
      const notTidied = problem('caches could not be tidied up');
      deps.inBackground(deps.volumes.tidyCaches(clock.wallNow()).catch(notTidied));
    }
    await removeSecrets(attempt.facts.record.secretsFolder).catch(
      problem('secrets could not be removed'),
    );
    const givenBack = slot === undefined ? undefined : deps.pool.giveBack(slot, runner);
    if (group) {
      const notRemoved = problem('a control group could not be removed');
      deps.inBackground(group.remove().catch(notRemoved));
    }
    await givenBack;
  }
}

async function clear(deps: AttemptEndingDeps, attempt: Attempt, { report }: FoundEnd) {
  const { uid, slot, directory, record, group } = attempt.facts;
  // Without a report of its runner, or with one that its guard left.
  const isOrphaned = report?.childrenCpuMs === undefined;
  if (uid !== undefined && slot !== undefined) {
    try {
      if (isOrphaned || (await mayBeFeigned(attempt))) await deps.pool.clean(slot);
    } finally {
      await closeDirectory(directory);
    }
    return;
  }
  // An earlier daemon has cleared up; or it was a sandbox, which has taken everything with it. One that was
  // ended may have been about to begin: what it had started then waits for it for ever.
  const isWhole = record.isolationLevel >= 2 && (report?.status ?? 0) <= ownStatusMax;
  const isClear = deps.host.uidBase !== undefined || isWhole;
  if (isClear && !isOrphaned) return;
  await group?.kill();
  await deps.sweep.sweep(attempt);
}

/**
 * Outside a sandbox a command has the uid of its runner: it can report its end in the runner's name, and go
 * on. A runner that is really done has no children; one of an earlier daemon is not asked.
 */
async function mayBeFeigned({ facts: { record, runner } }: Attempt): Promise<boolean> {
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

/** What the attempt alone has used, where its uid is metered. */
function readMeter({ host }: AttemptEndingDeps, attempt: Attempt): UidMeter | undefined {
  const { uid, record, runner } = attempt.facts;
  const before = record.meteredBefore;
  const total =
    uid === undefined || before === undefined ? undefined : host.cgroups?.meterOfUid(uid);
  if (runner) runner.metered = total;
  if (total === undefined || before === undefined) return undefined;
  return { cpuMs: total.cpuMs - before.cpuMs, oomKills: total.oomKills - before.oomKills };
}

/** As much as is known when the folder cannot be looked at. */
function unsettled(attempt: Attempt, { report, endedAt }: FoundEnd): DriverExit {
  return exitReport({
    record: attempt.facts.record,
    report,
    ...(report ? {} : { interruptedBecause: 'its end could not be found out' }),
    isUnwritten: false,
    oomKills: 0,
    forksRefused: 0,
    startedAt: attempt.startedAt,
    endedAt: Math.max(endedAt, attempt.startedAt),
    usage: {},
  });
}

/** What is started while the rest is being stopped is found in the next round. */
const roundsMax = 20;
/** How often, and how many times, it is looked whether there is anything to stop. */
const beginLookMs = 50;
const looksMax = 200;

/**
 * Stops every process of the attempt. SIGSTOP and not a control group's freezer, because it works on every
 * machine, and because SIGKILL still ends what is stopped.
 */
export async function pauseAttempt(host: ExecHost, clock: Clock, attempt: Attempt): Promise<void> {
  for (let round = 0, looks = 0; round < roundsMax && looks < looksMax && !attempt.hasEnded; ) {
    const all = await commandProcesses(host, attempt);
    const running = all.filter(({ isStopped }) => !isStopped);
    for (const { pid } of running) sendSignal(pid, 'SIGSTOP');
    if (running.length > 0) round += 1;
    else if (all.length > 0) return;
    else {
      // Its command is about to begin, or has just ended.
      looks += 1;
      await pause(clock, beginLookMs);
    }
  }
}

/** The opposite. Nothing new can have been started meanwhile. */
export async function resumeAttempt(host: ExecHost, attempt: Attempt): Promise<void> {
  for (const { pid } of await commandProcesses(host, attempt)) sendSignal(pid, 'SIGCONT');
}

/** The processes of its command: not its supervisor, nor the guard that ends it with its lease. */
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
  // The guard is a copy of the supervisor, and has only `sleep` below it.
  const children = table.filter(({ parentPid }) => parentPid === supervisor);
  const own = await commandLine(supervisor);
  for (const { pid } of children) {
    if ((await commandLine(pid)) !== own) continue;
    for (const guard of [pid, ...descendants(table, pid)]) all.delete(guard);
  }
  return table.filter(({ pid }) => pid !== supervisor && all.has(pid));
}

async function commandLine(pid: number): Promise<string> {
  return readFile(`/proc/${pid}/cmdline`, 'latin1').catch(() => '');
}

/** How often it is looked whether they are done. */
const savingLookMs = 50;

/** The signals that ask for an end. */
export type EndSignal = 'SIGTERM' | 'SIGINT' | 'SIGHUP';

/**
 * An attempt ends with its command, and a shell ends at once when it is asked to: who saves work below it
 * would be cut off. So programs that have a handler are told first, while the shells above them are stopped,
 * lest they begin the next command. A command with a handler of its own is left in charge.
 *
 * Resolves when all others may be told, with those that are stopped and have to go on for that; with
 * undefined when it has ended meanwhile.
 */
export async function letSave(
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
  const told = savers.flatMap(({ pid }) => [pid, ...descendants(table, pid)]);
  for (const pid of new Set(told)) sendSignal(pid, signal);
  while (!attempt.hasEnded && savers.some(isThere)) await pause(clock, savingLookMs);
  return attempt.hasEnded ? undefined : [...waiting, ...stopped].filter(isThere);
}

function isThere({ pid, startTicks }: ProcessStat): boolean {
  const now = readProcessStat(pid);
  return now?.startTicks === startTicks && !now.isZombie;
}

/** Does it do something of its own with the signal? */
function hasHandler(pid: number, signal: EndSignal): boolean {
  try {
    const status = readFileSync(`/proc/${pid}/status`, 'latin1');
    const caught = BigInt(`0x${/^SigCgt:\s*([\da-f]+)$/m.exec(status)?.[1] ?? '0'}`);
    const has = (number: number) => (caught & (1n << BigInt(number - 1))) !== 0n;
    // Shells always have one for SIGINT, and with a trap for EXIT bash has one for every signal: they end at
    // once with it. Only who has one for SIGTERM alone was told what to do.
    const isShell = /^Name:\s*(ba|da|a|k|z)?sh$/m.test(status);
    if (isShell) return has(constants.signals.SIGTERM) && !has(constants.signals.SIGILL);
    return has(constants.signals[signal]);
  } catch {
    return false;
  }
}

/** Rounds of killing what an attempt left behind, each of which finds what the last one missed. */
const sweepRoundsMax = 50;
const pauseMs = 2;
/** Within this time after the start the pids of a machine have not gone once round. */
const pidsUniqueMs = 3000;

interface Request {
  readonly attempt: Attempt;
  readonly done: () => void;
  readonly fail: (error: unknown) => void;
  rounds: number;
}

/**
 * Kills what ended attempts left behind on a uid that they share with others, found by environment
 * and session. Attempts that end at the same time share the look at the machine's processes.
 */
export class SharedUidSweep {
  readonly #clock: Clock;
  #requests: Request[] = [];
  #isSweeping = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves when nothing of the attempt is left. */
  async sweep(attempt: Attempt): Promise<void> {
    const { promise, resolve: done, reject: fail } = Promise.withResolvers<void>();
    this.#requests.push({ attempt, done, fail, rounds: 0 });
    if (!this.#isSweeping) void this.#sweepAll();
    await promise;
  }

  /** Never rejects: each request hears of what went wrong. */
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

  /** The pids given out since the attempts' first processes, which spares reading all the others. */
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
