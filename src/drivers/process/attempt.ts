import { existsSync } from 'node:fs';
import { readFile, stat, unlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { AttemptGroup } from '../../lib/linux/cgroups.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { pause } from '../../lib/system/clock.ts';
import { isAlive, type ProcessIdentity, processUid } from '../../lib/system/process-table.ts';
import type { AttemptKey, DriverEvents } from '../ports.ts';
import { type LaunchRecord, parseLaunchRecord } from './launch-script.ts';
import {
  parseRunnerClaim,
  parseRunnerReport,
  type Runner,
  type RunnerClaim,
  type RunnerReport,
  readRunnerFile,
  runnerDirectory,
} from './runner.ts';
import { type StdinStream, stdinCompleteFile } from './stdin-stream.ts';

/** What is known of an attempt from its launch or adoption on. */
export interface AttemptFacts {
  readonly key: AttemptKey;
  readonly directory: string;
  /** Who hears of it. */
  readonly events: DriverEvents;
  readonly record: LaunchRecord;
  /** Its runner's place; undefined when adopted and uids are shared. */
  readonly slot: number | undefined;
  /** With own uids, the attempt's. */
  readonly uid: number | undefined;
  /** Our runner; undefined when adopted. */
  readonly runner: Runner | undefined;
  /** The runner's process, when it is not ours. */
  readonly adoptedFrom: ProcessIdentity | undefined;
  readonly group: AttemptGroup | undefined;
  readonly stdin: StdinStream | undefined;
  /** Resolves when its command is about to be executed, or when it ended before. */
  readonly begun: PromiseWithResolvers<void>;
  /** CPU time of the runner's children before it. */
  readonly cpuMsBefore: number;
  /** Wall-clock ms, for people. */
  readonly startedAt: number;
  /** The same on the monotonic clock of this daemon: how old it is, this alone tells. */
  readonly startedMs: number;
}

/** An attempt that has not ended, with what happened to it since. */
export class Attempt {
  readonly facts: AttemptFacts;
  startedAt: number;
  startedMs: number;
  mainPid: number | undefined;
  hasEnded = false;
  /** Set when the driver ends it: a limit was broken. */
  endedBecause: string | undefined;
  /** Set when its end will not be known, whatever its runner says. */
  interruptedBecause: string | undefined;
  /** One renewal of its lease after the other. */
  renewing: Promise<void> = Promise.resolve();
  /** Highest memory and latest CPU time seen in samples; undefined before the first. */
  sampledMemoryPeakBytes: number | undefined;
  /** Memory at the latest sample. */
  sampledMemoryBytes: number | undefined;
  sampledCpuMs: number | undefined;

  constructor(facts: AttemptFacts) {
    this.facts = facts;
    this.startedAt = facts.startedAt;
    this.startedMs = facts.startedMs;
  }

  /** The command is about to be executed: now. */
  begin(clock: Clock): void {
    this.startedAt = clock.wallNow();
    this.startedMs = clock.now();
  }

  /** Wall-clock ms by the clock as it was at its start, so that no change of the clock makes it older. */
  wallNow(clock: Clock): number {
    return Math.round(this.startedAt + clock.now() - this.startedMs);
  }

  /** Also the value of `attemptVariable` in its processes. */
  get name(): string {
    return attemptName(this.facts.key);
  }
}

/** The process that supervises the attempt; undefined when it is gone. */
export function supervisorPid(attempt: Attempt, bootId: string): number | undefined {
  const { runner, adoptedFrom, uid } = attempt.facts;
  if (runner) return runner.isGone ? undefined : runner.pid;
  if (!adoptedFrom || !isAlive(adoptedFrom, bootId)) return undefined;
  // The command may share the uid of the runner that named its pid, and could have named any.
  if (uid !== undefined && processUid(adoptedFrom.pid) !== uid) return undefined;
  return adoptedFrom.pid;
}

export function attemptName({ taskId, attempt }: AttemptKey): string {
  return `${taskId}.${attempt}`;
}

/** In place of a runner's claim: nothing was started, and no runner may start it any more. */
const revoked = 'revoked\n';
/** A runner writes its claim in one go right after it made the file. */
const claimTries = 50;
const claimRetryMs = 20;

/** What an earlier daemon left of an attempt. */
export interface FoundAttempt {
  readonly record: LaunchRecord;
  readonly claim: RunnerClaim;
  /** Wall-clock ms. */
  readonly claimedAt: number;
  /** Was its stdin handed over completely, or is there none? */
  readonly hasAllStdin: boolean;
  /** Group of its folder: with own uids, the attempt's uid; 0 once it was settled. */
  readonly directoryGid: number;
}

/**
 * Finds out whether a runner has taken up the attempt. If none has, none ever will: the claim is a
 * file that can be created only once, and then this function has created it. Resolves to undefined.
 */
export async function findAttempt(
  directory: string,
  clock: Clock,
): Promise<FoundAttempt | undefined> {
  const claimFile = join(directory, runnerDirectory, 'claim');
  for (let tries = 0; tries < claimTries; tries++) {
    const found = await readRunnerFile(directory, 'claim');
    if (!found) {
      // A runner that was faster is seen with the next look. What is not, is no claim of a runner.
      if ((await revoke(claimFile)) || tries > 0) return undefined;
      continue;
    }
    if (found.text === revoked) return undefined;
    const claim = parseRunnerClaim(found.text);
    const record = await readLaunchRecord(directory);
    if (claim && record) {
      const hasAllStdin = !record.stdin || existsSync(join(directory, stdinCompleteFile));
      const { gid: directoryGid } = await stat(directory);
      return { record, claim, claimedAt: found.changedAt, hasAllStdin, directoryGid };
    }
    // Written long ago, it will not be completed: a start must not wait for each of a thousand of them.
    if (clock.wallNow() - found.changedAt > claimTries * claimRetryMs) return undefined;
    await pause(clock, claimRetryMs);
  }
  // Claimed but never completed: the runner died in that very moment, before it started anything.
  return undefined;
}

export async function readLaunchRecord(directory: string): Promise<LaunchRecord | undefined> {
  return parseLaunchRecord(await readFile(join(directory, 'start'), 'utf8').catch(() => ''));
}

/** May the attempt in this folder be launched? True also when an earlier launch was revoked. */
export async function isUnclaimed(directory: string): Promise<boolean> {
  const claimFile = join(directory, runnerDirectory, 'claim');
  // No disk is asked: the folder was made a moment ago.
  if (!existsSync(claimFile)) return true;
  const found = await readRunnerFile(directory, 'claim');
  if (found?.text !== revoked) return false;
  await unlink(claimFile);
  return true;
}

/** False when a runner was faster. A folder that is gone counts as revoked. */
async function revoke(claimFile: string): Promise<boolean> {
  try {
    await writeFile(claimFile, revoked, { flag: 'wx', mode: 0o600 });
    return true;
  } catch (error) {
    return error instanceof Error && 'code' in error && error.code === 'ENOENT';
  }
}

/** How an attempt ended, as far as its folder tells. */
export interface FoundEnd {
  /** Undefined when its runner was killed before it could write one. */
  readonly report: RunnerReport | undefined;
  /** Wall-clock ms. */
  readonly endedAt: number;
}

/** The end of an attempt whose runner is gone. */
export async function findEnd(directory: string, now: number): Promise<FoundEnd> {
  const reported = await findReport(directory);
  if (reported) return reported;
  const expired = await readRunnerFile(directory, 'expired');
  if (!expired) return { report: undefined, endedAt: now };
  // The guard has killed everything on the uid, the runner included.
  const killed = {
    status: 137,
    failed: false,
    leaseEnded: true,
    terminated: false,
    childrenCpuMs: undefined,
  };
  return { report: killed, endedAt: expired.changedAt };
}

/** What the runner reported; undefined before. */
export async function findReport(directory: string): Promise<FoundEnd | undefined> {
  const status = await readRunnerFile(directory, 'status');
  const report = status && parseRunnerReport(status.text);
  return report && { report, endedAt: status.changedAt };
}
