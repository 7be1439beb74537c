/**
 * Builds the outcome of a finished attempt on a node, uploads its outputs, and serves retained
 * files.
 */
import type { DriverExit } from '../../drivers/ports.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import type { CheckpointSaver } from '../checkpoints/node.ts';
import { taskLimits } from '../limits.ts';
import type { Assignment } from '../model/assignment.ts';
import type { AttemptOutcome, OutputTail, RetainedFileList } from '../model/outcome.ts';
import { isolationLevels, type OutputFile } from '../model/spec.ts';
import { notStarted } from '../model/states.ts';
import type { ProducedFile } from '../ports/attempt-directories.ts';
import { isUnreachableError, pauseBeforeRetry } from './feed-stdin.ts';
import type { LiveFiles } from './live-files.ts';
import type { WorkerDeps } from './worker-deps.ts';

/** The JSON size of one entry in the output list, excluding its path. */
const listedFileBytes = 140;

interface AttemptExit extends DriverExit {
  /** An exit status of 0 is not a success, because the attempt was stopped. */
  readonly isUnfinished?: boolean;
  readonly checkpoint?: Pick<CheckpointSaver, 'saveFinal'> | null;
}

export interface Collected {
  readonly outcome: AttemptOutcome;
  /** The outcome contains all of stdout and stderr. */
  readonly isOutputComplete: boolean;
  /** Declared outputs of a successful command are missing, or the checkpoint could not be saved. */
  readonly hasMissingOutputs: boolean;
}

/**
 * Collects a finished attempt's exit status and log tails, and uploads its output files. Once
 * `stopping` aborts, it no longer waits for an unreachable controller or a stalled region transfer.
 */
export async function collectOutcome(
  deps: WorkerDeps,
  assignment: Assignment,
  directory: string,
  exit: AttemptExit,
  stopping: AbortSignal,
): Promise<Collected> {
  let readError: string | undefined;
  const tail = (stream: 'stdout' | 'stderr') =>
    deps.directories.tail(directory, stream).catch((error: unknown): OutputTail => {
      readError = `the output could not be read: ${toMusterError(error).message}`;
      return { size_bytes: 0, tail_base64: '' };
    });
  const [stdout, stderr] = await Promise.all([tail('stdout'), tail('stderr')]);
  const globs = assignment.spec.outputs ?? [];
  // Collect the outputs of a failed attempt too, because they often explain the failure.
  const stored =
    globs.length > 0 && !exit.interrupted
      ? await storeOutputs(deps, assignment.taskId, directory, stopping, globs)
      : {};
  // With exit code 0, the driver reports a reason only if a child process was OOM-killed.
  const ignoresOom = exit.exitCode === 0 && assignment.spec.on_oom === 'continue';
  const ownReason = ignoresOom
    ? undefined
    : ((await diagnoseFailure(deps, assignment, directory, exit, stderr)) ?? exit.reason);
  const isDone = exit.exitCode === 0 && ownReason === undefined && !exit.isUnfinished;
  // Missing outputs are an error only if the command succeeded. In a multi-node job, usually only rank 0
  // writes them.
  const missing = isDone && !assignment.rendezvous?.rank ? stored.missing : undefined;
  const memoryError = isDone
    ? await storeInMemory(deps, assignment, directory, stopping)
    : undefined;
  // The checkpoint comes last, because saving it deletes replaced files, which an output may equal.
  // After an interruption such as a power cut, the files on the disk may be incomplete.
  const checkpointError = exit.interrupted
    ? undefined
    : await exit.checkpoint?.saveFinal(exit, stopping);
  const lacking =
    stored.problem ?? missing ?? memoryError ?? (isDone ? checkpointError : undefined);
  const hasMissingOutputs = isDone && lacking !== undefined;
  const retentionNote = hasMissingOutputs
    ? `; its files are retained on ${deps.nodeName()} for a day: muster fetch ${assignment.taskId}`
    : '';
  const outputError = lacking === undefined ? undefined : lacking.slice(0, 3900) + retentionNote;
  const causes = [ownReason ?? outputError ?? readError, isDone ? undefined : checkpointError];
  const reason = causes.filter((cause) => cause !== undefined).join('; ') || undefined;
  // If the disk is nearly full, delete the working directory now, because storing the result may
  // need space on the same disk.
  const isRetained = hasMissingOutputs || checkpointError !== undefined;
  if (globs.length === 0 && !isRetained && !(await deps.directories.reclaimSpace()))
    await deps.directories.clearWork(directory);
  return {
    hasMissingOutputs: isRetained,
    isOutputComplete: readError === undefined && isComplete(stdout) && isComplete(stderr),
    outcome: {
      exit_code: exit.exitCode,
      execution_ms: Math.max(0, exit.endedAt - exit.startedAt),
      isolation_level: exit.isolationLevel,
      usage: exit.usage,
      stdout,
      stderr,
      ...(exit.signal === undefined ? {} : { signal: exit.signal }),
      ...(reason === undefined ? {} : { reason: reason.slice(0, 4000) }),
      ...(stored.outputs === undefined ? {} : { outputs: stored.outputs }),
      ...(hasMissingOutputs ? { lacks_outputs: true } : {}),
    },
  };
}

function isComplete({ size_bytes: sizeBytes, tail_base64: tail }: OutputTail): boolean {
  return Buffer.byteLength(tail, 'base64') === sizeBytes;
}

/** Copies the `memory_outputs` to memory regions. Resolves with an error message, or undefined. */
async function storeInMemory(
  deps: WorkerDeps,
  assignment: Assignment,
  directory: string,
  stopping: AbortSignal,
): Promise<string | undefined> {
  const { taskId, spec } = assignment;
  const paths = spec.memory_outputs ?? [];
  if (paths.length === 0) return undefined;
  try {
    const found = await deps.directories.collect(directory, paths);
    const skipped: string[] = [];
    for (const file of found) {
      const { path, sizeBytes, problem } = file;
      if (problem !== undefined) {
        skipped.push(`${path} (${problem})`);
        continue;
      }
      const access = await deps.requestRegionAccess(assignment, { size_bytes: sizeBytes });
      const regionFiles = await deps.regionFiles();
      const content = await deps.directories.stream(directory, [file], false);
      await regionFiles
        .store(access, content, `${taskId} ${path}`, stopping)
        .finally(() => content.body.destroy());
    }
    if (skipped.length > 0)
      return `some outputs could not be stored in memory: ${skipped.join(', ')}`;
    const places = found.map(({ path }) => path);
    return (await deps.directories.missing(directory, paths, places)).join('; ') || undefined;
  } catch (error) {
    const { message, details = '' } = toMusterError(error);
    return `the outputs could not be stored in memory: ${message} (${details})`;
  }
}

async function storeOutputs(
  deps: WorkerDeps,
  taskId: string,
  directory: string,
  stopping: AbortSignal,
  globs: readonly string[],
): Promise<{ outputs?: OutputFile[]; problem?: string; missing?: string }> {
  const outputs: OutputFile[] = [];
  const skipped: string[] = [];
  try {
    const found = await deps.directories.collect(directory, globs);
    const storable = found.filter(({ problem }) => problem === undefined);
    for (const { path, problem } of found)
      if (problem !== undefined) skipped.push(`${path} (${problem})`);
    // Upload a large set of files as one archive. Otherwise there would be too many requests, and
    // the list of files would be too long for the result.
    const isPacked = !canBeListed(storable);
    for (const file of isPacked ? [await deps.directories.pack(directory, storable)] : storable) {
      const sha256 = await storeWithRetry(deps, taskId, directory, file, stopping);
      outputs.push({
        path: file.path,
        sha256,
        size_bytes: file.sizeBytes,
        mode: file.mode,
        ...(isPacked ? { packed_files: storable.length } : {}),
      });
    }
    const paths = found.map(({ path }) => path);
    const missing =
      skipped.length > 0 ? [] : await deps.directories.missing(directory, globs, paths);
    if (missing.length > 0) return { outputs, missing: missing.join('; ') };
    if (skipped.length === 0) return { outputs };
    return { outputs, problem: `some outputs could not be stored: ${skipped.join(', ')}` };
  } catch (error) {
    const { message, details } = toMusterError(error);
    return { outputs, problem: `the outputs could not be stored: ${message} (${details ?? ''})` };
  }
}

/** Common error messages of programs that have no network access. */
const offline =
  /could ?n[o']t resolve|name resolution|name or service not known|network is unreachable|temporary failure resolving|EAI_AGAIN|ENOTFOUND|no such host|failed to lookup address|dns error/i;

/** Diagnoses a failed command, for causes that the submitter could not see in its output. */
async function diagnoseFailure(
  { directories }: WorkerDeps,
  { spec }: Assignment,
  directory: string,
  { exitCode, reason, neverRan = false, isolationLevel }: DriverExit,
  stderr: OutputTail,
): Promise<string | undefined> {
  if (exitCode === 0) return undefined;
  const { command, inputs = [], image, ports } = spec;
  const network = spec.host_network || (spec.network ?? ports !== undefined);
  const files = inputs.map(({ path }) => path);
  // The diagnosis is optional, so its failure must not replace the attempt's result.
  const diagnosis =
    image === undefined &&
    (await directories
      .explainStartFailure(directory, { command, files, exitCode, neverRan })
      .catch(() => undefined));
  if (diagnosis) return neverRan ? notStarted + diagnosis : diagnosis;
  if (reason !== undefined || network || isolationLevel < isolationLevels.sandbox) return undefined;
  const isOffline = offline.test(Buffer.from(stderr.tail_base64, 'base64').toString());
  return isOffline ? 'the task had no network access; enable it with --network' : undefined;
}

function canBeListed(files: readonly ProducedFile[]): boolean {
  if (files.length > taskLimits.outputsListedMax) return false;
  const names = Buffer.byteLength(JSON.stringify(files.map(({ path }) => path)));
  return names + files.length * listedFileBytes <= taskLimits.outputListBytesMax;
}

/**
 * Uploads a file. Retries while the controller is unreachable, and for a limited time while its
 * disk is full. Other errors are final.
 */
async function storeWithRetry(
  deps: WorkerDeps,
  taskId: string,
  directory: string,
  file: ProducedFile,
  stopping: AbortSignal,
): Promise<string> {
  const read = async () => (await deps.directories.stream(directory, [file], false)).body;
  let fullUntilMs: number | undefined;
  for (;;) {
    try {
      return await deps.files.storeFile(read, file.sizeBytes, taskId);
    } catch (error) {
      const problem = toMusterError(error);
      if (problem.code === 'STORAGE_FULL') {
        fullUntilMs ??= deps.clock.now() + taskLimits.fullDiskTimeoutMs;
        if (deps.clock.now() >= fullUntilMs) throw problem;
      } else if (!isUnreachableError(problem)) throw problem;
      if (stopping.aborted) throw problem;
      deps.log.warn('output upload failed; retrying', { problem: problem.message });
      await pauseBeforeRetry(deps.clock, stopping);
    }
  }
}

/** Serves the controller's requests for files that exist only on this node. */
export class RetainedFileSender {
  readonly #deps: Pick<WorkerDeps, 'directories' | 'files' | 'log'>;
  readonly #live: Pick<LiveFiles, 'list' | 'read'>;
  #count = 0;

  constructor(
    deps: Pick<WorkerDeps, 'directories' | 'files' | 'log'>,
    live: Pick<LiveFiles, 'list' | 'read'>,
  ) {
    this.#live = live;
    this.#deps = deps;
  }

  /** Handles a `retained_list_request` request. Rejects with NOT_FOUND or RESOURCE_EXHAUSTED. */
  async list(query: DataOf<'retained_list_request'>): Promise<RetainedFileList> {
    return await this.#withReaderSlot(async () => {
      const live = await this.#live.list(query);
      if (live) {
        const { files, sizeBytes } = live;
        return { files: boundedList(files), files_total: files.length, stream_bytes: sizeBytes };
      }
      const { directory, files: found } = await this.#find(query);
      const { sizeBytes, body } = await this.#deps.directories.stream(
        directory,
        found,
        query.packed,
      );
      body.destroy();
      return { files: boundedList(found), files_total: found.length, stream_bytes: sizeBytes };
    });
  }

  /**
   * Handles a `retained_files_request`. Never rejects; on failure, the receiver sees the stream end early.
   */
  async send(request: DataOf<'retained_files_request'>): Promise<void> {
    const { directories, files, log } = this.#deps;
    try {
      await this.#withReaderSlot(async () => {
        const readRetained = async () => {
          const found = await this.#find(request);
          return await directories.stream(found.directory, found.files, request.packed);
        };
        const { body } = (await this.#live.read(request)) ?? (await readRetained());
        await files.sendOutput(request.stream_id, body, 0).finally(() => body.destroy());
      });
    } catch (error) {
      log.debug('failed to send retained files', { problem: toMusterError(error).message });
    }
  }

  async #find({ task_id: taskId, attempt, path, packed }: DataOf<'retained_list_request'>) {
    return await this.#deps.directories.retainedFiles({ taskId, attempt }, path, packed);
  }

  /**
   * Limits concurrent readers, because each holds a possibly long file list in memory until it
   * finishes.
   */
  async #withReaderSlot<Result>(work: () => Promise<Result>): Promise<Result> {
    if (this.#count >= taskLimits.retainedFileReadersMax) throw tooManyReaders();
    this.#count += 1;
    try {
      return await work();
    } finally {
      this.#count -= 1;
    }
  }
}

/** As many of the files as fit in one control link message. */
function boundedList(found: readonly Omit<ProducedFile, 'source'>[]): RetainedFileList['files'] {
  const files: RetainedFileList['files'] = [];
  let bytes = 0;
  for (const { path, sizeBytes } of found.slice(0, taskLimits.outputsListedMax)) {
    const file = { path, size_bytes: sizeBytes };
    bytes += Buffer.byteLength(JSON.stringify(file));
    if (bytes > taskLimits.outputListBytesMax) break;
    files.push(file);
  }
  return files;
}

function tooManyReaders(): MusterError {
  return new MusterError(
    'RESOURCE_EXHAUSTED',
    'too many concurrent reads of retained files on this node',
    {
      details: `the limit is ${taskLimits.retainedFileReadersMax}`,
      suggestion: 'try again in a few seconds',
    },
  );
}
