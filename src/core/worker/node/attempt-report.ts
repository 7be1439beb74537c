/** The report of an exited attempt, which begins with its exit status and logs, and to which hooks add. */
import { isSandboxed, levelNumber } from '../../../domain/runtimes/isolation.ts';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import type {
  AttemptOutcome,
  AttemptReasonCode,
  OutputTail,
} from '../../../domain/tasks/outcome.ts';
import { notStarted } from '../../../domain/tasks/reasons.ts';
import { isWholeTail } from '../../../domain/tasks/results.ts';
import type { SmallFile } from '../../../execution/model/small-files.ts';
import type { DriverExit } from '../../../execution/ports.ts';
import { toMusterError } from '../../../lib/errors.ts';
import { usesNetwork } from '../../scheduler/placement/node-policy.ts';
import type {
  AttemptDirectories,
  ExitSummary,
  RetainedParts,
  WrittenFiles,
} from '../../task-files/ports/attempt-directories.ts';
import type { WorkFiles } from '../../task-files/ports/work-files.ts';
import { confinementHint } from '../model/confinement-hint.ts';
import { networkHint } from '../model/network-hint.ts';
import { foreignProgramOf, missingProgramOf } from '../model/program-check.ts';

/** The longest reason that the control link accepts. */
export const reasonLengthMax = 4000;

export interface AttemptReport {
  /** The part that is sent to the controller. */
  readonly outcome: AttemptOutcome;
  /** Whether the command finished its work successfully. */
  readonly isSuccess: boolean;
  /** Why the command failed, if its exit status does not show that. */
  readonly failure: string | undefined;
  /** Whether the outcome contains all of stdout and stderr. */
  readonly isOutputComplete: boolean;
  /** Whether the working directory is retained, because some of its files are not stored. */
  readonly keepsWork: boolean;
  /** When the command started, in ms since 1970. */
  readonly startedAt: number;
  readonly written: WrittenFiles;
  /** See `ExitSummary.files`. */
  readonly files?: readonly SmallFile[];
  readonly unchangedInputs?: readonly string[];
  /** Whether the node's disk had enough free space after the exit. */
  readonly hasRoom: boolean;
}

interface Exited {
  readonly assignment: Assignment;
  readonly directory: string;
  readonly exit: DriverExit;
  readonly isUnfinished: boolean;
}

/** Reads the log tails of an exited attempt, and diagnoses a failure. Never rejects. */
export async function readReport(
  { directories, workFiles }: { directories: AttemptDirectories; workFiles: WorkFiles },
  attempt: Exited,
): Promise<AttemptReport> {
  const { assignment, directory, exit, isUnfinished } = attempt;
  let readError: string | undefined;
  const { stdout, stderr, written, files, unchangedInputs, hasRoom } = await directories
    .summarize(directory)
    .catch((error: unknown): ExitSummary => {
      readError = `the output could not be read: ${toMusterError(error).message}`;
      const empty: OutputTail = { size_bytes: 0, tail_base64: '' };
      return {
        stdout: empty,
        stderr: empty,
        written: { files: [], count: 0, diskBytes: 0 },
        hasRoom: true,
      };
    });
  // With exit code 0, the driver reports a reason only if a child process was OOM-killed.
  const ignoresOom = exit.exitCode === 0 && assignment.spec.on_oom === 'continue';
  const errorText = exit.exitCode === 0 ? '' : Buffer.from(stderr.tail_base64, 'base64').toString();
  const missing = missingProgramOf(assignment, exit.exitCode, errorText);
  const isForeignFile = (path: string) => hasForeignHeader(workFiles, assignment, path);
  const foreign =
    stdout.size_bytes === 0
      ? await foreignProgramOf(assignment, exit.exitCode, errorText, isForeignFile)
      : undefined;
  const neverRan = exit.neverRan === true || (missing ?? foreign) !== undefined;
  const failure = ignoresOom
    ? undefined
    : ((await diagnoseFailure(workFiles, attempt, { errorText, missing, foreign, neverRan })) ??
      exit.reason);
  const reason = failure ?? readError;
  return {
    failure,
    isSuccess: exit.exitCode === 0 && failure === undefined && !isUnfinished,
    isOutputComplete: readError === undefined && isWholeTail(stdout) && isWholeTail(stderr),
    keepsWork: false,
    startedAt: exit.startedAt,
    written,
    ...(files && { files }),
    ...(unchangedInputs && { unchangedInputs }),
    hasRoom,
    outcome: {
      exit_code: exit.exitCode,
      execution_ms: Math.max(0, exit.endedAt - exit.startedAt),
      isolation_level: levelNumber(exit.isolationLevel),
      ...(exit.isSandboxShared && { shared_sandbox: true }),
      ...(exit.openedPaths && { opened_paths: [...exit.openedPaths] }),
      usage: exit.usage,
      stdout,
      stderr,
      ...(exit.signal === undefined ? {} : { signal: exit.signal }),
      ...(reason ? { reason: reason.slice(0, reasonLengthMax) } : {}),
      ...(neverRan && { reason_code: 'not_started' satisfies AttemptReasonCode }),
      ...(exit.hasLostShare && { reason_code: 'share_lost' satisfies AttemptReasonCode }),
    },
  };
}

export function withReason(report: AttemptReport, reason: string): AttemptReport {
  return { ...report, outcome: { ...report.outcome, reason: reason.slice(0, reasonLengthMax) } };
}

/** Makes the node keep a result that was not stored, until its owner has fetched or removed it. */
export function withOnlyCopy(report: AttemptReport, part: 'files' | 'stdout'): AttemptReport {
  const { outcome, keepsWork } = report;
  return {
    ...report,
    keepsWork: keepsWork || part === 'files',
    outcome: { ...outcome, only_on_node: { ...outcome.only_on_node, [part]: true } },
  };
}

/**
 * Fails a successful attempt whose files could not all be stored, and retains them on the node. Only the
 * first such problem is reported.
 * @param where `hasResults` is false if the directory holds only by-products and stored files.
 */
export function withUnstoredFiles(
  report: AttemptReport,
  problem: string,
  where: { readonly nodeName: string; readonly taskId: string; readonly hasResults?: boolean },
): AttemptReport {
  const kept = where.hasResults === false ? report : withOnlyCopy(report, 'files');
  if (report.outcome.lacks_outputs) return kept;
  const note = `its files are retained on ${where.nodeName}: muster fetch ${where.taskId}`;
  const { outcome } = withReason(kept, `${problem.slice(0, 3900)}; ${note}`);
  return { ...report, keepsWork: true, outcome: { ...outcome, lacks_outputs: true } };
}

export function retainedPartsOf(report: AttemptReport): RetainedParts {
  const { outcome, isOutputComplete, keepsWork, written } = report;
  return {
    output: !isOutputComplete,
    work: keepsWork,
    ...(keepsWork && { undeclaredBytes: written.diskBytes }),
    ...(outcome.only_on_node && { isOnlyCopy: true }),
  };
}

interface Symptoms {
  readonly errorText: string;
  /** See `missingProgramOf`. */
  readonly missing: string | undefined;
  /** See `foreignProgramOf`. */
  readonly foreign: string | undefined;
  readonly neverRan: boolean;
}

/** Never rejects. */
async function hasForeignHeader(
  workFiles: WorkFiles,
  assignment: Exited['assignment'],
  path: string,
): Promise<boolean> {
  // A shell's status for a syntax error has no other diagnosis.
  const failed = { command: [path], files: [], exitCode: 2, neverRan: false };
  return (
    (await workFiles.explainStartFailure(assignment, failed).catch(() => undefined)) !== undefined
  );
}

/** Diagnoses a failed command, for causes that the submitter could not see in its output. */
async function diagnoseFailure(
  workFiles: WorkFiles,
  { assignment, exit }: Exited,
  { errorText, missing, foreign, neverRan }: Symptoms,
): Promise<string | undefined> {
  const { spec } = assignment;
  const { exitCode, reason, isolationLevel } = exit;
  if (exitCode === 0) return undefined;
  const isOffline = !usesNetwork(spec);
  const denial = exit.isConfined
    ? confinementHint(errorText, exit.signal ?? null, isOffline)
    : undefined;
  const { inputs = [], image, ports } = spec;
  const program = missing ?? foreign;
  const command = program === undefined ? spec.command : [program];
  const network = spec.host_network || (spec.network ?? ports !== undefined);
  const files = inputs.map(({ path }) => path);
  // The diagnosis is optional, so its failure must not replace the attempt's result.
  const diagnosis =
    image === undefined &&
    (await workFiles
      .explainStartFailure(assignment, { command, files, exitCode, neverRan: neverRan && !foreign })
      .catch(() => undefined));
  if (diagnosis) return neverRan ? notStarted + diagnosis : diagnosis;
  if (foreign !== undefined)
    return `${notStarted}exec format error: ${foreign} is not built for the architecture of this node`;
  if (denial !== undefined) return reason === undefined ? denial : `${reason}; ${denial}`;
  if (reason !== undefined || network || !isSandboxed(isolationLevel)) return undefined;
  return networkHint(errorText);
}
