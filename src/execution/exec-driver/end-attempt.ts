/** Cleans up after an attempt has exited, and builds its exit report. */

import { readFileSync } from 'node:fs';
import { isSandboxed } from '../../domain/runtimes/isolation.ts';
import { setFrozen } from '../../lib/linux/cgroup-freezer.ts';
import type { UidMeter } from '../../lib/linux/cgroups.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { MountStage } from '../mounts/mount-stage.ts';
import { takeOpenedPaths, unmountWork } from '../mounts/work-overlay.ts';
import { openRank } from '../network/rank-firewall.ts';
import type { DriverExit } from '../ports.ts';
import type { Runtime } from '../runtimes/runtime.ts';
import { isCache, type VolumeDirectories } from '../volumes/volumes.ts';
import type { Attempt, FoundEnd } from './attempt.ts';
import type { ExecHost } from './host/host-types.ts';
import { closeDirectory } from './launch/prepare-directory.ts';
import { removeSecrets } from './launch/secret-files.ts';
import type { OutputPipes } from './output/output-pipes.ts';
import type { RunnerPool } from './runner/runner-pool.ts';
import { exitReport, settleAttempt } from './settle-attempt.ts';
import {
  finishMoves,
  overlayStageOf,
  reclaimDirectories,
  releaseSandbox,
  sandboxDirectoryOf,
} from './shared-sandbox.ts';
import type { SharedUidSweep } from './shared-uid-sweep.ts';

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
  runtime: Runtime,
  attempt: Attempt,
  end: FoundEnd,
): Promise<DriverExit> {
  const { clock, log } = deps;
  const { launched, stdin, group } = attempt.facts;
  const logFailure = (message: string) => (error: unknown) => {
    log.error(message, { attempt: attempt.name, problem: String(error) });
  };
  stdin?.stream.destroy();
  launched.resolve();
  const endedAt = Math.min(end.endedAt, attempt.wallNow(clock));
  let canKeepSandbox = false;
  try {
    const stdinUsage = stdin?.usage() ?? {};
    await emptyGroup(attempt, end).catch(logFailure('failed to kill the cgroup of an attempt'));
    // Close stdin last, because a surviving process would take that for the end of its input.
    await clear(deps, attempt, end).finally(() => (end.report ? stdin?.close() : stdin?.abandon()));
    if (!end.hasSuccessor) await detachSandbox(deps, attempt);
    const openedPaths = takeOpenedPaths(attempt.facts.directory);
    await unmountWork(attempt.facts.directory);
    const { pipes } = attempt.facts.record;
    // The output can be finalised only now that all writers have exited.
    // If the runner has gone on to another attempt, an earlier daemon has already done that.
    const hasKeptPipes =
      pipes !== undefined &&
      !end.hasSuccessor &&
      (await deps.outputs?.finish(pipes, attempt.facts.directory)) === true;
    canKeepSandbox = hasKeptPipes && !attempt.wasSignalled;
    const metered = readMeter(deps, attempt);
    const exit = await settleAttempt(runtime, attempt, { ...end, endedAt }, metered, stdinUsage);
    return openedPaths ? { ...exit, openedPaths } : exit;
  } catch (error) {
    logFailure('attempt cleanup failed')(error);
    return fallbackExit(attempt, { ...end, endedAt });
  } finally {
    const { slot, runner } = attempt.facts;
    if (attempt.facts.record.sharedSandbox) {
      const notMoved = logFailure('failed to take the files out of a shared sandbox');
      await leaveItem(deps, attempt, canKeepSandbox).catch(notMoved);
    }
    deps.host.cpuPins.release(attempt.name);
    await deps.volumes
      .close(Object.values(attempt.facts.record.volumes ?? {}), attempt.facts.directory)
      .catch(logFailure('failed to release volumes'));
    if (Object.values(attempt.facts.record.volumes ?? {}).some(isCache)) {
      const notTidied = logFailure('cache eviction failed');
      deps.inBackground(deps.volumes.evictCaches(clock.wallNow()).catch(notTidied));
    }
    await removeSecrets(attempt.facts.record.secretsDirectory).catch(
      logFailure('failed to remove secrets'),
    );
    const { uid, record } = attempt.facts;
    if (record.hasRankFirewall && uid !== undefined)
      await openRank(deps.host.programs.nft, uid).catch(
        logFailure('failed to remove firewall rules'),
      );
    const released = slot === undefined ? undefined : deps.pool.releaseSlot(slot, runner);
    // The runner removes the cgroup of a sandbox that has outlived the attempt.
    if (group && !(runner && end.report?.isSandboxIdle)) {
      const notRemoved = logFailure('failed to remove cgroup');
      deps.inBackground(group.remove().catch(notRemoved));
    }
    await released;
  }
}

/** Takes an item's overlay out of its shared sandbox. The sandbox of an adopted item ends with it. */
async function detachSandbox({ host }: AttemptEndingDeps, { facts: { record, runner } }: Attempt) {
  if (!record.sharedSandbox) return;
  const directory = sandboxDirectoryOf(host, record.runner);
  if (!runner?.sandbox) await releaseSandbox(directory, record.sharedSandbox.secretsDirectory);
  else if (record.sharedSandbox.hasTrees) MountStage.withdraw(overlayStageOf(directory));
}

/** Separates an item's files from its shared sandbox, or else ends the sandbox. */
async function leaveItem({ host }: AttemptEndingDeps, attempt: Attempt, canKeepSandbox: boolean) {
  const { runner, directory, record } = attempt.facts;
  const { hasTrees } = record.sharedSandbox ?? {};
  if (runner?.sandbox && canKeepSandbox) {
    if (await reclaimDirectories(host, runner, directory, hasTrees).catch(() => false)) return;
  }
  await runner?.leaveSandbox();
  await finishMoves(directory);
}

/**
 * Waits for the processes of a killed attempt, which can outlast the one that the runner has waited for.
 * Also thaws the group, because a shared sandbox must run to exit.
 */
async function emptyGroup(attempt: Attempt, { report }: FoundEnd): Promise<void> {
  const { group, record } = attempt.facts;
  const { frozenGroup } = attempt;
  attempt.frozenGroup = undefined;
  // The launcher of a privileged container kills it, and runc then removes the container's cgroup.
  if (record.container?.launcher) return;
  if (!report || (report.status > exitStatusMax && !report.isSandboxIdle)) await group?.kill();
  if (frozenGroup) setFrozen(frozenGroup, false);
}

async function clear(deps: AttemptEndingDeps, attempt: Attempt, { report }: FoundEnd) {
  const { uid, slot, directory, record, group } = attempt.facts;
  // The runner died if there is no report, or if the report came from the lease guard and so has no
  // CPU time.
  const isOrphaned = report?.childrenCpuMs === undefined;
  if (uid !== undefined && slot !== undefined) {
    try {
      if (isOrphaned || (await mayBeForged(attempt))) await deps.pool.clean(slot);
    } finally {
      await closeDirectory(directory);
    }
    return;
  }
  // Skip the search for leftover processes if an earlier daemon already cleaned up, or if a sandbox
  // exited normally, which kills all its processes. A sandbox that was killed during setup does
  // need the search, because it can leave a child that waits forever.
  const isCleanSandboxExit =
    report?.isSandboxIdle ??
    (isSandboxed(record.isolationLevel) && (report?.status ?? 0) <= exitStatusMax);
  const isClear = deps.host.uids !== undefined || isCleanSandboxExit;
  if (isClear && !isOrphaned) return;
  await group?.kill();
  await deps.sweep.sweep(attempt);
}

/**
 * Whether the exit report may be forged. An unsandboxed command shares its runner's uid, so it can
 * write a report in the runner's name and keep running. A report is suspect if the runner still has
 * children, or if the attempt was adopted from an earlier daemon.
 */
async function mayBeForged({ facts: { record, runner } }: Attempt): Promise<boolean> {
  if (isSandboxed(record.isolationLevel)) return false;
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

/**
 * Returns the attempt's CPU time and OOM kills, as the change in its uid's cgroup counters since
 * launch. Undefined if there are no such counters.
 */
export function readMeter(
  { host }: Pick<AttemptEndingDeps, 'host'>,
  attempt: Attempt,
): UidMeter | undefined {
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
    ...(report ? {} : { interruptReason: 'the exit status could not be determined' }),
    isOutputLost: false,
    oomKills: 0,
    forksRefused: 0,
    startedAt: attempt.startedAt,
    endedAt: Math.max(endedAt, attempt.startedAt),
    usage: {},
  });
}
