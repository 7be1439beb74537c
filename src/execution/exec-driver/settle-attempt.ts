/** Builds an attempt's exit report from its runner's report, its files and its cgroup. */

import { constants } from 'node:os';
import { isSandboxed } from '../../domain/runtimes/isolation.ts';
import type { Usage } from '../../domain/tasks/outcome.ts';
import { notStarted } from '../../domain/tasks/reasons.ts';
import type { GroupUsage, UidMeter } from '../../lib/linux/cgroups.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { definedFields } from '../../lib/pick.ts';
import { formatSize } from '../../lib/size.ts';
import type { DriverExit } from '../ports.ts';
import type { Runtime } from '../runtimes/runtime.ts';
import type { Attempt, FoundEnd } from './attempt.ts';
import type { LaunchRecord } from './launch/launch-record.ts';
import { scriptError } from './launch/start-errors.ts';
import { unwrittenFile } from './output/output-protocol.ts';
import type { RunnerReport } from './runner/journal.ts';
import type { StdinUsage } from './stdin-stream.ts';

/**
 * Errors that are the node's fault. Excludes memory and process exhaustion, which the task's own
 * limits can cause.
 */
const nodeFaultPattern =
  /No space left|quota exceeded|Read-only file system|Input\/output error|open files in system/i;

/**
 * Determines how an attempt ended. Its processes must have exited and its uid must no longer have
 * access to the directory. The directory's contents are untrusted, because a malicious command may
 * have written them.
 */
export async function settleAttempt(
  runtime: Runtime,
  attempt: Attempt,
  { report, notes = '', endedAt }: FoundEnd,
  metered: UidMeter | undefined,
  stdinUsage: StdinUsage,
): Promise<DriverExit> {
  const { directory, record, group: limited } = attempt.facts;
  using files = Directory.open(directory);
  const group = limited?.usage();
  const guest = await runtime.settle?.(files, record);
  // For a sandbox, take the CPU time from the uid's cgroup counters. The shell's `times`, which the
  // lower isolation levels use, misses a sandbox's processes because bwrap does not wait for its
  // init.
  const cpuMs = isSandboxed(record.isolationLevel) ? metered?.cpuMs : undefined;
  const isOutputLost = files.stat(unwrittenFile) !== undefined;
  const hostOomKills = Math.max(group?.oomKills ?? 0, metered?.oomKills ?? 0);
  const oomKills = hostOomKills + (guest?.oomKills ?? 0);
  const exited = report && { files, record, status: report.status, notes, isOutputLost };
  const [isExceeded, problem] = await Promise.all([
    truncateOutputs(files, record.isService ? Number.POSITIVE_INFINITY : record.outputBytes),
    exited && (report.failed ? scriptError(exited) : runtime.startProblem(exited)),
  ]);
  // The command never ran, so its stderr should be empty. The error is reported in the reason
  // instead.
  if (problem !== undefined) await files.truncate('stderr', record.stderrOffsetBytes ?? 0);
  const killReason =
    attempt.killReason ??
    (isExceeded ? outputReason(record.outputBytes) : undefined) ??
    (hostOomKills === 0 ? guest?.failure : undefined);
  // A start error that a guest reports is untrusted, so it never counts as a fault of the node.
  const startError = problem ?? guest?.startError;
  const interruptReason =
    attempt.interruptReason ??
    (problem === undefined ? undefined : startInterruption(attempt, problem));
  return exitReport({
    record,
    report: startError === undefined ? report : report && { ...report, failed: true },
    ...definedFields({ killReason, interruptReason, startError }),
    isOutputLost,
    oomKills,
    forksRefused: guest?.forksRefused ?? group?.forksRefused ?? 0,
    startedAt: attempt.startedAt,
    endedAt: Math.max(endedAt, attempt.startedAt),
    usage: {
      ...finalUsage(attempt, group?.cpuMs ?? cpuMs ?? countedCpuMs(attempt, report), group),
      ...(oomKills === 0 ? {} : { oom_kills: oomKills }),
      // Omit the stdin usage of a microVM, because QEMU reads the input even if the guest's command
      // does not.
      ...(guest === undefined && stdinUsage),
    },
  });
}

/**
 * Explains a start failure that is not the command's fault, or returns undefined. For example, the
 * daemon may have stopped during the launch and removed the cgroup, which was still empty.
 */
function startInterruption(
  { facts: { adoptedFrom } }: Attempt,
  problem: string,
): string | undefined {
  if (adoptedFrom) return 'the daemon stopped while the attempt was starting';
  // An empty message means that the disk was too full to write it.
  if (problem !== '' && !nodeFaultPattern.test(problem)) return undefined;
  return `the node could not start the attempt: ${problem || 'writing its files failed'}`;
}

export function outputReason(outputBytes: number): string {
  return `output limit of ${outputBytes} bytes exceeded`;
}

/**
 * Returns the attempt's CPU time from the runner's `times`, at 10 ms resolution. For a sandbox,
 * whose processes `times` misses, returns the sampled value instead.
 */
function countedCpuMs(attempt: Attempt, report: RunnerReport | undefined): number | undefined {
  const isCounted = !isSandboxed(attempt.facts.record.isolationLevel);
  return (isCounted ? report?.childrenCpuMs : undefined) ?? attempt.sampledCpuMs;
}

export function finalUsage(
  attempt: Attempt,
  cpuMs: number | undefined,
  group: GroupUsage | undefined,
): DriverExit['usage'] {
  const peakBytes = group?.memoryPeakBytes ?? attempt.sampledMemoryPeakBytes;
  return {
    ...(cpuMs === undefined ? {} : { cpu_ms: Math.max(0, Math.round(cpuMs)) }),
    ...(peakBytes === undefined ? {} : { memory_peak_bytes: peakBytes }),
    ...(attempt.sampledAnonPeakBytes ? { anon_peak_bytes: attempt.sampledAnonPeakBytes } : {}),
  };
}

/**
 * Truncates stdout and stderr to the limit and ensures that they are readable regular files,
 * because a command with the daemon's uid could have replaced them with links. Resolves with
 * whether either exceeded the limit.
 */
async function truncateOutputs(files: Directory, outputBytes: number): Promise<boolean> {
  const exceeded = await Promise.all(
    ['stdout', 'stderr'].map(async (stream) => {
      const found = files.stat(stream);
      if (!found?.isFile()) {
        await files.removeTree(stream);
        await files.writeFile(stream, '', 0o600);
        return false;
      }
      // The command may have removed the permissions of its own output.
      if ((found.mode & 0o600) !== 0o600) await files.chmod(stream, 0o600);
      if (found.size <= outputBytes) return false;
      await files.truncate(stream, outputBytes);
      return true;
    }),
  );
  return exceeded.includes(true);
}

/** Everything that is known about an attempt after it has ended. */
export interface AttemptFindings {
  readonly record: Pick<
    LaunchRecord,
    | 'isolationLevel'
    | 'memoryBytes'
    | 'pids'
    | 'fileSizeBytes'
    | 'sharedSandbox'
    | 'isConfined'
    | 'meteredBefore'
  >;
  /** The runner's exit report. Undefined if the runner died before it could write one. */
  readonly report: RunnerReport | undefined;
  /** Why the driver killed the attempt, e.g. `output limit of 5 bytes exceeded`. */
  readonly killReason?: string;
  /** Why the real exit status is unknown, e.g. `its runner was killed`. */
  readonly interruptReason?: string;
  /** Some output could not be written because the disk was full. */
  readonly isOutputLost: boolean;
  readonly oomKills: number;
  readonly forksRefused: number;
  /** The shell's or bwrap's error message, if the command could not be executed. */
  readonly startError?: string;
  readonly startedAt: number;
  readonly endedAt: number;
  readonly usage: Usage;
}

const signalNames = new Map(
  Object.entries(constants.signals).map(([name, number]) => [number, name]),
);

/**
 * Builds the `DriverExit`. A shell reports 128 + n both for a command killed by signal n and for
 * one that exits with that status. It is interpreted as a signal, which is nearly always correct.
 */
export function exitReport(end: AttemptFindings): DriverExit {
  const { report, startedAt, endedAt, usage } = end;
  const { isolationLevel, sharedSandbox, isConfined, meteredBefore } = end.record;
  const shared = {
    ...(sharedSandbox && { isSandboxShared: true }),
    ...(isConfined && { isConfined }),
    ...(meteredBefore?.countsOomKills && { countsOomKills: true }),
  };
  const base = { startedAt, endedAt, usage, isolationLevel, ...shared };
  const retryReason = leaseReason(end) ?? end.interruptReason;
  if (retryReason !== undefined) {
    return { ...base, exitCode: null, reason: retryReason, interrupted: true };
  }
  const status = report?.status ?? null;
  const signal = status === null ? undefined : signalOf(status);
  const reason = reasonOf(end, signal);
  // An attempt that exceeded a limit has failed, even if it exited before it could be killed.
  const neverRan = report?.failed === true;
  const hidden = signal !== undefined || end.killReason !== undefined;
  const exitCode = neverRan ? notExecutedStatus(end) : status;
  return {
    ...base,
    exitCode: hidden ? null : exitCode,
    ...(signal === undefined || neverRan ? {} : { signal }),
    ...(reason === undefined ? {} : { reason }),
    ...(neverRan && end.killReason === undefined ? { neverRan } : {}),
    interrupted: false,
  };
}

/**
 * An expired lease counts as an interruption, whatever the exit status, because it is not the
 * command's fault.
 */
function leaseReason({ report, killReason }: AttemptFindings): string | undefined {
  return report?.leaseEnded && killReason === undefined
    ? 'the lease of the attempt expired'
    : undefined;
}

/**
 * The shell's status for a command that is missing (127) or not executable (126). Null if the start
 * failed for another reason.
 */
function notExecutedStatus({ report, startError: errorText = '' }: AttemptFindings): number | null {
  if (report?.status === 126 || report?.status === 127) return report.status;
  if (/exec: "[^"]*": /.test(errorText)) return /not found|no such/.test(errorText) ? 127 : 126;
  const [, problem] = /^bwrap: execvp .*: (.*)$/.exec(errorText) ?? [];
  if (problem === undefined) return null;
  return problem === 'No such file or directory' ? 127 : 126;
}

function signalOf(status: number): string | undefined {
  return status > 128 ? signalNames.get(status - 128) : undefined;
}

function oomSummary({ report, oomKills }: AttemptFindings): string {
  if (report?.status !== 0) return 'OOM killed';
  return `OOM killed ${oomKills === 1 ? 'one of its processes' : `${oomKills} of its processes`}`;
}

function oomCause({ memoryBytes }: AttemptFindings['record']): string {
  if (memoryBytes === undefined) return 'the machine had no memory left';
  return `the attempt used more than its ${formatSize(memoryBytes)} of memory`;
}

/** Rewords common bwrap and engine errors for the user who submitted the task. */
function explainStartError(errorText: string): string {
  const directory =
    /^bwrap: Can't chdir to (?<path>.*): (?<why>.*)$/.exec(errorText) ??
    /chdir to cwd \("(?<path>[^"]*)"\).*?: (?<why>[^:]+)/.exec(errorText);
  if (directory?.groups) {
    const { path = '', why = '' } = directory.groups;
    return `working directory ${path} ${directoryErrors[why.toLowerCase()] ?? `is unusable: ${why}`}`;
  }
  const program =
    /^bwrap: execvp (?<name>.*): (?<why>Permission denied)$/.exec(errorText) ??
    /exec: "(?<name>[^"]*)": (?<why>executable file not found|stat .*no such file|permission denied|is a directory)/.exec(
      errorText,
    );
  if (!program?.groups) return errorText;
  const { name = '', why = '' } = program.groups;
  return / found|no such/.test(why)
    ? `the image has no program ${name}`
    : `${name} is not executable: it is a directory or lacks execute permission (chmod +x)`;
}

const directoryErrors: Readonly<Record<string, string>> = {
  'no such file or directory':
    'does not exist: use a directory in the image or on the node, or one that --input copies to /work',
  'not a directory': 'is not a directory',
  'permission denied': 'is not accessible to the user that the task runs as',
};

function reasonOf(end: AttemptFindings, signal: string | undefined): string | undefined {
  const { record, report } = end;
  if (end.killReason !== undefined) return end.killReason;
  if (report?.failed) return notStarted + explainStartError(end.startError || 'unknown reason');
  // Report an OOM kill even if the command exited with 0, because the killed process may have been
  // doing its work.
  if (end.oomKills > 0) return `${oomSummary(end)}: ${oomCause(record)}`;
  if (end.isOutputLost) return 'some output could not be written: the disk of the node is full';
  if (report?.status === 0) return undefined;
  if (end.forksRefused > 0 && record.pids !== undefined) {
    return `process limit of ${record.pids} reached`;
  }
  if (signal === 'SIGXFSZ' && record.fileSizeBytes !== undefined) {
    return `file size limit of ${record.fileSizeBytes} bytes exceeded`;
  }
  return undefined;
}
