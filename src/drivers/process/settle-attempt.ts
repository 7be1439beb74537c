import { existsSync, lstatSync } from 'node:fs';
import { chmod, rm, truncate, writeFile } from 'node:fs/promises';
import { constants } from 'node:os';
import { join } from 'node:path';
import type { GroupUsage, UidMeter } from '../../lib/linux/cgroups.ts';
import { formatSize } from '../../lib/size.ts';
import { openUntrusted } from '../../tasks/files/open-untrusted.ts';
import type { Usage } from '../../tasks/model/outcome.ts';
import { notStarted } from '../../tasks/model/states.ts';
import type { DriverExit } from '../ports.ts';
import { commandRan } from '../sandbox/bubblewrap.ts';
import type { Attempt } from './attempt.ts';
import type { LaunchRecord } from './launch-script.ts';
import { unwrittenFile } from './output-protocol.ts';
import { type RunnerReport, runnerDirectory } from './runner.ts';

/** Longest complaint of a shell or bwrap that goes into a reason. */
const complaintBytesMax = 500;
/** The shell names its script and line before it complains. */
const scriptPosition = /^\S*(\/start|runner\.sh): (exec: )?(line )?\d+: (exec: )?/;

/** What a machine lacks. Too little memory and too few processes may be limits of the task itself. */
const machineProblem =
  /No space left|quota exceeded|Read-only file system|Input\/output error|open files in system/i;

/**
 * Puts together how an attempt ended. Its processes must be gone, and its folder must be out of reach
 * of its uid: what is found in the folder may have been placed there by a hostile command.
 */
export async function settleAttempt(
  attempt: Attempt,
  report: RunnerReport | undefined,
  endedAt: number,
  metered: UidMeter | undefined,
  unreadBytes: number,
): Promise<DriverExit> {
  const { directory, record, group: limited } = attempt.facts;
  const group = limited?.usage();
  // The shell's own count does for the others. It misses a sandbox: bwrap does not wait for its init.
  const cpuMs = record.isolationLevel >= 2 ? metered?.cpuMs : undefined;
  const isUnwritten = existsSync(join(directory, unwrittenFile));
  const oomKills = Math.max(group?.oomKills ?? 0, metered?.oomKills ?? 0);
  const [isExceeded, problem] = await Promise.all([
    boundOutputs(directory, record.losesOldest ? Number.POSITIVE_INFINITY : record.outputBytes),
    report && startProblem(attempt, report, isUnwritten),
  ]);
  // It belongs to the command, which has written nothing. The reason says the same in words.
  if (problem !== undefined) await truncate(join(directory, 'stderr'), 0);
  const endedBecause =
    attempt.endedBecause ?? (isExceeded ? outputReason(record.outputBytes) : undefined);
  const interruptedBecause =
    attempt.interruptedBecause ?? (problem === undefined ? undefined : cutShort(attempt, problem));
  return exitReport({
    record,
    report: problem === undefined ? report : report && { ...report, failed: true },
    ...(endedBecause === undefined ? {} : { endedBecause }),
    ...(interruptedBecause === undefined ? {} : { interruptedBecause }),
    ...(problem === undefined ? {} : { complaint: problem }),
    isUnwritten,
    oomKills,
    forksRefused: group?.forksRefused ?? 0,
    startedAt: attempt.startedAt,
    endedAt: Math.max(endedAt, attempt.startedAt),
    usage: {
      ...finalUsage(attempt, group?.cpuMs ?? cpuMs ?? countedCpuMs(attempt, report), group),
      ...(oomKills === 0 ? {} : { oom_kills: oomKills }),
      ...(unreadBytes === 0 ? {} : { stdin_unread_bytes: unreadBytes }),
    },
  });
}

/**
 * Of an attempt that could not be started: why that is not the command's fault, if so. Its daemon may have
 * stopped while it was being started, and have removed its control group, which was still empty.
 */
function cutShort({ facts: { adoptedFrom } }: Attempt, problem: string): string | undefined {
  if (adoptedFrom) return 'its daemon stopped while it was being started';
  // Who had no room for the complaint either says nothing.
  if (problem !== '' && !machineProblem.test(problem)) return undefined;
  return `this machine could not start it: ${problem || 'its files could not be written'}`;
}

export function outputReason(outputBytes: number): string {
  return `output limit of ${outputBytes} bytes exceeded`;
}

/** CPU time by the count of the runner's shell, to 10 ms; not of a sandbox, whose init it misses. */
function countedCpuMs(attempt: Attempt, report: RunnerReport | undefined): number | undefined {
  const total = report?.childrenCpuMs;
  if (total === undefined || attempt.facts.record.isolationLevel >= 2) return attempt.sampledCpuMs;
  return total - attempt.facts.cpuMsBefore;
}

function finalUsage(
  attempt: Attempt,
  cpuMs: number | undefined,
  group: GroupUsage | undefined,
): DriverExit['usage'] {
  const peakBytes = group?.memoryPeakBytes ?? attempt.sampledMemoryPeakBytes;
  return {
    ...(cpuMs === undefined ? {} : { cpu_ms: Math.max(0, Math.round(cpuMs)) }),
    ...(peakBytes === undefined ? {} : { memory_peak_bytes: peakBytes }),
  };
}

/** Why the command was never executed, or undefined if it was. */
async function startProblem(
  { facts: { directory, record } }: Attempt,
  report: RunnerReport,
  isUnwritten: boolean,
): Promise<string | undefined> {
  const complaint = async () => (await readHead(join(directory, 'stderr'))).trim();
  if (report.failed) return (await complaint()).replace(scriptPosition, '');
  // Who executes a command for the shell fails with a status that the command itself may have, too.
  if (record.isolationLevel >= 2 && (report.status === 1 || isUnwritten)) {
    const told = await readHead(join(directory, runnerDirectory, 'sandbox'));
    if (commandRan(told)) return undefined;
    const text = await complaint();
    // A command that has filled the disk leaves no room for the end of what bwrap tells.
    return told !== '' && !text.startsWith('bwrap: ') ? undefined : text;
  }
  if (report.status < 126 || report.status > 127) return undefined;
  const text = await complaint();
  // bash forgets its trap when a program is there but may not be executed.
  if (scriptPosition.test(text)) return text.replace(scriptPosition, '');
  const isWrappers = text.startsWith(`${record.wrapper}: `) && !text.includes('\n');
  return isWrappers ? text : undefined;
}

/** The first bytes of a regular file; nothing when there is none. */
async function readHead(path: string): Promise<string> {
  await using file = await openUntrusted(path);
  if (!file) return '';
  const { buffer, bytesRead } = await file.read(Buffer.alloc(complaintBytesMax));
  return buffer.toString('utf8', 0, bytesRead);
}

/**
 * Cuts stdout and stderr to their bound and makes sure that they are files that can be read: a command of
 * the daemon's own user could have put a link in their place. Resolves to whether one was too long.
 */
async function boundOutputs(directory: string, outputBytes: number): Promise<boolean> {
  const exceeded = await Promise.all(
    ['stdout', 'stderr'].map(async (stream) => {
      const path = join(directory, stream);
      // No disk is asked: it was written a moment ago. A trip through the thread pool costs 30 times as much.
      const found = lstatSync(path, { throwIfNoEntry: false });
      if (!found?.isFile()) {
        await rm(path, { recursive: true, force: true });
        await writeFile(path, '', { flag: 'wx', mode: 0o600 });
        return false;
      }
      // A command may have closed its own output to everybody.
      if ((found.mode & 0o600) !== 0o600) await chmod(path, 0o600);
      if (found.size <= outputBytes) return false;
      await truncate(path, outputBytes);
      return true;
    }),
  );
  return exceeded.includes(true);
}

/** What was found when an attempt was over. */
export interface AttemptFindings {
  readonly record: LaunchRecord;
  /** Undefined when the runner died before it could write one. */
  readonly report: RunnerReport | undefined;
  /** Why the driver itself ended it, e.g. `output limit of 5 bytes exceeded`. */
  readonly endedBecause?: string;
  /** Why the true end is not known, e.g. `its supervisor was killed`. */
  readonly interruptedBecause?: string;
  /** Some of its output found no room on the disk. */
  readonly isUnwritten: boolean;
  readonly oomKills: number;
  readonly forksRefused: number;
  /** What the shell or bwrap wrote when the command could not be executed. */
  readonly complaint?: string;
  readonly startedAt: number;
  readonly endedAt: number;
  readonly usage: Usage;
}

const signalNames = new Map(
  Object.entries(constants.signals).map(([name, number]) => [number, name]),
);

/**
 * The exit as the port tells it. A shell gives 128 + n both for a command ended by signal n and for one
 * that exits with that status by itself; it is taken for the signal, which is nearly always the truth.
 */
export function exitReport(end: AttemptFindings): DriverExit {
  const { report, startedAt, endedAt, usage } = end;
  const base = { startedAt, endedAt, usage, isolationLevel: end.record.isolationLevel };
  const reasonToRepeat = leaseReason(end) ?? end.interruptedBecause;
  if (reasonToRepeat !== undefined) {
    return { ...base, exitCode: null, reason: reasonToRepeat, interrupted: true };
  }
  const status = report?.status ?? null;
  const signal = status === null ? undefined : signalOf(status);
  const reason = reasonOf(end, signal);
  // An attempt that broke a limit has failed, also if it came to its end before it was killed.
  const neverRan = report?.failed === true;
  const hidden = signal !== undefined || end.endedBecause !== undefined;
  const exitCode = neverRan ? notExecutedStatus(end) : status;
  return {
    ...base,
    exitCode: hidden ? null : exitCode,
    ...(signal === undefined || neverRan ? {} : { signal }),
    ...(reason === undefined ? {} : { reason }),
    ...(neverRan && end.endedBecause === undefined ? { neverRan } : {}),
    interrupted: false,
  };
}

/** Whatever the command made of its end: it had no time to come to its own, and that is not its fault. */
function leaseReason({ report, endedBecause }: AttemptFindings): string | undefined {
  return report?.leaseEnded && endedBecause === undefined ? 'its lease ended' : undefined;
}

/**
 * What a shell says of a command that is not there (127) or may not be executed (126); null when
 * something else went wrong before it.
 */
function notExecutedStatus({ report, complaint = '' }: AttemptFindings): number | null {
  if (report?.status === 126 || report?.status === 127) return report.status;
  const [, problem] = /^bwrap: execvp .*: (.*)$/.exec(complaint) ?? [];
  if (problem === undefined) return null;
  return problem === 'No such file or directory' ? 127 : 126;
}

function signalOf(status: number): string | undefined {
  return status > 128 ? signalNames.get(status - 128) : undefined;
}

function whoWasKilled({ report, oomKills }: AttemptFindings): string {
  if (report?.status !== 0) return 'OOM killed';
  return `OOM killed ${oomKills === 1 ? 'one of its processes' : `${oomKills} of its processes`}`;
}

function whyKilled({ memoryBytes }: LaunchRecord): string {
  if (memoryBytes === undefined) return 'the machine had no memory left';
  return `the attempt used more than its ${formatSize(memoryBytes)} of memory`;
}

/** What bwrap and engines complain of, in words for who has sent the task. */
function plainly(complaint: string): string {
  const directory =
    /^bwrap: Can't chdir to (?<path>.*): (?<why>.*)$/.exec(complaint) ??
    /chdir to cwd \("(?<path>[^"]*)"\).*?: (?<why>[^:]+)/.exec(complaint);
  if (directory?.groups) {
    const { path = '', why = '' } = directory.groups;
    return `its working folder ${path} ${aboutDirectory[why.toLowerCase()] ?? `fails: ${why}`}`;
  }
  const program =
    /^bwrap: execvp (?<name>.*): (?<why>Permission denied)$/.exec(complaint) ??
    /exec: "(?<name>[^"]*)": (?<why>executable file not found|stat .*no such file|permission denied|is a directory)/.exec(
      complaint,
    );
  if (!program?.groups) return complaint;
  const { name = '', why = '' } = program.groups;
  return / found|no such/.test(why)
    ? `its image has no program ${name}`
    : `${name} may not be executed: it is a folder, or no program (chmod +x makes it one)`;
}

const aboutDirectory: Readonly<Record<string, string>> = {
  'no such file or directory':
    'is not there: name one of its image or its machine, or one that --input brings to /work',
  'not a directory': 'is a file, and no folder',
  'permission denied': 'may not be entered by the user that it runs as',
};

function reasonOf(end: AttemptFindings, signal: string | undefined): string | undefined {
  const { record, report } = end;
  if (end.endedBecause !== undefined) return end.endedBecause;
  if (report?.failed) return notStarted + plainly(end.complaint || 'unknown reason');
  // Also when the command itself came to a good end: what was killed may have been its work.
  if (end.oomKills > 0) return `${whoWasKilled(end)}: ${whyKilled(record)}`;
  if (end.isUnwritten)
    return 'some of its output could not be written: the disk of its node is full';
  if (report?.status === 0) return undefined;
  if (end.forksRefused > 0 && record.pids !== undefined) {
    return `process limit of ${record.pids} reached`;
  }
  if (signal === 'SIGXFSZ' && record.fileSizeBytes !== undefined) {
    return `file size limit of ${record.fileSizeBytes} bytes exceeded`;
  }
  return undefined;
}
