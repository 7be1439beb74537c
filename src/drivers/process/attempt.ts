/**
 * The exec driver's state for one attempt, and how that state is recovered from the attempt
 * directory.
 */

import type { AttemptGroup } from '../../lib/linux/cgroups.ts';
import { Directory } from '../../lib/linux/directory.ts';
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

/** The properties of an attempt that are fixed at launch or adoption. */
export interface AttemptFacts {
  readonly key: AttemptKey;
  readonly directory: string;
  /** Receives the attempt's events. */
  readonly events: DriverEvents;
  readonly record: LaunchRecord;
  /** The runner's slot in the pool. Undefined for an adopted attempt with a shared uid. */
  readonly slot: number | undefined;
  /** The attempt's uid, if attempts have their own. */
  readonly uid: number | undefined;
  /** The runner that this daemon started. Undefined for an adopted attempt. */
  readonly runner: Runner | undefined;
  /** The runner process of an adopted attempt. */
  readonly adoptedFrom: ProcessIdentity | undefined;
  readonly group: AttemptGroup | undefined;
  readonly stdin: StdinStream | undefined;
  /** Resolves when the command is about to be executed, or when the attempt ends before that. */
  readonly launched: PromiseWithResolvers<void>;
  /** CPU time of the runner's children before this attempt. */
  readonly cpuMsBefore: number;
  /** Wall-clock start time in ms, for display. */
  readonly startedAt: number;
  /** Start time on this daemon's monotonic clock. Use only this to compute the attempt's age. */
  readonly startedMs: number;
}

/** A running attempt and its mutable state. */
export class Attempt {
  readonly facts: AttemptFacts;
  startedAt: number;
  startedMs: number;
  mainPid: number | undefined;
  hasEnded = false;
  /** Set when the driver kills the attempt for exceeding a limit. */
  killReason: string | undefined;
  /** Set when the attempt must be reported as interrupted, regardless of the runner's report. */
  interruptReason: string | undefined;
  /** Serialises lease renewals. */
  leaseRenewal: Promise<void> = Promise.resolve();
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

  /** Records the current time as the start of the command. */
  begin(clock: Clock): void {
    this.startedAt = clock.wallNow();
    this.startedMs = clock.now();
  }

  /**
   * The current wall-clock time, derived from the start time so that clock changes do not affect
   * the duration.
   */
  wallNow(clock: Clock): number {
    return Math.round(this.startedAt + clock.now() - this.startedMs);
  }

  /**
   * The attempt's name, `TASK_ID.ATTEMPT`. Its processes have this name in the variable
   * `attemptVariable`.
   */
  get name(): string {
    return attemptName(this.facts.key);
  }
}

/** Returns the pid of the attempt's supervisor, or undefined if it has exited. */
export function supervisorPid(attempt: Attempt, bootId: string): number | undefined {
  const { runner, adoptedFrom, uid } = attempt.facts;
  if (runner) return runner.isGone ? undefined : runner.pid;
  if (!adoptedFrom || !isAlive(adoptedFrom, bootId)) return undefined;
  // If the driver runs as root, an attempt has no uid only after it has been finalised. The pid in
  // its claim file can then no longer be verified, so it is not used.
  if (uid === undefined && process.getuid?.() === 0) return undefined;
  // Verify the process's uid, because a command that shares its runner's uid could have written any
  // pid to the claim file.
  if (uid !== undefined && processUid(adoptedFrom.pid) !== uid) return undefined;
  return adoptedFrom.pid;
}

export function attemptName({ taskId, attempt }: AttemptKey): string {
  return `${taskId}.${attempt}`;
}

/**
 * The content that the daemon writes to an unclaimed attempt's claim file. It records that the
 * attempt never started, and prevents any runner from starting it.
 */
const revoked = 'revoked\n';
const claimFile = `${runnerDirectory}/claim`;
/**
 * Size limit for reading a start script. It is far more than the kernel accepts for a command and
 * its environment.
 */
const startScriptBytesMax = 64 << 20;
/**
 * How often to re-read an incomplete claim file. A runner writes the whole claim immediately after
 * creating the file, so a short wait is enough.
 */
const claimTries = 50;
const claimRetryMs = 20;

/** The state of an attempt that an earlier daemon launched. */
export interface FoundAttempt {
  readonly record: LaunchRecord;
  readonly claim: RunnerClaim;
  /** When the runner claimed the attempt, as Unix time in ms. */
  readonly claimedAt: number;
  /** True if stdin was delivered completely, or if the attempt has none. */
  readonly hasAllStdin: boolean;
  /**
   * The directory's gid. With per-attempt uids it equals the attempt's uid, and is 0 once the
   * attempt is finalised.
   */
  readonly directoryGid: number;
}

/**
 * Checks whether a runner has claimed the attempt. If none has, this function creates the claim
 * file itself and resolves with undefined. The file can be created only once, so no runner can
 * start the attempt afterwards.
 */
export async function findAttempt(
  directory: string,
  clock: Clock,
): Promise<FoundAttempt | undefined> {
  using attempt = Directory.find(directory);
  if (!attempt) return undefined;
  for (let tries = 0; tries < claimTries; tries++) {
    const found = await readRunnerFile(directory, 'claim');
    if (!found) {
      // There is no readable claim, so revoke the attempt. If a runner has just created the file,
      // the next iteration reads its claim. If the file is still unreadable then, it is not a
      // claim.
      if ((await revoke(attempt)) || tries > 0) return undefined;
      continue;
    }
    if (found.text === revoked) return undefined;
    const claim = parseRunnerClaim(found.text);
    const record = await readLaunchRecord(directory);
    if (claim && record) {
      const hasAllStdin = !record.stdin || attempt.stat(stdinCompleteFile) !== undefined;
      const directoryGid = attempt.stat()?.gid ?? 0;
      return { record, claim, claimedAt: found.changedAt, hasAllStdin, directoryGid };
    }
    // An old incomplete claim will never be completed. Do not wait for it, because a starting
    // daemon may have thousands of attempts to adopt.
    if (clock.wallNow() - found.changedAt > claimTries * claimRetryMs) return undefined;
    await pause(clock, claimRetryMs);
  }
  // The runner died while writing its claim, before it started anything.
  return undefined;
}

export async function readLaunchRecord(directory: string): Promise<LaunchRecord | undefined> {
  using attempt = Directory.find(directory);
  return parseLaunchRecord(
    String((await attempt?.read('start', startScriptBytesMax))?.bytes ?? ''),
  );
}

/**
 * Whether no runner has claimed the attempt in this directory, so that it may be launched. If an
 * earlier launch was revoked, removes the revocation and returns true.
 */
export async function isUnclaimed(directory: string): Promise<boolean> {
  using attempt = Directory.find(directory);
  if (!attempt?.stat(claimFile)) return true;
  const found = await readRunnerFile(directory, 'claim');
  if (found?.text !== revoked) return false;
  await attempt.remove(claimFile);
  return true;
}

/**
 * Creates the claim file so that no runner can start the attempt. Returns false if a runner created
 * it first. A missing directory counts as revoked.
 */
async function revoke(attempt: Directory): Promise<boolean> {
  try {
    await using file = await attempt.createFile(claimFile, 0o600);
    await file.writeFile(revoked);
    return true;
  } catch (error) {
    return error instanceof Error && 'code' in error && error.code === 'ENOENT';
  }
}

/** How an attempt ended, according to the files in its directory. */
export interface FoundEnd {
  /** The runner's exit report. Undefined if the runner was killed before it could write one. */
  readonly report: RunnerReport | undefined;
  /** Unix time in ms. */
  readonly endedAt: number;
}

/** Determines how an attempt ended after its runner has exited. */
export async function findEnd(directory: string, now: number): Promise<FoundEnd> {
  const reported = await findReport(directory);
  if (reported) return reported;
  const expired = await readRunnerFile(directory, 'expired');
  if (!expired) return { report: undefined, endedAt: now };
  // The lease guard killed all processes of the uid, including the runner.
  const killed = {
    status: 137,
    failed: false,
    leaseEnded: true,
    terminated: false,
    childrenCpuMs: undefined,
  };
  return { report: killed, endedAt: expired.changedAt };
}

/** Reads the runner's exit report. Undefined if it has not been written yet. */
export async function findReport(directory: string): Promise<FoundEnd | undefined> {
  const status = await readRunnerFile(directory, 'status');
  const report = status && parseRunnerReport(status.text);
  return report && { report, endedAt: status.changedAt };
}
