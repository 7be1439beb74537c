/**
 * The on-disk directories of attempts on a node: inputs, working files, logs and their cleanup. This code
 * is privileged. It leaves the content of `work/` to file processes, apart from the progress file.
 */

import { constants } from 'node:fs';
import { basename, join, relative } from 'node:path/posix';
import { Readable } from 'node:stream';
import type { Assignment } from '../../domain/tasks/assignment.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import {
  decodeMarks,
  encodeMarks,
  type LogName,
  markBytes,
  marksMax,
  resultMarksMax,
  thinMarks,
} from '../../domain/tasks/log-times.ts';
import { progressFile } from '../../domain/tasks/mount-points.ts';
import type { OutputTail } from '../../domain/tasks/outcome.ts';
import type { ItemEnd, ItemLedger } from '../../execution/exec-driver/items/item-ledger.ts';
import {
  firstRetainedOffset,
  isLogFile,
  logBytes,
  type OutputStream,
} from '../../execution/exec-driver/output/oldest-output.ts';
import { writableCopiesDirectory } from '../../execution/images/model/image-paths.ts';
import { sizeOfSmallFile } from '../../execution/model/small-files.ts';
import { hasOverlay, readTrees } from '../../execution/mounts/work-overlay.ts';
import type { AttemptKey } from '../../execution/ports.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { printable } from '../../lib/printable.ts';
import { Slots } from '../../lib/slots.ts';
import { startConfinedHelper } from '../../lib/system/confined-process.ts';
import { readBootId } from '../../lib/system/process-table.ts';
import type { Ending } from '../scheduler/attempt-result.ts';
import { AccountDirectories } from './account-directories.ts';
import { type AttemptStorage, confinedStorage, type DirectoryHandle } from './attempt-storage.ts';
import type { HoldQuery } from './hold-files.ts';
import { endsWithFiles, mayLackDirectory, startsWithFiles } from './model/work-use.ts';
import { OnlyCopyDirectories } from './only-copies.ts';
import type {
  AttemptDirectories,
  ExitSummary,
  FileProcessFacts,
  LogFile,
  Pauses,
  RetainedAttempt,
  RetainedParts,
  SnapshotQuery,
  TreeEviction,
  UnfinishedAttempt,
  WrittenFiles,
} from './ports/attempt-directories.ts';
import { RetainedLogs, RetainedWork } from './retained-outputs.ts';
import { findWrittenFiles } from './written-files.ts';

/** Delay before the trash is emptied, so that one process deletes many directories. */
const trashMs = 1000;

/** Marks an attempt whose process is the setup command. The file exists only until the directory is reset. */
const setupMarkName = 'before-setup';
/** Marks a bundled attempt until its launch. It holds the boot id, as a power cut can undo a deletion. */
const waitMarkName = 'waiting';
/** Limit on the JSON files in an attempt's directory. */
const recordBytesMax = 64 << 20;
/** How long the report of an exit waits for the working directory to change its owner. */
const lendOutputsMsMax = 1000;
/** The usual unit in which files take disk space. */
const blockBytes = 4096;
const snapshotLimits = {
  name: "the process that reads the task's files",
  memoryBytesMax: 512 << 20,
  /** Long enough for a large checkpoint on a slow link. */
  timeoutMs: 24 * 3_600_000,
};

export interface FileAttemptDirectoriesDeps {
  readonly root: string;
  readonly clock: Clock;
  /** Defaults to `confinedStorage`. */
  readonly storage?: AttemptStorage;
  /** Shared with the exec driver. If absent, every attempt gets its directory at once. */
  readonly items?: ItemLedger;
  /** Called before the working directory of an attempt is deleted. See `ReplicaFiles.keep`. */
  readonly keepFiles?: (directory: string) => Promise<void>;
  readonly endedMax?: number;
  readonly endedBytesMax?: number;
}

/**
 * Stores each attempt in `<root>/<state>/<task>.<attempt>/`. The state is `active` until the result
 * is acknowledged, `ended` while logs or working files are retained, and `trash` until deletion.
 * Every move is a rename, so after a crash a directory is in exactly one state.
 *
 * The caller may be compromised, so every `directory` is untrusted.
 */
export class FileAttemptDirectories implements AttemptDirectories {
  readonly #root: string;
  readonly #clock: Clock;
  readonly #storage: AttemptStorage;
  readonly #items: ItemLedger | undefined;
  readonly #onlyCopies: OnlyCopyDirectories;
  readonly #ended: RetainedLogs;
  readonly #retainedWork: RetainedWork;
  readonly accounts: AccountDirectories;
  readonly #keepFiles: FileAttemptDirectoriesDeps['keepFiles'];
  /** The accounts of the attempts whose outputs are read after the exit, by directory. */
  readonly #withOutputs = new Map<string, string>();
  /** When each attempt of this process was launched, by directory. */
  readonly #launchedAt = new Map<string, number>();
  readonly #snapshotSlots = new Slots(taskLimits.snapshotsMax);
  /** Undefined if the system has no boot ids. */
  #bootId: string | undefined;
  #isWritable = true;
  #moveCount = 0;
  /** Cancels the timer that empties the trash. Null if no emptying is scheduled. */
  #cancelEmptying: (() => void) | null = null;
  #cleanup: Promise<void> = Promise.resolve();

  constructor(deps: FileAttemptDirectoriesDeps) {
    const { storage = confinedStorage } = deps;
    this.#storage = storage;
    this.#root = deps.root;
    this.#items = deps.items;
    this.#clock = deps.clock;
    const discard = (path: string) => this.#discard(path);
    this.accounts = new AccountDirectories({ root: deps.root, storage, discard });
    this.#keepFiles = deps.keepFiles;
    this.#retainedWork = new RetainedWork({
      storage,
      directory: join(deps.root, 'ended'),
      clock: deps.clock,
      discard: (directory) => this.clearWork(directory),
    });
    this.#onlyCopies = new OnlyCopyDirectories(storage);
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
      discard: (directory) => this.#discardAttempt(directory),
    });
  }

  async start(): Promise<void> {
    // Mode 0711 lets an attempt's uid reach its own directory without listing the others.
    using root = await this.#storage.create(this.#root, 0o711);
    for (const place of ['active', 'ended', 'trash']) await root.makeDirectory(place, 0o711);
    // Make the trash private. A discarded working directory is still owned by its uid, which a
    // later attempt may reuse.
    await root.chmod('trash', 0o700);
    const bootId = await readBootId();
    if (bootId !== '-') this.#bootId = bootId;
    await this.#items?.recover();
    await this.accounts.start();
    await this.#ended.start();
    await this.#retainedWork.start();
    await this.#onlyCopies.start(join(this.#root, 'ended'));
    for (const directory of this.#onlyCopies.directories) {
      this.#retainedWork.forget(directory);
      this.#ended.forget(directory);
    }
    if ((await root.list('trash')).length > 0) void this.#emptyTrash();
    await this.reclaimSpace();
  }

  stop(): void {
    this.#items?.close();
    this.#retainedWork.stop();
    this.accounts.stop();
    if (this.#cancelEmptying) void this.#emptyTrash();
  }

  get isWritable(): boolean {
    return this.#isWritable;
  }

  async reclaimSpace(): Promise<boolean> {
    if (!this.#isWritable) await this.#probeWritable();
    await this.#retainedWork.applyQuota();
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
    const { spec, account = '' } = assignment;
    if (this.#isWritable && mayLackDirectory(assignment) && this.#items?.add(directory, assignment))
      return directory;
    const name = this.#nameOf(directory);
    try {
      await this.reclaimSpace();
      using root = this.#storage.open(this.#root);
      if (root.stat(name)) await this.#reset(directory);
      await root.makeDirectory(`${name}/work`, 0o700);
      await root.writeFile(`${name}/assignment.json`, JSON.stringify(assignment), 0o600);
      if (assignment.bundle !== undefined && this.#bootId !== undefined)
        await root.writeFile(`${name}/${waitMarkName}`, this.#bootId, 0o600);
      if (startsWithFiles(spec)) await this.accounts.lend(directory, account);
      if (endsWithFiles(spec)) this.#withOutputs.set(directory, account);
      return directory;
    } catch (error) {
      this.#isWritable = false;
      throw notWritable(error);
    }
  }

  /** Returns the directory of an ended attempt to its state before the launch, apart from the logs. */
  async #reset(directory: string): Promise<void> {
    using attempt = this.#open(directory);
    await this.#releaseWork(directory);
    await attempt.chmod('', 0o700);
    for (const name of await attempt.list())
      if (!isLogFile(name)) await this.#discard(join(directory, name));
  }

  async unfinished() {
    const found: UnfinishedAttempt[] = [];
    using root = this.#storage.open(this.#root);
    for (const [directory, item] of this.#items?.entries() ?? []) {
      const assignment = item.assignment as Assignment; // Written by `create`.
      found.push({
        assignment,
        directory,
        pauses: { totalMs: 0, ranMs: null },
        isInSetup: false,
        isUnstarted: !item.spare,
      });
    }
    for (const name of await root.list('active')) {
      const directory = join(this.#root, 'active', name);
      const assignment = await readAssignment(root, `active/${name}`);
      if (assignment) {
        const pauses = await readPauses(root, `active/${name}`);
        const isInSetup = root.stat(`active/${name}/${setupMarkName}`) !== undefined;
        const ending = await readEnding(root, `active/${name}`);
        const mark = await root.read(`active/${name}/${waitMarkName}`, blockBytes);
        const isUnstarted = mark !== undefined && String(mark.bytes) === this.#bootId;
        found.push({
          assignment,
          directory,
          pauses,
          isInSetup,
          ...(ending && { ending }),
          ...(isUnstarted && { isUnstarted }),
        });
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
    await this.#discardAttempt(directory);
  }

  async savePauses(directory: string, pauses: Pauses): Promise<void> {
    using attempt = this.#open(directory);
    await attempt.replaceFile('pauses.json', JSON.stringify(pauses), 0o600);
  }

  async saveEnding(directory: string, ending: Ending): Promise<void> {
    // It has no process that could react to the signal.
    if (this.#items?.isWaiting(directory) || this.#items?.get(directory)?.end) return;
    using attempt = this.#open(directory);
    await attempt.replaceFile('ending.json', JSON.stringify(ending), 0o600);
  }

  async progressOf(directory: string): Promise<string | null> {
    using attempt = this.#find(directory);
    const end = await attempt?.read(`work/${progressFile}`, taskLimits.progressBytesMax, 'end');
    if (!end) return null;
    // Reject a hard link to another user's file. Skip the check where no host file can be linked: in an
    // overlay, and if root owns `work`, which happens only for containers.
    const owner = attempt?.stat('work')?.uid;
    if (owner !== 0 && end.stats.uid !== owner && !hasOverlay(directory)) return null;
    const lines = end.bytes.toString().split(/[\r\n]+/);
    // Skip the last line, which may be incomplete.
    const line = lines.slice(0, -1).findLast((one) => one.trim() !== '');
    return line === undefined ? null : printable(line.trim());
  }

  async locate(key: AttemptKey): Promise<string | undefined> {
    this.ensure(this.#active(key));
    return [this.#active(key), this.#endedDirectory(key)].find((directory) => this.#has(directory));
  }

  async beginSetup(directory: string): Promise<void> {
    using attempt = this.#open(directory);
    await attempt.writeFile(setupMarkName, '', 0o600);
  }

  startFileProcess(account: string, socket: number): Promise<FileProcessFacts> {
    return this.accounts.startProcess(account, socket);
  }

  async lendWork(key: AttemptKey): Promise<void> {
    const directory = await this.locate(key);
    if (directory === undefined) throw notRetained();
    await this.#lend(directory);
  }

  async #lend(directory: string): Promise<void> {
    using root = this.#storage.open(this.#root);
    const assignment = await readAssignment(root, this.#nameOf(directory));
    if (assignment === undefined) throw notRetained();
    await this.accounts.lend(directory, assignment.account ?? '');
  }

  /**
   * Call this when an attempt has exited. Returns undefined unless it has outputs. Never rejects, and may
   * resolve early, because the daemon calls `lendWork` if the directory is not lent.
   */
  lendOutputs(key: AttemptKey): Promise<void> | undefined {
    const directory = this.#withOutputs.size > 0 ? this.#active(key) : '';
    const account = this.#withOutputs.get(directory);
    if (account === undefined) return undefined;
    const { promise, resolve } = Promise.withResolvers<void>();
    const cancel = this.#clock.after(lendOutputsMsMax, resolve);
    this.accounts.lend(directory, account).then(resolve, () => resolve());
    return promise.finally(cancel);
  }

  /** Call this before a launch. */
  async recallWork(directory: string): Promise<void> {
    if (this.accounts.isLent(directory)) await this.accounts.recall(directory);
  }

  /** Call this before the launch of a bundled attempt. See `UnfinishedAttempt.isUnstarted`. */
  async endWait(directory: string): Promise<void> {
    if (this.#bootId === undefined || this.#items?.get(directory)) return;
    using attempt = this.#open(directory);
    if (attempt.stat(waitMarkName)) await attempt.remove(waitMarkName);
  }

  /** Creates the directory if `create` has put that off. */
  ensure(directory: string): void {
    this.#items?.giveDirectory(directory);
  }

  recordLaunch(directory: string): void {
    const checked = this.#items?.get(directory) ? directory : this.#checked(directory);
    // Round up, because file times have fractions of a millisecond.
    this.#launchedAt.set(checked, this.#clock.wallNow() + 1);
  }

  async #releaseWork(directory: string): Promise<void> {
    this.#launchedAt.delete(directory);
    this.#withOutputs.delete(directory);
    await this.accounts.recall(directory);
    await this.#keepFiles?.(directory);
  }

  async startSnapshot(directory: string, query: SnapshotQuery, socket: number): Promise<void> {
    using attempt = Directory.open(this.#checked(directory));
    const hasTrees = (await readTrees(attempt)).length > 0;
    // After the exit, only the lent directory shows the trees. A loan may also be in progress.
    if (hasTrees ? !hasOverlay(directory) : this.accounts.isLent(directory))
      await this.#lend(directory);
    using root = Directory.open(this.#root);
    const loan = this.accounts.loanOf(directory);
    using work = loan === undefined ? attempt.openDirectory('work') : root.openDirectory(loan);
    if (hasTrees && work.stat()?.dev === attempt.stat()?.dev)
      throw new MusterError('CONFLICT', 'the working directory is being unmounted');
    await startConfinedHelper('__snapshot', {
      ...snapshotLimits,
      clock: this.#clock,
      slots: this.#snapshotSlots,
      directory: work,
      socket,
      argument: JSON.stringify({ ...query, isOverlay: hasTrees } satisfies HoldQuery),
    });
  }

  async evictTrees(eviction: TreeEviction): Promise<void> {
    using root = this.#storage.open(this.#root);
    const active = (await root.list('active')).map((name) => join(this.#root, 'active', name));
    const attempts = [
      ...active,
      ...this.#retainedWork.directories,
      ...this.#onlyCopies.directories,
    ];
    await this.accounts.evictTrees(eviction, attempts, this.#clock.wallNow());
    if (eviction.pressure === 'all' && this.#cancelEmptying) await this.#emptyTrash();
  }

  async summarize(directory: string): Promise<ExitSummary> {
    const { end } = this.#items?.get(directory) ?? {};
    if (end) {
      const summary = summaryOf(end);
      const tailOf = async (stream: OutputStream) =>
        end.longLogs?.includes(stream)
          ? await this.tail(this.#retiredPathOf(directory), stream)
          : summary[stream];
      const [stdout, stderr] = await Promise.all([tailOf('stdout'), tailOf('stderr')]);
      const hasRoom = end.files.length === 0 || (await this.reclaimSpace());
      return { ...summary, stdout, stderr, hasRoom };
    }
    const [written, stdout, stderr] = await Promise.all([
      this.#writtenIn(directory),
      this.tail(directory, 'stdout'),
      this.tail(directory, 'stderr'),
    ]);
    return { stdout, stderr, written, hasRoom: await this.reclaimSpace() };
  }

  async openItemFile(key: AttemptKey, path: string): Promise<number | undefined> {
    return this.#items?.openFile(this.#active(key), path);
  }

  async #writtenIn(directory: string): Promise<WrittenFiles> {
    const name = this.#nameOf(directory);
    using _ = await this.accounts.hold(directory);
    using root = this.#storage.open(this.#root);
    const loan = this.accounts.loanOf(directory);
    const work = loan === undefined || root.stat(`${name}/work`) ? `${name}/work` : loan;
    const createdAt = root.stat(`${name}/assignment.json`)?.mtimeMs ?? 0;
    // After an adoption, the launch is assumed to be early, so that no written file is missed.
    return await findWrittenFiles(
      root,
      work,
      createdAt,
      this.#launchedAt.get(directory) ?? createdAt,
    );
  }

  /** The size and the last bytes of an output stream. */
  async tail(directory: string, stream: OutputStream): Promise<OutputTail> {
    using attempt = this.#find(directory);
    const size = attempt ? logBytes(attempt, stream) : 0;
    // Most attempts leave stdout or stderr empty.
    const end =
      size === 0 ? undefined : await attempt?.read(stream, taskLimits.outputTailBytesMax, 'end');
    // Flush a log that is longer than its tail. The controller stores only the tail, so the rest
    // must survive a power cut on this node. A failed flush does not fail the attempt.
    if (size > taskLimits.outputTailBytesMax) await attempt?.sync(stream).catch(() => {});
    const name = `${stream}.times`;
    const index = end && attempt?.stat(name) && (await attempt.read(name, marksMax * markBytes));
    const marks = index && thinMarks(decodeMarks(index.bytes), resultMarksMax);
    return {
      ...(marks && { times_base64: encodeMarks(marks).toString('base64') }),
      size_bytes: end?.stats.size ?? size,
      tail_base64: end?.bytes.toString('base64') ?? '',
    };
  }

  async clearWork(directory: string): Promise<void> {
    if (this.#items?.get(directory)) return;
    await this.#releaseWork(this.#checked(directory));
    await Promise.all(
      ['work', 'tmp', writableCopiesDirectory].map((name) => this.#discard(join(directory, name))),
    );
  }

  async retire(key: AttemptKey, keep: RetainedParts): Promise<void> {
    const directory = this.#active(key);
    const { end } = this.#items?.get(directory) ?? {};
    const keepsLogs = keep.output && end?.longLogs !== undefined;
    if (this.#items?.isWaiting(directory) || (end && !keep.work && (keepsLogs || !keep.output))) {
      this.#launchedAt.delete(directory);
      this.#items?.remove(directory, { keepsLogs });
      if (!keepsLogs) return;
      await this.#retain(this.#endedDirectory(key), keep);
      return void (await this.reclaimSpace());
    }
    // An item needs space for its directory.
    if (this.#items?.get(directory)) await this.reclaimSpace();
    this.ensure(directory);
    await this.#retire(key, keep);
    // The attempt may have filled the disk. Free space now, so that the next task is not rejected.
    await this.reclaimSpace();
  }

  async #retire(key: AttemptKey, keep: RetainedParts): Promise<void> {
    const directory = this.#active(key);
    await this.#releaseWork(directory);
    await this.accounts.returnCopy(directory, keep.work);
    if (!keep.output && !keep.work) return this.#discard(directory);
    // Delete temporary files early, because they may be large.
    const temporary = ['tmp', writableCopiesDirectory];
    const unneeded = keep.work ? temporary : [...temporary, 'work'];
    await Promise.all(unneeded.map((name) => this.#discard(join(directory, name))));
    const ended = this.#endedDirectory(key);
    using root = this.#storage.open(this.#root);
    // After a power cut, an item can run again under its old number, and its first logs may remain.
    if (root.stat(this.#nameOf(ended))) await this.#discard(ended);
    await root.rename(this.#nameOf(directory), this.#nameOf(ended));
    await this.#retain(ended, keep);
  }

  async #retain(ended: string, keep: RetainedParts): Promise<void> {
    if (keep.isOnlyCopy) return await this.#onlyCopies.add(ended);
    if (keep.work) await this.#retainedWork.add(ended, keep.undeclaredBytes);
    await this.#ended.add(ended);
  }

  async onlyCopies(): Promise<readonly AttemptKey[]> {
    return this.#onlyCopies.keys;
  }

  async releaseOnlyCopy(key: AttemptKey): Promise<void> {
    const ended = this.#endedDirectory(key);
    if ((await this.#onlyCopies.remove(ended)) && this.#has(ended))
      await this.#retain(ended, { output: true, work: this.#hasWork(ended) });
  }

  #hasWork(directory: string): boolean {
    return this.accounts.isLent(directory) || this.#has(join(directory, 'work'));
  }

  async findRetained(key: AttemptKey): Promise<RetainedAttempt> {
    const directory = this.#endedDirectory(key);
    using root = this.#storage.open(this.#root);
    const name = this.#nameOf(directory);
    const isRetained =
      this.#retainedWork.has(directory) ||
      (this.#onlyCopies.has(directory) && this.#hasWork(directory));
    const assignment = isRetained && (await readAssignment(root, name));
    if (!assignment) throw notRetained();
    const createdAt = Math.floor((root.stat(`${name}/assignment.json`)?.mtimeMs ?? 0) / 1000);
    return { assignment, createdAt };
  }

  async delete(key: AttemptKey): Promise<void> {
    const directory = this.#endedDirectory(key);
    this.#retainedWork.forget(directory);
    this.#ended.forget(directory);
    await this.#onlyCopies.remove(directory);
    if (this.#has(directory)) await this.#discardAttempt(directory);
  }

  async openLog(
    directory: string,
    stream: LogName,
    isFollowed: boolean,
  ): Promise<LogFile | undefined> {
    const isLongLog = this.#items?.get(directory)?.end?.longLogs?.some((it) => it === stream);
    // The attempt may have been retired since the caller located it.
    using attempt =
      (isLongLog ? undefined : this.#find(directory)) ?? this.#find(this.#retiredPathOf(directory));
    if (!attempt) return undefined;
    const changes = isFollowed ? changesOf(attempt, stream) : Readable.from([]);
    try {
      const flags = constants.O_RDONLY | (isFollowed ? constants.O_CREAT : 0);
      const fd = attempt.openDescriptor(stream, 'file', flags);
      return { fd, startBytes: firstRetainedOffset(attempt, stream), changes };
    } catch {
      changes.destroy();
      return undefined;
    }
  }

  /**
   * Returns the path relative to the root, for a caller that needs the directory. Throws unless it is the
   * path of an attempt's directory.
   */
  #nameOf(directory: string): string {
    this.ensure(directory);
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

  #retiredPathOf(directory: string): string {
    return join(this.#root, 'ended', basename(directory));
  }

  #endedDirectory(key: AttemptKey): string {
    return join(this.#root, 'ended', nameOf(key));
  }

  #active(key: AttemptKey): string {
    return join(this.#root, 'active', nameOf(key));
  }

  async #discardAttempt(directory: string): Promise<void> {
    this.#retainedWork.forget(directory);
    await this.#releaseWork(directory);
    await this.#discard(directory);
  }

  async #discard(directory: string): Promise<void> {
    this.#moveCount += 1;
    using root = this.#storage.find(this.#root);
    const name = relative(this.#root, directory);
    const target = `trash/${process.pid}-${this.#moveCount}`;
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

function nameOf({ taskId, attempt }: AttemptKey): string {
  if (!/^[A-Za-z0-9_-]{1,64}$/.test(taskId)) {
    throw new MusterError('INVALID_ARGUMENT', 'the task id is not a valid file name', {
      details: JSON.stringify(taskId.slice(0, 80)),
    });
  }
  return `${taskId}.${attempt}`;
}

function summaryOf({ stdout, stderr, files: all, inputs }: ItemEnd): Omit<ExitSummary, 'hasRoom'> {
  const tailOf = (base64: string) => ({
    size_bytes: Buffer.byteLength(base64, 'base64'),
    tail_base64: base64,
  });
  const files = all.filter(({ path }) => !inputs.includes(path));
  const regular = files.filter((file) => sizeOfSmallFile(file) !== undefined);
  const written = {
    files: regular.map(({ path }) => ({ path, mayBeInput: false })),
    count: regular.length,
    diskBytes: all.reduce((sum, file) => sum + (sizeOfSmallFile(file) ?? 0) + blockBytes, 0),
  };
  return {
    stdout: tailOf(stdout),
    stderr: tailOf(stderr),
    written,
    files,
    unchangedInputs: inputs,
  };
}

function notRetained(): MusterError {
  return new MusterError('NOT_FOUND', 'the node has no retained files for this task', {
    details:
      'by-products and fetched files are retained for one day, unless the node needs their space earlier',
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
    return { totalMs: 0, ranMs: null, ...found };
  } catch {
    return { totalMs: 0, ranMs: null };
  }
}

/** See `LogFile.changes`. */
function changesOf(attempt: DirectoryHandle, name: string): Readable {
  const changes = new Readable({ read() {} });
  const notify = () => changes.readableLength === 0 && changes.push('.');
  const watcher = attempt.watch((changed) => (changed ?? name) === name && notify());
  watcher.on('error', notify);
  return changes.once('close', () => watcher.close());
}
