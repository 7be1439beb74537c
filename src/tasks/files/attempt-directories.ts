import { constants, lstatSync } from 'node:fs';
import {
  appendFile,
  chmod,
  copyFile,
  mkdir,
  readdir,
  readFile,
  rename,
  rm,
  rmdir,
  stat,
  writeFile,
} from 'node:fs/promises';
import { basename, join, posix } from 'node:path';
import type { Readable } from 'node:stream';
import { ownDirectory } from '../../drivers/images/writable-directories.ts';
import type { AttemptKey } from '../../drivers/ports.ts';
import { localPath } from '../../lib/byte-names.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { exactPattern } from '../../lib/glob.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { printable } from '../../lib/printable.ts';
import { emptyDirectory } from '../../lib/system/remove-tree.ts';
import type { Assignment } from '../model/executor.ts';
import type { OutputTail } from '../model/outcome.ts';
import { progressFile } from '../model/spec.ts';
import type {
  AttemptDirectories,
  FailedStart,
  KeptParts,
  KeptStream,
  Pauses,
  ProducedFile,
  UnfinishedAttempt,
} from '../ports/attempt-directories.ts';
import { archiveOf, collectFiles, missingOutputs, packFiles, piecesOf } from './collect-files.ts';
import { whyNotStarted } from './failed-start.ts';
import { followFile } from './follow-file.ts';
import { beginOfOutput, type OutputStream } from './oldest-output.ts';
import { openUntrusted } from './open-untrusted.ts';
import { EndedOutputs, KeptWork } from './retained-outputs.ts';

/** One process deletes all folders that came to the trash within this time. */
const trashMs = 1000;

/** How often a daemon may end while it looks for the outputs of one attempt, before none does any more. */
const endsWhileCollectingMax = 2;

export interface FileAttemptDirectoriesDeps {
  readonly root: string;
  readonly clock: Clock;
  readonly endedMax?: number;
  readonly endedBytesMax?: number;
}

/**
 * `<root>/active/<task>.<attempt>/` while it runs or its result is not acknowledged, `ended/` when its
 * output is more than what went with the result, `trash/` on the way out. Moves are renames, so that
 * a crash leaves a folder in exactly one of them.
 */
export class FileAttemptDirectories implements AttemptDirectories {
  readonly #root: string;
  readonly #clock: Clock;
  readonly #ended: EndedOutputs;
  readonly #keptWork: KeptWork;
  #isWritable = true;
  #moveCount = 0;
  /** Null: nothing waits in the trash. */
  #cancelEmptying: (() => void) | null = null;
  #makingRoom: Promise<void> = Promise.resolve();

  constructor(deps: FileAttemptDirectoriesDeps) {
    this.#root = deps.root;
    this.#clock = deps.clock;
    this.#keptWork = new KeptWork({
      place: join(deps.root, 'ended'),
      clock: deps.clock,
      discard: (directory) => this.clearWork(directory),
    });
    this.#ended = new EndedOutputs({
      place: join(deps.root, 'ended'),
      countMax: deps.endedMax ?? limits.endedAttemptsMax,
      bytesMax: deps.endedBytesMax ?? limits.endedOutputBytesMax,
      sizeBytes: (directory) => {
        const kept = (stream: OutputStream) =>
          this.sizeBytes(directory, stream) - this.beginBytes(directory, stream);
        return kept('stdout') + kept('stderr');
      },
      discard: (directory) => this.#discard(directory),
    });
  }

  async start(): Promise<void> {
    // 0711: an attempt's own uid must be able to reach its folder, and see no other.
    await mkdir(this.#root, { recursive: true, mode: 0o711 });
    for (const place of ['active', 'ended', 'trash']) {
      await mkdir(join(this.#root, place), { recursive: true, mode: 0o711 });
    }
    // A work folder still belongs to its uid, and a later attempt may have the same.
    await chmod(join(this.#root, 'trash'), 0o700);
    await this.#ended.start();
    await this.#keptWork.start();
    if ((await readdir(join(this.#root, 'trash'))).length > 0) void this.#emptyTrash();
    await this.makeRoom();
  }

  stop(): void {
    this.#keptWork.stop();
    if (this.#cancelEmptying) void this.#emptyTrash();
  }

  get isWritable(): boolean {
    return this.#isWritable;
  }

  async makeRoom(): Promise<boolean> {
    if (!this.#isWritable) await this.#tryToWrite();
    if (!this.#ended.isDiskLow()) return true;
    // One after the other: each sees what the one before has freed.
    const before = this.#makingRoom.catch(() => {});
    this.#makingRoom = (async () => {
      await before;
      if (this.#cancelEmptying) await this.#emptyTrash();
      if (await this.#keptWork.discardAll()) await this.#emptyTrash();
      if (await this.#ended.makeRoom()) await this.#emptyTrash();
    })();
    await this.#makingRoom;
    return !this.#ended.isDiskLow();
  }

  /** A disk may fail, or a file stand in the way, while there seems to be room. Never rejects. */
  async #tryToWrite(): Promise<void> {
    const trial = join(this.#root, 'active', 'trial');
    try {
      // What a daemon left that was killed just here is as good.
      await mkdir(trial).catch(() => undefined);
      await rmdir(trial);
      this.#isWritable = true;
    } catch {
      // Not yet.
    }
  }

  roomBytes(): number {
    return this.#ended.roomBytes();
  }

  async create(assignment: Assignment): Promise<string> {
    const directory = this.#active(assignment);
    try {
      await this.makeRoom();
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
    // In one go, so that a crash leaves the old ones or the new.
    const path = join(directory, 'pauses.json');
    await writeFile(`${path}.new`, JSON.stringify(pauses), { mode: 0o600 });
    await rename(`${path}.new`, path);
  }

  async progressOf(directory: string): Promise<string | null> {
    await using file = await openUntrusted(join(directory, 'work', progressFile));
    if (!file) return null;
    const { size } = await file.stat();
    const end = Buffer.alloc(Math.min(size, limits.progressBytesMax));
    const { bytesRead } = await file.read(end, 0, end.length, size - end.length);
    const lines = end.toString('utf8', 0, bytesRead).split(/[\r\n]+/);
    // What is being written has no end yet.
    const line = lines.slice(0, -1).findLast((one) => one.trim() !== '');
    return line === undefined ? null : printable(line.trim());
  }

  async locate(key: AttemptKey): Promise<string | undefined> {
    for (const directory of [this.#active(key), this.#endedDirectory(key)]) {
      if (await exists(directory)) return directory;
    }
    return undefined;
  }

  async placeInput(directory: string, path: string, source: string, mode: number): Promise<void> {
    const work = join(directory, 'work');
    const target = localPath(work, path);
    // Whoever has let it pass: this daemon writes there with all its rights.
    if (String(target).slice(work.length).split('/').includes('..')) throw leadsOut(path);
    await mkdir(localPath(work, posix.dirname(path)), { recursive: true });
    await copyFile(source, target, constants.COPYFILE_FICLONE | constants.COPYFILE_EXCL);
    await chmod(target, mode);
  }

  /**
   * What a task left may be made to bring down who looks at it, and the next daemon would look again. An end
   * at just this moment is no accident when it comes twice; one while the task runs says nothing about it.
   */
  async collect(directory: string, globs: readonly string[]): Promise<readonly ProducedFile[]> {
    const mark = join(directory, 'collecting');
    const { length: ends } = await readFile(mark, 'latin1').catch(() => '');
    if (ends >= endsWhileCollectingMax) {
      throw new MusterError('CONFLICT', `this node ended ${ends} times while it looked for them`, {
        details: globs.join(' ').slice(0, 1000),
      });
    }
    // On a full disk it goes without.
    await appendFile(mark, '.').catch(() => undefined);
    try {
      return await collectFiles(join(directory, 'work'), globs);
    } finally {
      await rm(mark, { force: true });
    }
  }

  sizeBytes(directory: string, stream: 'stdout' | 'stderr'): number {
    // No disk is asked: it was written a moment ago.
    const found = lstatSync(join(directory, stream), { throwIfNoEntry: false });
    return found?.isFile() ? found.size : 0;
  }

  beginBytes(directory: string, stream: OutputStream): number {
    return beginOfOutput(directory, stream);
  }

  async tail(directory: string, stream: OutputStream): Promise<OutputTail> {
    const size = this.sizeBytes(directory, stream);
    // Most attempts leave one of the two empty.
    if (size === 0) return { size_bytes: 0, tail_base64: '' };
    await using file = await openUntrusted(join(directory, stream));
    if (!file) return { size_bytes: size, tail_base64: '' };
    const tail = Buffer.alloc(Math.min(size, limits.outputTailBytesMax));
    const { bytesRead } = await file.read(tail, 0, tail.length, size - tail.length);
    return { size_bytes: size, tail_base64: tail.toString('base64', 0, bytesRead) };
  }

  async clearWork(directory: string): Promise<void> {
    await Promise.all(
      ['work', 'tmp', ownDirectory].map((name) => this.#discard(join(directory, name))),
    );
  }

  async retire(key: AttemptKey, keep: KeptParts): Promise<void> {
    await this.#retire(key, keep);
    // It may have filled the disk, and who submits the next task is not to be refused for that.
    await this.makeRoom();
  }

  async #retire(key: AttemptKey, keep: KeptParts): Promise<void> {
    const directory = this.#active(key);
    if (!keep.output && !keep.work) return this.#discard(directory);
    // Its files are of no use to anybody any more, and may be large.
    const passing = ['tmp', ownDirectory, 'outputs.tar'];
    const useless = keep.work ? passing : [...passing, 'work'];
    await Promise.all(useless.map((name) => this.#discard(join(directory, name))));
    const ended = this.#endedDirectory(key);
    await rename(directory, ended);
    if (keep.work) await this.#keptWork.add(ended);
    await this.#ended.add(ended);
  }

  async pack(directory: string, files: readonly ProducedFile[]): Promise<ProducedFile> {
    const absolutePath = join(directory, 'outputs.tar');
    const sizeBytes = await packFiles(files, absolutePath);
    return { path: 'outputs.tar', absolutePath, sizeBytes, mode: 0o644 };
  }

  whyNotStarted(directory: string, failed: FailedStart): Promise<string | undefined> {
    return whyNotStarted(join(directory, 'work'), failed);
  }

  async missing(directory: string, globs: readonly string[], paths: readonly string[]) {
    return missingOutputs(join(directory, 'work'), globs, paths);
  }

  async kept(key: AttemptKey, path: string, isPattern: boolean): Promise<readonly ProducedFile[]> {
    const directory = this.#endedDirectory(key);
    if (!this.#keptWork.has(directory) || !(await exists(join(directory, 'work')))) throw notKept();
    const pattern = isPattern ? path : exactPattern(path);
    const found = await collectFiles(join(directory, 'work'), [pattern]);
    const assignment = await readAssignment(directory, nameOf(key));
    const sent = new Set(assignment?.spec.inputs?.map((input) => input.path));
    const isMeant = (file: ProducedFile) =>
      file.path === path || (isPattern && !sent.has(file.path));
    const files = found.filter((file) => file.problem === undefined && isMeant(file));
    if (files.length > 0) return files;
    const problem = found.find((file) => file.path === path)?.problem;
    const [instead] = await this.missing(directory, [path], []);
    throw new MusterError('NOT_FOUND', 'the task left no such file', {
      details: problem === undefined ? (instead ?? path) : `${path} (${problem})`,
    });
  }

  stream(files: readonly ProducedFile[], isPacked: boolean): KeptStream {
    const [file] = files;
    if (isPacked || file === undefined) return archiveOf(files);
    return { sizeBytes: file.sizeBytes, content: piecesOf(file) };
  }

  async delete(key: AttemptKey): Promise<void> {
    const directory = this.#endedDirectory(key);
    this.#keptWork.forget(directory);
    this.#ended.forget(directory);
    if (await exists(directory)) await this.#discard(directory);
  }

  read(
    directory: string,
    stream: 'stdout' | 'stderr',
    offsetBytes: number,
    ended: Promise<void> | null,
  ): Readable {
    // Its attempt may be retired before the file is open.
    const later = join(this.#root, 'ended', basename(directory));
    const begin = () => Math.max(...[directory, later].map((each) => beginOfOutput(each, stream)));
    const paths = [join(directory, stream), join(later, stream)] as const;
    return followFile(paths, offsetBytes, ended, this.#clock, begin);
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
      // A folder that its owner may not write to cannot be moved either.
      if (!(error instanceof Error && 'code' in error && error.code === 'EACCES')) return;
      await chmod(directory, 0o700).catch(() => {});
      await rename(directory, target).catch(() => {});
    });
    this.#cancelEmptying ??= this.#clock.after(trashMs, () => void this.#emptyTrash());
  }

  /** One process for many folders: cheaper than deleting file by file, and off the event loop. */
  #emptyTrash(): Promise<void> {
    this.#cancelEmptying?.();
    this.#cancelEmptying = null;
    return emptyDirectory(join(this.#root, 'trash'));
  }
}

function nameOf({ taskId, attempt }: AttemptKey): string {
  if (!/^[A-Za-z0-9_-]{1,64}$/.test(taskId)) {
    throw new MusterError('INVALID_ARGUMENT', 'a task id may not be used as a file name', {
      details: JSON.stringify(taskId.slice(0, 80)),
    });
  }
  return `${taskId}.${attempt}`;
}

function leadsOut(path: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'an input file must lie in the work folder', {
    details: JSON.stringify(path.slice(0, 200)),
  });
}

function notKept(): MusterError {
  return new MusterError('NOT_FOUND', 'its node keeps no files of this task', {
    details:
      'they stay for a day, where output files could not be stored, unless the disk is nearly full',
  });
}

/** Whatever keeps this node from making a folder is no fault of the task. */
function notWritable(error: unknown): MusterError {
  const { code, message, details = '' } = toMusterError(error);
  if (code === 'STORAGE_FULL' || code === 'RESOURCE_EXHAUSTED') return toMusterError(error);
  return new MusterError('UNAVAILABLE', 'this node cannot write to its folder of tasks', {
    details: `${message}: ${details}`,
    cause: error,
  });
}

async function exists(path: string): Promise<boolean> {
  return (await stat(path).catch(() => undefined)) !== undefined;
}

/** Undefined for a folder whose creation was cut short, or which a failing disk has damaged. */
async function readAssignment(directory: string, name: string): Promise<Assignment | undefined> {
  try {
    // Written by `create`, in a folder that belongs to this daemon.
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
