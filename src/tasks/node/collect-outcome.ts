import { Readable } from 'node:stream';
import type { DriverExit } from '../../drivers/ports.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import type { Assignment } from '../model/executor.ts';
import type { AttemptOutcome, KeptFiles, OutputTail } from '../model/outcome.ts';
import { isolationLevels, type OutputFile } from '../model/spec.ts';
import { notStarted } from '../model/states.ts';
import type { ProducedFile } from '../ports/attempt-directories.ts';
import { isAway, pauseBeforeRetry } from './feed-stdin.ts';
import type { WorkerDeps } from './worker.ts';

/** A file as JSON, without its name. */
const listedFileBytes = 140;

export interface Collected {
  readonly outcome: AttemptOutcome;
  /** Everything it wrote to stdout and stderr is in the outcome. */
  readonly isOutputComplete: boolean;
  /** Its work is done, but files that were asked for are not at the controller. */
  readonly lacksOutputs: boolean;
}

/**
 * What an ended attempt leaves: exit, ends of its output, output files stored at the controller. Once
 * `stopping` is aborted nobody waits for them, and neither a controller that is away nor a machine that takes
 * a region without end holds it up.
 */
export async function collectOutcome(
  deps: WorkerDeps,
  assignment: Assignment,
  directory: string,
  exit: DriverExit,
  stopping: AbortSignal,
): Promise<Collected> {
  let unread: string | undefined;
  const tail = (stream: 'stdout' | 'stderr') =>
    deps.directories.tail(directory, stream).catch((error: unknown): OutputTail => {
      unread = `its output could not be read: ${toMusterError(error).message}`;
      return { size_bytes: 0, tail_base64: '' };
    });
  const [stdout, stderr] = await Promise.all([tail('stdout'), tail('stderr')]);
  const globs = assignment.spec.outputs ?? [];
  // Also of a failed attempt: what it produced often says why.
  const stored =
    globs.length > 0 && !exit.interrupted
      ? await storeOutputs(deps, assignment.taskId, directory, stopping, globs)
      : {};
  // Who ends with 0 gives a reason only when a part of it was killed for memory.
  const isForgiven = exit.exitCode === 0 && assignment.spec.on_oom === 'continue';
  const ownReason = isForgiven
    ? undefined
    : ((await whyItFailed(deps, assignment, directory, exit, stderr)) ?? exit.reason);
  const isDone = exit.exitCode === 0 && ownReason === undefined;
  // Who has failed need not have made them.
  const missing = isDone ? stored.missing : undefined;
  const unkept = isDone ? await keepInMemory(deps, assignment, directory, stopping) : undefined;
  const lacking = stored.problem ?? missing ?? unkept;
  const lacksOutputs = isDone && lacking !== undefined;
  const kept = lacksOutputs
    ? `; its files stay on ${deps.nodeName()} for a day: muster fetch ${assignment.taskId}`
    : '';
  const told = lacking === undefined ? undefined : lacking.slice(0, 3900) + kept;
  const reason = ownReason ?? told ?? unread;
  // Its result may have to wait for space on this very disk.
  if (globs.length === 0 && !lacksOutputs && !(await deps.directories.makeRoom()))
    await deps.directories.clearWork(directory);
  return {
    lacksOutputs,
    isOutputComplete: unread === undefined && isWhole(stdout) && isWhole(stderr),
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
      ...(lacksOutputs ? { lacks_outputs: true } : {}),
    },
  };
}

function isWhole({ size_bytes: sizeBytes, tail_base64: tail }: OutputTail): boolean {
  return Buffer.byteLength(tail, 'base64') === sizeBytes;
}

/** Files that stay in the memory of the cluster. Resolves with what went wrong. */
async function keepInMemory(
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
    const left: string[] = [];
    for (const { path, absolutePath, sizeBytes, problem } of found) {
      if (problem !== undefined) {
        left.push(`${path} (${problem})`);
        continue;
      }
      const way = await deps.wayToRegion(assignment, { size_bytes: sizeBytes });
      const file = { path: absolutePath, sizeBytes };
      await (await deps.regionFiles()).store(way, file, `${taskId} ${path}`, stopping);
    }
    if (left.length > 0) return `some outputs could not be kept in memory: ${left.join(', ')}`;
    const places = found.map(({ path }) => path);
    return (await deps.directories.missing(directory, paths, places)).join('; ') || undefined;
  } catch (error) {
    const { message, details = '' } = toMusterError(error);
    return `its outputs could not be kept in memory: ${message} (${details})`;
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
  const left: string[] = [];
  try {
    const found = await deps.directories.collect(directory, globs);
    const good = found.filter(({ problem }) => problem === undefined);
    for (const { path, problem } of found)
      if (problem !== undefined) left.push(`${path} (${problem})`);
    // A file each would be too many questions to the controller, and too long a list.
    const isPacked = !canBeListed(good);
    for (const file of isPacked ? [await deps.directories.pack(directory, good)] : good) {
      const sha256 = await storeWithPatience(deps, taskId, file, stopping);
      outputs.push({
        path: file.path,
        sha256,
        size_bytes: file.sizeBytes,
        mode: file.mode,
        ...(isPacked ? { packed_files: good.length } : {}),
      });
    }
    const paths = found.map(({ path }) => path);
    const missing = left.length > 0 ? [] : await deps.directories.missing(directory, globs, paths);
    if (missing.length > 0) return { outputs, missing: missing.join('; ') };
    if (left.length === 0) return { outputs };
    return { outputs, problem: `some outputs could not be stored: ${left.join(', ')}` };
  } catch (error) {
    const { message, details } = toMusterError(error);
    return { outputs, problem: `its outputs could not be stored: ${message} (${details ?? ''})` };
  }
}

/** What programs say that look for a name or an address and have no network. */
const offline =
  /could ?n[o']t resolve|name resolution|name or service not known|network is unreachable|temporary failure resolving|EAI_AGAIN|ENOTFOUND|no such host|failed to lookup address|dns error/i;

/** Of a command that failed: what its sender may not know, and would have to. */
async function whyItFailed(
  { directories }: WorkerDeps,
  { spec }: Assignment,
  directory: string,
  { exitCode, reason, neverRan = false, isolationLevel }: DriverExit,
  stderr: OutputTail,
): Promise<string | undefined> {
  if (exitCode === 0) return undefined;
  const { command, inputs = [], image, ports } = spec;
  const { network = ports !== undefined } = spec;
  const files = inputs.map(({ path }) => path);
  const why =
    image === undefined &&
    (await directories.whyNotStarted(directory, { command, files, exitCode, neverRan }));
  if (why) return neverRan ? notStarted + why : why;
  if (reason !== undefined || network || isolationLevel < isolationLevels.sandbox) return undefined;
  const isOffline = offline.test(Buffer.from(stderr.tail_base64, 'base64').toString());
  return isOffline ? 'it had no network: --network gives it one' : undefined;
}

function canBeListed(files: readonly ProducedFile[]): boolean {
  if (files.length > limits.outputsListedMax) return false;
  const names = Buffer.byteLength(JSON.stringify(files.map(({ path }) => path)));
  return names + files.length * listedFileBytes <= limits.outputListBytesMax;
}

/** A controller that is away comes back, and one whose disk is full may be helped; a refusal is final. */
async function storeWithPatience(
  deps: WorkerDeps,
  taskId: string,
  { absolutePath, sizeBytes }: ProducedFile,
  stopping: AbortSignal,
): Promise<string> {
  let fullUntilMs: number | undefined;
  for (;;) {
    try {
      return await deps.files.storeFile(absolutePath, sizeBytes, taskId);
    } catch (error) {
      const problem = toMusterError(error);
      if (problem.code === 'STORAGE_FULL') {
        fullUntilMs ??= deps.clock.now() + limits.fullDiskTimeoutMs;
        if (deps.clock.now() >= fullUntilMs) throw problem;
      } else if (!isAway(problem)) throw problem;
      if (stopping.aborted) throw problem;
      deps.log.warn('an output waits for the controller', { problem: problem.message });
      await pauseBeforeRetry(deps.clock, stopping);
    }
  }
}

/** Files of ended attempts that are only here, for whom a controller asks. */
export class KeptFileSender {
  readonly #deps: Pick<WorkerDeps, 'directories' | 'files' | 'log'>;
  #count = 0;

  constructor(deps: Pick<WorkerDeps, 'directories' | 'files' | 'log'>) {
    this.#deps = deps;
  }

  /** Answers a `kept_asked`. Rejects with NOT_FOUND, RESOURCE_EXHAUSTED. */
  async list(wanted: DataOf<'kept_asked'>): Promise<KeptFiles> {
    return await this.#during(async () => {
      const found = await this.#find(wanted);
      const { sizeBytes } = this.#deps.directories.stream(found, wanted.packed);
      return { files: listed(found), files_total: found.length, stream_bytes: sizeBytes };
    });
  }

  /** Answers a `kept_request`. Never rejects: who waits for the bytes sees that they end early. */
  async send(request: DataOf<'kept_request'>): Promise<void> {
    const { directories, files, log } = this.#deps;
    try {
      await this.#during(async () => {
        const { content } = directories.stream(await this.#find(request), request.packed);
        await files.sendOutput(request.stream_id, Readable.from(content), 0);
      });
    } catch (error) {
      log.debug('kept files could not be sent', { problem: toMusterError(error).message });
    }
  }

  async #find({ task_id: taskId, attempt, path, packed }: DataOf<'kept_asked'>) {
    return await this.#deps.directories.kept({ taskId, attempt }, path, packed);
  }

  /** A folder may have very many files, whose names are in memory until the last of them is sent. */
  async #during<Result>(work: () => Promise<Result>): Promise<Result> {
    if (this.#count >= limits.keptReadersMax) throw tooMany();
    this.#count += 1;
    try {
      return await work();
    } finally {
      this.#count -= 1;
    }
  }
}

/** As many of them as fit on a line of the link. */
function listed(found: readonly ProducedFile[]): KeptFiles['files'] {
  const files: KeptFiles['files'] = [];
  let bytes = 0;
  for (const { path, sizeBytes } of found.slice(0, limits.outputsListedMax)) {
    const file = { path, size_bytes: sizeBytes };
    bytes += Buffer.byteLength(JSON.stringify(file));
    if (bytes > limits.outputListBytesMax) break;
    files.push(file);
  }
  return files;
}

function tooMany(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many read what this node keeps of tasks', {
    details: `at most ${limits.keptReadersMax} at once`,
    suggestion: 'try again in a few seconds',
  });
}
