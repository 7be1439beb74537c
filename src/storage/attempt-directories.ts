/**
 * The on-disk directories of attempts on a node: inputs, working files, logs and their cleanup. This code
 * is privileged. It leaves the content of `work/` to confined processes, apart from the progress file.
 */
import { basename, join, relative } from 'node:path/posix';
import { Readable } from 'node:stream';
import type { Assignment } from '../domain/tasks/assignment.ts';
import { taskLimits } from '../domain/tasks/limits.ts';
import type { OutputTail } from '../domain/tasks/outcome.ts';
import { progressFile } from '../domain/tasks/spec.ts';
import { writableCopiesDirectory } from '../drivers/images/model/image-paths.ts';
import type { AttemptKey } from '../drivers/ports.ts';
import {
  firstRetainedOffset,
  isLogFile,
  logBytes,
  type OutputStream,
} from '../drivers/process/oldest-output.ts';
import { bytesOfPath } from '../lib/byte-names.ts';
import { MusterError, toMusterError } from '../lib/errors.ts';
import { exactPattern } from '../lib/glob.ts';
import type { Clock } from '../lib/ports/clock.ts';
import { printable } from '../lib/printable.ts';
import type { Static, TSchema } from '../lib/schema.ts';
import { paddedBytes, tarEnd, tarHeader } from '../lib/tar.ts';
import { matches } from '../lib/validate.ts';
import type { Ending } from '../scheduler/attempt-result.ts';
import { type AttemptStorage, confinedStorage, type DirectoryHandle } from './attempt-storage.ts';
import { explainStartFailure, isStartFailure } from './failed-start.ts';
import { followFile } from './follow-file.ts';
import type {
  AttemptDirectories,
  Extracted,
  ExtractOptions,
  FailedStart,
  FileStream,
  LogRange,
  LogStream,
  PackedEnvironment,
  Pauses,
  ProducedFile,
  RetainedFiles,
  RetainedParts,
  Snapshot,
  SnapshotQuery,
  TreeLayout,
  UnfinishedAttempt,
} from './ports/attempt-directories.ts';
import { RetainedLogs, RetainedWork } from './retained-outputs.ts';
import { Snapshots } from './snapshots.ts';
import { writeWithHoles } from './sparse-files.ts';
import { WorkProcesses } from './work-processes.ts';
import { workOutputs } from './work-protocol.ts';

/** Delay before the trash is emptied, so that one process deletes many directories. */
const trashMs = 1000;

/** The archive that `pack` writes next to `work/`. */
const archiveName = 'outputs.tar';
/** The paths that `work/` had before the setup command. The file exists only until the directory is reset. */
const baselineName = 'before-setup';
const baselineBytesMax = 256 << 20;
const imageIdName = 'image-id';
const imageIdBytesMax = 1024;
/** Limit on the JSON files in an attempt's directory. */
const recordBytesMax = 64 << 20;
/** No file system reports a larger size for a directory that has never had entries. */
const emptyDirectoryBytesMax = 32 << 10;

export interface FileAttemptDirectoriesDeps {
  readonly root: string;
  readonly clock: Clock;
  /** Defaults to `confinedStorage`. */
  readonly storage?: AttemptStorage;
  readonly endedMax?: number;
  readonly endedBytesMax?: number;
}

/**
 * Stores each attempt in `<root>/<state>/<task>.<attempt>/`. The state is `active` until the result
 * is acknowledged, `ended` while logs or working files are retained, and `trash` until deletion.
 * Every move is a rename, so after a crash a directory is in exactly one state.
 *
 * The caller may be compromised, so every `directory`, `path` and `source` is untrusted.
 */
export class FileAttemptDirectories implements AttemptDirectories {
  readonly #root: string;
  readonly #clock: Clock;
  readonly #storage: AttemptStorage;
  readonly #ended: RetainedLogs;
  readonly #retainedWork: RetainedWork;
  /**
   * One pool of confined processes per phase, so that stalled transfers in one phase cannot block
   * the others.
   */
  readonly #processes: Readonly<Record<'inputs' | 'outputs' | 'retained', WorkProcesses>>;
  readonly #snapshots: Snapshots;
  #isWritable = true;
  #moveCount = 0;
  /** Cancels the timer that empties the trash. Null if no emptying is scheduled. */
  #cancelEmptying: (() => void) | null = null;
  #cleanup: Promise<void> = Promise.resolve();

  constructor(deps: FileAttemptDirectoriesDeps) {
    const { storage = confinedStorage } = deps;
    this.#storage = storage;
    this.#root = deps.root;
    this.#clock = deps.clock;
    this.#processes = {
      inputs: new WorkProcesses(deps.clock, storage.startInWork),
      outputs: new WorkProcesses(deps.clock, storage.startInWork),
      retained: new WorkProcesses(deps.clock, storage.startInWork),
    };
    this.#snapshots = new Snapshots(deps.clock);
    this.#retainedWork = new RetainedWork({
      storage,
      directory: join(deps.root, 'ended'),
      clock: deps.clock,
      discard: (directory) => this.clearWork(directory),
    });
    this.#ended = new RetainedLogs({
      storage,
      directory: join(deps.root, 'ended'),
      countMax: deps.endedMax ?? taskLimits.endedAttemptsMax,
      bytesMax: deps.endedBytesMax ?? taskLimits.endedOutputBytesMax,
      sizeBytes: (directory) => {
        using attempt = this.#storage.find(directory);
        const kept = (stream: OutputStream) =>
          attempt ? logBytes(attempt, stream) - firstRetainedOffset(attempt, stream) : 0;
        return kept('stdout') + kept('stderr');
      },
      discard: (directory) => this.#discard(directory),
    });
  }

  async start(): Promise<void> {
    // Mode 0711 lets an attempt's uid reach its own directory without listing the others.
    using root = await this.#storage.create(this.#root, 0o711);
    for (const place of ['active', 'ended', 'trash']) await root.makeDirectory(place, 0o711);
    // Make the trash private. A discarded working directory is still owned by its uid, which a
    // later attempt may reuse.
    await root.chmod('trash', 0o700);
    await this.#ended.start();
    await this.#retainedWork.start();
    if ((await root.list('trash')).length > 0) void this.#emptyTrash();
    await this.reclaimSpace();
  }

  stop(): void {
    this.#retainedWork.stop();
    this.#snapshots.closeAll();
    for (const processes of Object.values(this.#processes)) processes.stop();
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
    try {
      using root = this.#storage.open(this.#root);
      // The directory may already exist if a previous daemon was killed at this point.
      await root.makeDirectory('active/trial', 0o700);
      await root.remove('active/trial');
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
    const name = this.#nameOf(directory);
    try {
      await this.reclaimSpace();
      using root = this.#storage.open(this.#root);
      if (root.stat(name)) await this.#reset(directory);
      await root.makeDirectory(`${name}/work`, 0o700);
      await root.writeFile(`${name}/assignment.json`, JSON.stringify(assignment), 0o600);
      return directory;
    } catch (error) {
      this.#isWritable = false;
      throw notWritable(error);
    }
  }

  /** Returns the directory of an ended attempt to its state before the launch, apart from the logs. */
  async #reset(directory: string): Promise<void> {
    using attempt = this.#open(directory);
    this.#endProcesses(directory);
    await attempt.chmod('', 0o700);
    for (const name of await attempt.list())
      if (!isLogFile(name)) await this.#discard(join(directory, name));
  }

  async unfinished() {
    const found: UnfinishedAttempt[] = [];
    using root = this.#storage.open(this.#root);
    for (const name of await root.list('active')) {
      const directory = join(this.#root, 'active', name);
      const assignment = await readAssignment(root, `active/${name}`);
      if (assignment) {
        const pauses = await readPauses(root, `active/${name}`);
        const isInSetup = root.stat(`active/${name}/${baselineName}`) !== undefined;
        const ending = await readEnding(root, `active/${name}`);
        found.push({ assignment, directory, pauses, isInSetup, ...(ending && { ending }) });
      } else await this.#retireDamaged(name);
    }
    return found;
  }

  /**
   * Retires an attempt whose assignment is unreadable, and keeps its logs. A power cut can leave a
   * completed attempt in this state, because only its logs were synced.
   */
  async #retireDamaged(name: string): Promise<void> {
    const [, taskId, attempt] = /^([\w-]+)\.(\d+)$/.exec(name) ?? [];
    const directory = join(this.#root, 'active', name);
    if (
      taskId !== undefined &&
      ['stdout', 'stderr'].some((log) => this.#has(join(directory, log)))
    ) {
      const key = { taskId, attempt: Number(attempt) };
      await this.#retire(key, { output: true, work: false }).catch(() => {});
    }
    await this.#discard(directory);
  }

  async savePauses(directory: string, pauses: Pauses): Promise<void> {
    using attempt = this.#open(directory);
    await attempt.replaceFile('pauses.json', JSON.stringify(pauses), 0o600);
  }

  async saveEnding(directory: string, ending: Ending): Promise<void> {
    using attempt = this.#open(directory);
    await attempt.replaceFile('ending.json', JSON.stringify(ending), 0o600);
  }

  async saveImageId(directory: string, id: string): Promise<void> {
    using attempt = this.#open(directory);
    await attempt.replaceFile(imageIdName, id, 0o600);
  }

  async imageIdOf(directory: string): Promise<string | undefined> {
    using attempt = this.#open(directory);
    return (await attempt.read(imageIdName, imageIdBytesMax))?.bytes.toString();
  }

  async progressOf(directory: string): Promise<string | null> {
    using attempt = this.#find(directory);
    const end = await attempt?.read(`work/${progressFile}`, taskLimits.progressBytesMax, 'end');
    if (!end) return null;
    // Reject a hard link to another user's file. Skip the check if root owns `work`, which happens
    // only for containers: any user may write there, and no host file can be linked.
    const owner = attempt?.stat('work')?.uid;
    if (owner !== 0 && end.stats.uid !== owner) return null;
    const lines = end.bytes.toString().split(/[\r\n]+/);
    // Skip the last line, which may be incomplete.
    const line = lines.slice(0, -1).findLast((one) => one.trim() !== '');
    return line === undefined ? null : printable(line.trim());
  }

  async locate(key: AttemptKey): Promise<string | undefined> {
    return [this.#active(key), this.#endedDirectory(key)].find((directory) => this.#has(directory));
  }

  async placeInput(
    directory: string,
    path: string,
    content: Readable,
    mode: number,
  ): Promise<void> {
    const input = { path, mode, body: content };
    await this.#processes.inputs.write(this.#checked(directory), 'place', input);
  }

  async extract(
    directory: string,
    archive: Readable,
    { kind, ...options }: ExtractOptions,
  ): Promise<Extracted> {
    const times = kind === 'sync' && { modifiedAt: this.#syncTimeOf(directory) };
    const input = { ...options, ...times, body: archive };
    const output = await this.#processes.inputs.write(this.#checked(directory), 'extract', input);
    return checkOutput(workOutputs.extracted, output);
  }

  /**
   * The modification time of an attempt's synced files, in seconds since 1970. It precedes the launch, so
   * it identifies the files that the task has not changed.
   */
  #syncTimeOf(directory: string): number {
    using attempt = this.#open(directory);
    return Math.floor((attempt.stat('assignment.json')?.mtimeMs ?? 0) / 1000);
  }

  async beginSetup(directory: string): Promise<void> {
    using attempt = this.#open(directory);
    await using baseline = await attempt.createFile(baselineName, 0o600);
    const { body } = await this.#processes.inputs.open(directory, 'list', {});
    await writeWithHoles(baseline, limited(body, baselineBytesMax));
  }

  async packSetup(directory: string): Promise<PackedEnvironment> {
    using attempt = this.#open(directory);
    await using baseline = await attempt.openFile(baselineName);
    const input = { body: baseline.createReadStream({ autoClose: false }) };
    const { body: source, ...output } = await this.#readersOf(directory).open(
      directory,
      'packSetup',
      input,
    );
    const { sizeBytes, isEmpty, hasCopyOfCode } = checkOutput(workOutputs.environment, output);
    const body = Readable.from(limited(source, sizeBytes), { objectMode: false });
    body.once('close', () => source.destroy());
    return { sizeBytes, isEmpty, hasCopyOfCode, body };
  }

  async placeLayout(directory: string, layout: TreeLayout): Promise<void> {
    await this.#processes.inputs.query(this.#checked(directory), 'placeLayout', layout);
  }

  async openSnapshot(directory: string, query: SnapshotQuery): Promise<Snapshot> {
    using work = this.#storage.openWork(this.#checked(directory));
    return await this.#snapshots.open(work, query);
  }

  async readSnapshot(id: number, index: number | null): Promise<FileStream> {
    const files = this.#snapshots.filesOf(id);
    const sizeBytes = index === null ? archiveBytes(files) : (files[index]?.sizeBytes ?? 0);
    const chunks = limited(this.#snapshots.read(id, index), sizeBytes);
    return { sizeBytes, body: Readable.from(chunks, { objectMode: false }) };
  }

  async closeSnapshot(id: number): Promise<void> {
    this.#snapshots.close(id);
  }

  async collect(directory: string, globs: readonly string[]): Promise<readonly ProducedFile[]> {
    return await this.#collect(directory, { globs });
  }

  async #collect(
    directory: string,
    selection: { readonly globs: readonly string[]; readonly exceptModifiedAt?: number },
  ): Promise<readonly ProducedFile[]> {
    const query = { aliases: this.#aliasesOf(directory), ...selection };
    const found = await this.#readersOf(directory).query(directory, 'collect', query);
    return checkOutput(workOutputs.files, found).map((file) => ({
      ...file,
      source: `work/${file.source}`,
    }));
  }

  async tail(directory: string, stream: OutputStream): Promise<OutputTail> {
    using attempt = this.#find(directory);
    const size = attempt ? logBytes(attempt, stream) : 0;
    // Most attempts leave stdout or stderr empty.
    const end =
      size === 0 ? undefined : await attempt?.read(stream, taskLimits.outputTailBytesMax, 'end');
    // Flush a log that is longer than its tail. The controller stores only the tail, so the rest
    // must survive a power cut on this node. A failed flush does not fail the attempt.
    if (size > taskLimits.outputTailBytesMax) await attempt?.sync(stream).catch(() => {});
    return {
      size_bytes: end?.stats.size ?? size,
      tail_base64: end?.bytes.toString('base64') ?? '',
    };
  }

  async clearWork(directory: string): Promise<void> {
    this.#endProcesses(this.#checked(directory));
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
    this.#endProcesses(directory);
    if (!keep.output && !keep.work) return this.#discard(directory);
    // Delete temporary files early, because they may be large.
    const temporary = ['tmp', writableCopiesDirectory, archiveName];
    const unneeded = keep.work ? temporary : [...temporary, 'work'];
    await Promise.all(unneeded.map((name) => this.#discard(join(directory, name))));
    const ended = this.#endedDirectory(key);
    using root = this.#storage.open(this.#root);
    await root.rename(this.#nameOf(directory), this.#nameOf(ended));
    if (keep.work) await this.#retainedWork.add(ended);
    await this.#ended.add(ended);
  }

  async pack(directory: string, files: readonly ProducedFile[]): Promise<ProducedFile> {
    const { sizeBytes, body } = await this.stream(directory, files, true);
    if (sizeBytes > taskLimits.blobBytesMax) throw archiveTooLarge(sizeBytes);
    using attempt = this.#open(directory);
    await attempt.remove(archiveName);
    await using archive = await attempt.createFile(archiveName, 0o600);
    await writeWithHoles(archive, body);
    return { path: archiveName, source: archiveName, sizeBytes, mode: 0o644 };
  }

  async explainStartFailure(directory: string, failed: FailedStart): Promise<string | undefined> {
    const { exitCode } = failed;
    if (!isStartFailure(exitCode)) return undefined;
    if (await this.#hasNoFiles(directory))
      return await explainStartFailure(failed, async () => undefined);
    const found = await this.#readersOf(directory).query(directory, 'explain', {
      ...failed,
      exitCode,
    });
    return checkOutput(workOutputs.texts, found)[0];
  }

  async #hasNoFiles(directory: string): Promise<boolean> {
    using attempt = this.#open(directory);
    // Check the size first, because listing a huge directory could exhaust this process's memory.
    if ((attempt.stat('work')?.size ?? 0) > emptyDirectoryBytesMax) return false;
    return (await attempt.list('work').catch(() => [])).length === 0;
  }

  async missing(directory: string, globs: readonly string[], paths: readonly string[]) {
    const query = { aliases: this.#aliasesOf(directory), globs, paths };
    return checkOutput(
      workOutputs.texts,
      await this.#readersOf(directory).query(directory, 'missing', query),
    );
  }

  async retainedFiles(key: AttemptKey, path: string, isPattern: boolean): Promise<RetainedFiles> {
    const directory = this.#endedDirectory(key);
    if (!this.#retainedWork.has(directory) || !this.#has(join(directory, 'work')))
      throw notRetained();
    using root = this.#storage.open(this.#root);
    const assignment = await readAssignment(root, this.#nameOf(directory));
    const found = await this.#collect(directory, {
      globs: [isPattern ? path : exactPattern(path)],
      // Skip synced files that the task did not change, because downloading them would overwrite the
      // user's later edits.
      ...(isPattern && assignment?.spec.sync && { exceptModifiedAt: this.#syncTimeOf(directory) }),
    });
    const inputPaths = new Set(assignment?.spec.inputs?.map((input) => input.path));
    const isSelected = (file: ProducedFile) =>
      file.path === path || (isPattern && !inputPaths.has(file.path));
    const files = found.filter((file) => file.problem === undefined && isSelected(file));
    if (files.length > 0) return { directory, files };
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
    if (!isPacked && file?.source === archiveName) {
      using attempt = this.#open(directory);
      return {
        sizeBytes: file.sizeBytes,
        body: (await attempt.openFile(archiveName)).createReadStream(),
      };
    }
    const plain = isPacked ? undefined : file;
    const sizeBytes = plain?.sizeBytes ?? archiveBytes(files);
    const request = { files: (plain ? [plain] : files).map(relativeToWork), isPacked: !plain };
    const chunks = this.#readersOf(directory).read(directory, request);
    return { sizeBytes, body: Readable.from(limited(chunks, sizeBytes), { objectMode: false }) };
  }

  async delete(key: AttemptKey): Promise<void> {
    const directory = this.#endedDirectory(key);
    this.#retainedWork.forget(directory);
    this.#ended.forget(directory);
    if (this.#has(directory)) await this.#discard(directory);
  }

  async readLog(directory: string, stream: OutputStream, range: LogRange): Promise<LogStream> {
    // The attempt may have been retired since the caller located it.
    const attempt =
      this.#find(directory) ?? this.#find(join(this.#root, 'ended', basename(directory)));
    if (!attempt) return { offsetBytes: range.offsetBytes, body: Readable.from([]) };
    const begin = () => firstRetainedOffset(attempt, stream);
    const tailOffset = logBytes(attempt, stream) - (range.tailBytes ?? Infinity);
    const offsetBytes = Math.max(range.offsetBytes, tailOffset, begin());
    return {
      offsetBytes,
      body: followFile(
        { directory: attempt, name: stream },
        offsetBytes,
        range.ended,
        this.#clock,
        begin,
      ),
    };
  }

  /** Returns the path relative to the root. Throws unless it is the path of an attempt's directory. */
  #nameOf(directory: string): string {
    const name = relative(this.#root, directory);
    if (/^(active|ended)\/[\w-]+\.\d+$/.test(name) && join(this.#root, name) === directory)
      return name;
    throw new MusterError('INVALID_ARGUMENT', 'the path is not the directory of an attempt', {
      details: JSON.stringify(directory.slice(0, 200)),
    });
  }

  #checked(directory: string): string {
    return join(this.#root, this.#nameOf(directory));
  }

  #open(directory: string): DirectoryHandle {
    return this.#storage.open(this.#checked(directory));
  }

  #find(directory: string): DirectoryHandle | undefined {
    return this.#storage.find(this.#checked(directory));
  }

  #has(path: string): boolean {
    using root = this.#storage.find(this.#root);
    return root?.stat(relative(this.#root, path)) !== undefined;
  }

  /** The paths of the working directory in a sandbox, and on the host while the task was running. */
  #aliasesOf(directory: string): readonly string[] {
    using root = this.#storage.open(this.#root);
    const work = join('active', basename(directory), 'work');
    return [join(this.#root, work), join(root.realPath(), work), '/work'];
  }

  /**
   * Returns the pool of confined processes that read this attempt's files. Also ends the process
   * that placed its inputs, which is no longer needed.
   */
  #readersOf(directory: string): WorkProcesses {
    const { inputs, outputs, retained } = this.#processes;
    inputs.end(directory);
    return this.#nameOf(directory).startsWith('ended/') ? retained : outputs;
  }

  #endProcesses(directory: string): void {
    for (const processes of Object.values(this.#processes)) processes.end(directory);
  }

  #endedDirectory(key: AttemptKey): string {
    return join(this.#root, 'ended', nameOf(key));
  }

  #active(key: AttemptKey): string {
    return join(this.#root, 'active', nameOf(key));
  }

  async #discard(directory: string): Promise<void> {
    this.#moveCount += 1;
    this.#endProcesses(directory);
    using root = this.#storage.find(this.#root);
    const [name, target] = [
      relative(this.#root, directory),
      `trash/${process.pid}-${this.#moveCount}`,
    ];
    await root?.rename(name, target).catch(async (error: unknown) => {
      // Moving a directory requires write permission on the directory itself.
      if (!(error instanceof Error && 'code' in error && error.code === 'EACCES')) return;
      await root.chmod(name, 0o700).catch(() => {});
      await root.rename(name, target).catch(() => {});
    });
    this.#cancelEmptying ??= this.#clock.after(trashMs, () => void this.#emptyTrash());
  }

  /**
   * Empties the trash with one subprocess, which is faster than per-file calls and does not block
   * the event loop. Never rejects.
   */
  async #emptyTrash(): Promise<void> {
    this.#cancelEmptying?.();
    this.#cancelEmptying = null;
    using root = this.#storage.find(this.#root);
    await root?.empty('trash');
  }
}

/** Makes the source relative to `work/`. The confined process cannot reach anything else. */
function relativeToWork(file: ProducedFile): ProducedFile {
  if (file.source.startsWith('work/'))
    return { ...file, source: file.source.slice('work/'.length) };
  throw new MusterError('INVALID_ARGUMENT', 'an output file must be inside the working directory', {
    details: JSON.stringify(file.source.slice(0, 200)),
  });
}

function checkOutput<Schema extends TSchema>(schema: Schema, output: unknown): Static<Schema> {
  if (matches(schema, output)) return output;
  throw invalidOutput();
}

/** Throws if the confined process sends more than the announced size. */
async function* limited(
  chunks: AsyncIterable<Uint8Array>,
  sizeBytes: number,
): AsyncGenerator<Uint8Array> {
  let left = sizeBytes;
  for await (const chunk of chunks) {
    left -= chunk.length;
    if (left < 0) throw invalidOutput();
    yield chunk;
  }
}

function invalidOutput(): MusterError {
  return new MusterError(
    'INTERNAL',
    "the process that handles the task's files sent an invalid response",
  );
}

/** The size of the tar archive of the files. */
function archiveBytes(files: readonly Omit<ProducedFile, 'source'>[]): number {
  const sizes = files.map(({ path, sizeBytes, mode }) => {
    return tarHeader({ name: bytesOfPath(path), sizeBytes, mode }).length + paddedBytes(sizeBytes);
  });
  return sizes.reduce((sum, size) => sum + size, tarEnd.length);
}

function archiveTooLarge(packedBytes: number): MusterError {
  return new MusterError('PAYLOAD_TOO_LARGE', 'the combined output files are too large', {
    details: `the archive would have ${packedBytes} bytes; the limit is ${taskLimits.blobBytesMax}`,
  });
}

function nameOf({ taskId, attempt }: AttemptKey): string {
  if (!/^[A-Za-z0-9_-]{1,64}$/.test(taskId)) {
    throw new MusterError('INVALID_ARGUMENT', 'the task id is not a valid file name', {
      details: JSON.stringify(taskId.slice(0, 80)),
    });
  }
  return `${taskId}.${attempt}`;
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

/** Throws if the file is missing or is not JSON. */
async function readJson(root: DirectoryHandle, path: string): Promise<unknown> {
  return JSON.parse(String((await root.read(path, recordBytesMax))?.bytes));
}

/** Returns undefined if the directory is incomplete or corrupt. */
async function readAssignment(
  root: DirectoryHandle,
  name: string,
): Promise<Assignment | undefined> {
  try {
    // `create` wrote this file, in a directory that the daemon owns.
    const found = (await readJson(root, `${name}/assignment.json`)) as Assignment;
    return nameOf(found) === basename(name) && Array.isArray(found.spec.command)
      ? found
      : undefined;
  } catch {
    return undefined;
  }
}

async function readEnding(root: DirectoryHandle, name: string): Promise<Ending | undefined> {
  // Written by `saveEnding`.
  return (await readJson(root, `${name}/ending.json`).catch(() => undefined)) as Ending | undefined;
}

async function readPauses(root: DirectoryHandle, name: string): Promise<Pauses> {
  try {
    // Written by `savePauses`.
    const found = (await readJson(root, `${name}/pauses.json`)) as Partial<Pauses>;
    const { totalMs = 0, ranMs = null } = found;
    return { totalMs, ranMs };
  } catch {
    return { totalMs: 0, ranMs: null };
  }
}
