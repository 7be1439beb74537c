/** The on-disk directories of attempts on a node: inputs, working files, logs and their cleanup. */
import { lstatSync } from 'node:fs';
import {
  appendFile,
  chmod,
  mkdir,
  open,
  readdir,
  readFile,
  rename,
  rm,
  rmdir,
  stat,
  writeFile,
} from 'node:fs/promises';
import { basename, join, posix } from 'node:path';
import { Readable } from 'node:stream';
import { writableCopiesDirectory } from '../../drivers/images/writable-directories.ts';
import type { AttemptKey } from '../../drivers/ports.ts';
import { firstRetainedOffset, type OutputStream } from '../../drivers/process/oldest-output.ts';
import { localPath } from '../../lib/byte-names.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { exactPattern } from '../../lib/glob.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { printable } from '../../lib/printable.ts';
import { openUntrusted } from '../../lib/system/open-untrusted.ts';
import { emptyDirectory } from '../../lib/system/remove-tree.ts';
import { taskLimits } from '../limits.ts';
import type { Assignment } from '../model/assignment.ts';
import type { OutputTail } from '../model/outcome.ts';
import { progressFile } from '../model/spec.ts';
import type {
  AttemptDirectories,
  FailedStart,
  FileStream,
  LogRange,
  LogStream,
  Pauses,
  ProducedFile,
  RetainedFiles,
  RetainedParts,
  UnfinishedAttempt,
} from '../ports/attempt-directories.ts';
import { writeWithHoles } from './blob-store.ts';
import { archiveOf, collectFiles, fileChunks, missingOutputs, packFiles } from './collect-files.ts';
import { explainStartFailure } from './failed-start.ts';
import { followFile } from './follow-file.ts';
import { RetainedLogs, RetainedWork } from './retained-outputs.ts';

/** Delay before the trash is emptied, so that one process deletes many directories. */
const trashMs = 1000;

/** Daemon crashes during output collection after which an attempt's outputs are abandoned. */
const collectCrashesMax = 2;

export interface FileAttemptDirectoriesDeps {
  readonly root: string;
  readonly clock: Clock;
  readonly endedMax?: number;
  readonly endedBytesMax?: number;
}

/**
 * Stores each attempt in `<root>/<state>/<task>.<attempt>/`. The state is `active` until the result
 * is acknowledged, `ended` while logs or working files are retained, and `trash` until deletion.
 * Every move is a rename, so after a crash a directory is in exactly one state.
 */
export class FileAttemptDirectories implements AttemptDirectories {
  readonly #root: string;
  readonly #clock: Clock;
  readonly #ended: RetainedLogs;
  readonly #retainedWork: RetainedWork;
  #isWritable = true;
  #moveCount = 0;
  /** Cancels the timer that empties the trash. Null if no emptying is scheduled. */
  #cancelEmptying: (() => void) | null = null;
  #cleanup: Promise<void> = Promise.resolve();

  constructor(deps: FileAttemptDirectoriesDeps) {
    this.#root = deps.root;
    this.#clock = deps.clock;
    this.#retainedWork = new RetainedWork({
      directory: join(deps.root, 'ended'),
      clock: deps.clock,
      discard: (directory) => this.clearWork(directory),
    });
    this.#ended = new RetainedLogs({
      directory: join(deps.root, 'ended'),
      countMax: deps.endedMax ?? taskLimits.endedAttemptsMax,
      bytesMax: deps.endedBytesMax ?? taskLimits.endedOutputBytesMax,
      sizeBytes: (directory) => {
        const kept = (stream: OutputStream) =>
          logBytes(directory, stream) - firstRetainedOffset(directory, stream);
        return kept('stdout') + kept('stderr');
      },
      discard: (directory) => this.#discard(directory),
    });
  }

  async start(): Promise<void> {
    // Mode 0711 lets an attempt's uid reach its own directory without listing the others.
    await mkdir(this.#root, { recursive: true, mode: 0o711 });
    for (const place of ['active', 'ended', 'trash']) {
      await mkdir(join(this.#root, place), { recursive: true, mode: 0o711 });
    }
    // A discarded working directory is still owned by its uid, which a later attempt may reuse.
    await chmod(join(this.#root, 'trash'), 0o700);
    await this.#ended.start();
    await this.#retainedWork.start();
    if ((await readdir(join(this.#root, 'trash'))).length > 0) void this.#emptyTrash();
    await this.reclaimSpace();
  }

  stop(): void {
    this.#retainedWork.stop();
    if (this.#cancelEmptying) void this.#emptyTrash();
  }

  get isWritable(): boolean {
    return this.#isWritable;
  }

  async reclaimSpace(): Promise<boolean> {
    if (!this.#isWritable) await this.#probeWritable();
    if (!this.#ended.isDiskLow()) return true;
    // Serialise cleanups, so that each one sees the space that the previous one freed.
    const before = this.#cleanup.catch(() => {});
    this.#cleanup = (async () => {
      await before;
      if (this.#cancelEmptying) await this.#emptyTrash();
      if (await this.#retainedWork.discardAll()) await this.#emptyTrash();
      if (await this.#ended.evictForSpace()) await this.#emptyTrash();
    })();
    await this.#cleanup;
    return !this.#ended.isDiskLow();
  }

  /**
   * Probes whether writes work again. They can fail despite free space, as on a faulty disk. Never
   * rejects.
   */
  async #probeWritable(): Promise<void> {
    const probe = join(this.#root, 'active', 'trial');
    try {
      // The directory may already exist if a previous daemon was killed at this point.
      await mkdir(probe).catch(() => undefined);
      await rmdir(probe);
      this.#isWritable = true;
    } catch {
      // Still not writable.
    }
  }

  async headroomBytes(): Promise<number> {
    return this.#ended.headroomBytes();
  }

  async create(assignment: Assignment): Promise<string> {
    const directory = this.#active(assignment);
    try {
      await this.reclaimSpace();
      await mkdir(join(directory, 'work'), { recursive: true, mode: 0o700 });
      const text = JSON.stringify(assignment);
      await writeFile(join(directory, 'assignment.json'), text, { mode: 0o600 });
      return directory;
    } catch (error) {
      this.#isWritable = false;
      throw notWritable(error);
    }
  }

  async unfinished() {
    const found: UnfinishedAttempt[] = [];
    for (const name of await readdir(join(this.#root, 'active'))) {
      const directory = join(this.#root, 'active', name);
      const assignment = await readAssignment(directory, name);
      if (assignment) found.push({ assignment, directory, pauses: await readPauses(directory) });
      else await this.#discard(directory);
    }
    return found;
  }

  async savePauses(directory: string, pauses: Pauses): Promise<void> {
    // Write and rename, so that a crash leaves either the old or the new file.
    const path = join(directory, 'pauses.json');
    await writeFile(`${path}.new`, JSON.stringify(pauses), { mode: 0o600 });
    await rename(`${path}.new`, path);
  }

  async progressOf(directory: string): Promise<string | null> {
    await using file = await openUntrusted(join(directory, 'work', progressFile));
    if (!file) return null;
    const { size } = await file.stat();
    const end = Buffer.alloc(Math.min(size, taskLimits.progressBytesMax));
    const { bytesRead } = await file.read(end, 0, end.length, size - end.length);
    const lines = end.toString('utf8', 0, bytesRead).split(/[\r\n]+/);
    // Skip the last line, which may be incomplete.
    const line = lines.slice(0, -1).findLast((one) => one.trim() !== '');
    return line === undefined ? null : printable(line.trim());
  }

  async locate(key: AttemptKey): Promise<string | undefined> {
    for (const directory of [this.#active(key), this.#endedDirectory(key)]) {
      if (await exists(directory)) return directory;
    }
    return undefined;
  }

  async placeInput(
    directory: string,
    path: string,
    content: Readable,
    mode: number,
  ): Promise<void> {
    const work = join(directory, 'work');
    const target = localPath(work, path);
    // Check the path again regardless of earlier validation, because the daemon writes with full
    // privileges.
    if (String(target).slice(work.length).split('/').includes('..')) throw pathEscapes(path);
    await mkdir(localPath(work, posix.dirname(path)), { recursive: true });
    await using file = await open(target, 'wx', 0o600);
    await writeWithHoles(file, content);
    await file.chmod(mode);
  }

  /**
   * Finds the output files. A task could leave files crafted to crash the daemon, and each restart
   * would scan them again. A marker file counts crashes during collection, and collection is
   * abandoned after two. Crashes while the task is running do not count.
   */
  async collect(directory: string, globs: readonly string[]): Promise<readonly ProducedFile[]> {
    const marker = join(directory, 'collecting');
    const { length: crashes } = await readFile(marker, 'latin1').catch(() => '');
    if (crashes >= collectCrashesMax) {
      throw new MusterError(
        'CONFLICT',
        `the daemon crashed ${crashes} times while collecting the output files`,
        {
          details: globs.join(' ').slice(0, 1000),
        },
      );
    }
    // If the disk is full, continue without the marker.
    await appendFile(marker, '.').catch(() => undefined);
    try {
      return (await collectFiles(join(directory, 'work'), globs)).map(inWork);
    } finally {
      await rm(marker, { force: true });
    }
  }

  async tail(directory: string, stream: OutputStream): Promise<OutputTail> {
    const size = logBytes(directory, stream);
    // Most attempts leave stdout or stderr empty.
    if (size === 0) return { size_bytes: 0, tail_base64: '' };
    await using file = await openUntrusted(join(directory, stream));
    if (!file) return { size_bytes: size, tail_base64: '' };
    const tail = Buffer.alloc(Math.min(size, taskLimits.outputTailBytesMax));
    const { bytesRead } = await file.read(tail, 0, tail.length, size - tail.length);
    return { size_bytes: size, tail_base64: tail.toString('base64', 0, bytesRead) };
  }

  async clearWork(directory: string): Promise<void> {
    await Promise.all(
      ['work', 'tmp', writableCopiesDirectory].map((name) => this.#discard(join(directory, name))),
    );
  }

  async retire(key: AttemptKey, keep: RetainedParts): Promise<void> {
    await this.#retire(key, keep);
    // The attempt may have filled the disk. Free space now, so that the next task is not rejected.
    await this.reclaimSpace();
  }

  async #retire(key: AttemptKey, keep: RetainedParts): Promise<void> {
    const directory = this.#active(key);
    if (!keep.output && !keep.work) return this.#discard(directory);
    // Delete temporary files early, because they may be large.
    const temporary = ['tmp', writableCopiesDirectory, 'outputs.tar'];
    const unneeded = keep.work ? temporary : [...temporary, 'work'];
    await Promise.all(unneeded.map((name) => this.#discard(join(directory, name))));
    const ended = this.#endedDirectory(key);
    await rename(directory, ended);
    if (keep.work) await this.#retainedWork.add(ended);
    await this.#ended.add(ended);
  }

  async pack(directory: string, files: readonly ProducedFile[]): Promise<ProducedFile> {
    const source = 'outputs.tar';
    const sizeBytes = await packFiles(directory, files, join(directory, source));
    return { path: source, source, sizeBytes, mode: 0o644 };
  }

  explainStartFailure(directory: string, failed: FailedStart): Promise<string | undefined> {
    return explainStartFailure(join(directory, 'work'), failed);
  }

  async missing(directory: string, globs: readonly string[], paths: readonly string[]) {
    return missingOutputs(join(directory, 'work'), globs, paths);
  }

  async retainedFiles(key: AttemptKey, path: string, isPattern: boolean): Promise<RetainedFiles> {
    const directory = this.#endedDirectory(key);
    if (!this.#retainedWork.has(directory) || !(await exists(join(directory, 'work'))))
      throw notRetained();
    const pattern = isPattern ? path : exactPattern(path);
    const found = await collectFiles(join(directory, 'work'), [pattern]);
    const assignment = await readAssignment(directory, nameOf(key));
    const inputPaths = new Set(assignment?.spec.inputs?.map((input) => input.path));
    const isSelected = (file: ProducedFile) =>
      file.path === path || (isPattern && !inputPaths.has(file.path));
    const files = found.filter((file) => file.problem === undefined && isSelected(file));
    if (files.length > 0) return { directory, files: files.map(inWork) };
    const problem = found.find((file) => file.path === path)?.problem;
    const [hint] = await this.missing(directory, [path], []);
    throw new MusterError('NOT_FOUND', 'the task did not produce this file', {
      details: problem === undefined ? (hint ?? path) : `${path} (${problem})`,
    });
  }

  async stream(
    directory: string,
    files: readonly ProducedFile[],
    isPacked: boolean,
  ): Promise<FileStream> {
    const [file] = files;
    const { sizeBytes, content } =
      isPacked || file === undefined
        ? archiveOf(directory, files)
        : { sizeBytes: file.sizeBytes, content: fileChunks(directory, file) };
    return { sizeBytes, body: Readable.from(content, { objectMode: false }) };
  }

  async delete(key: AttemptKey): Promise<void> {
    const directory = this.#endedDirectory(key);
    this.#retainedWork.forget(directory);
    this.#ended.forget(directory);
    if (await exists(directory)) await this.#discard(directory);
  }

  async readLog(directory: string, stream: OutputStream, range: LogRange): Promise<LogStream> {
    // The attempt may be moved to `ended` before the file is opened.
    const later = join(this.#root, 'ended', basename(directory));
    const begin = () =>
      Math.max(...[directory, later].map((each) => firstRetainedOffset(each, stream)));
    const paths = [join(directory, stream), join(later, stream)] as const;
    const tailOffset = logBytes(directory, stream) - (range.tailBytes ?? Infinity);
    const offsetBytes = Math.max(range.offsetBytes, tailOffset, begin());
    return { offsetBytes, body: followFile(paths, offsetBytes, range.ended, this.#clock, begin) };
  }

  #endedDirectory(key: AttemptKey): string {
    return join(this.#root, 'ended', nameOf(key));
  }

  #active(key: AttemptKey): string {
    return join(this.#root, 'active', nameOf(key));
  }

  async #discard(directory: string): Promise<void> {
    this.#moveCount += 1;
    const target = join(this.#root, 'trash', `${process.pid}-${this.#moveCount}`);
    await rename(directory, target).catch(async (error: unknown) => {
      // Moving a directory requires write permission on the directory itself.
      if (!(error instanceof Error && 'code' in error && error.code === 'EACCES')) return;
      await chmod(directory, 0o700).catch(() => {});
      await rename(directory, target).catch(() => {});
    });
    this.#cancelEmptying ??= this.#clock.after(trashMs, () => void this.#emptyTrash());
  }

  /**
   * One subprocess deletes all directories, which is faster than per-file calls and off the event
   * loop.
   */
  #emptyTrash(): Promise<void> {
    this.#cancelEmptying?.();
    this.#cancelEmptying = null;
    return emptyDirectory(join(this.#root, 'trash'));
  }
}

/** Makes a source that is relative to `work/` relative to the attempt's directory. */
function inWork(file: ProducedFile): ProducedFile {
  return { ...file, source: `work/${file.source}` };
}

/** The current size of a log, or 0 if it does not exist yet. */
function logBytes(directory: string, stream: OutputStream): number {
  // A synchronous call is cheap here, because the recently written inode is cached.
  const found = lstatSync(join(directory, stream), { throwIfNoEntry: false });
  return found?.isFile() ? found.size : 0;
}

function nameOf({ taskId, attempt }: AttemptKey): string {
  if (!/^[A-Za-z0-9_-]{1,64}$/.test(taskId)) {
    throw new MusterError('INVALID_ARGUMENT', 'the task id is not a valid file name', {
      details: JSON.stringify(taskId.slice(0, 80)),
    });
  }
  return `${taskId}.${attempt}`;
}

function pathEscapes(path: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'an input path must be inside the working directory', {
    details: JSON.stringify(path.slice(0, 200)),
  });
}

function notRetained(): MusterError {
  return new MusterError('NOT_FOUND', 'the node has no retained files for this task', {
    details:
      'files are retained for one day if outputs could not be stored, unless the disk is nearly full',
  });
}

/** Reports a failure to create a directory as an error of the node, not of the task. */
function notWritable(error: unknown): MusterError {
  const { code, message, details = '' } = toMusterError(error);
  if (code === 'STORAGE_FULL' || code === 'RESOURCE_EXHAUSTED') return toMusterError(error);
  return new MusterError('UNAVAILABLE', 'this node cannot write to its task directory', {
    details: `${message}: ${details}`,
    cause: error,
  });
}

async function exists(path: string): Promise<boolean> {
  return (await stat(path).catch(() => undefined)) !== undefined;
}

/** Returns undefined if the directory is incomplete or corrupt. */
async function readAssignment(directory: string, name: string): Promise<Assignment | undefined> {
  try {
    // `create` wrote this file, in a directory that the daemon owns.
    const found = JSON.parse(
      await readFile(join(directory, 'assignment.json'), 'utf8'),
    ) as Assignment;
    return nameOf(found) === name && Array.isArray(found.spec.command) ? found : undefined;
  } catch {
    return undefined;
  }
}

async function readPauses(directory: string): Promise<Pauses> {
  try {
    // Written by `savePauses`.
    const found = JSON.parse(
      await readFile(join(directory, 'pauses.json'), 'utf8'),
    ) as Partial<Pauses>;
    const { totalMs = 0, ranMs = null } = found;
    return { totalMs, ranMs };
  } catch {
    return { totalMs: 0, ranMs: null };
  }
}
