/**
 * The attempts of job arrays that have no directory. Each is a few lines in one file, until it runs for long,
 * leaves many files or much output, is inspected, or is running when the next daemon starts.
 *
 * An item is waiting, running (it has `spare`) or ended (it has `end`). In any state, `giveDirectory` turns
 * it into an ordinary attempt. Invariants: a state is in the file before it has any effect, and an attempt
 * that has a directory is not an item. Like attempt directories, the file is never flushed.
 *
 * A file of an ended item that does not fit in its line is *held*: it has a hard link in `items.files`.
 * A log that does not fit is written to the directory in which the node retains the attempt's logs.
 */

import * as fs from 'node:fs';
import { basename, join } from 'node:path';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { fileTimeLagMs } from '../../../lib/system/file-times.ts';
import { readBootId } from '../../../lib/system/process-table.ts';
import type { SmallFile } from '../../model/small-files.ts';
import type { DriverExit } from '../../ports.ts';
import { type LaunchRecord, launchRecordFile } from '../launch/launch-record.ts';
import type { OutputStream } from '../output/oldest-output.ts';
import { writeSmallTree } from './small-trees.ts';

export const assignmentFile = 'assignment.json';
/** The file is rewritten without the retired items after it has grown by this much. */
const growthBytesMax = 4 << 20;
/** Further attempts get a directory at once. */
const itemsMax = 4 * taskLimits.attemptsPerNodeMax;
const assignmentLengthMax = 64 << 10;
const outputStreams = ['stdout', 'stderr'] as const;

export interface ItemEnd {
  readonly exit: DriverExit;
  readonly record: LaunchRecord;
  /** Base64. Empty for a stream in `longLogs`. */
  readonly stdout: string;
  readonly stderr: string;
  /** The streams that are files in the directory of the retired attempt. */
  readonly longLogs?: readonly OutputStream[];
  /** The content of its working directory. */
  readonly files: readonly SmallFile[];
  /** The paths in `files` that are unchanged inputs. */
  readonly inputs: readonly string[];
}

interface Item {
  readonly assignment: object;
  readonly bootId: string;
  /** See spare-directory.ts. */
  spare?: string;
  end?: ItemEnd;
  /** Further files that its directory must have while it runs, by name. Set them before the start. */
  notes?: Readonly<Record<string, string>> | undefined;
  /** Called when a running item has got its directory. */
  onDirectory?: () => void;
}

export class ItemLedger {
  readonly #path: string;
  readonly #heldDirectory: string;
  /** By the path that the directory would have. */
  readonly #items = new Map<string, Item>();
  #recovery: Promise<void> | undefined;
  /** Set while the ledger is open. */
  #bootId: string | undefined;
  #fd: number | undefined;
  #sizeBytes = 0;
  #rewrittenBytes = 0;

  constructor(attemptsDirectory: string) {
    this.#path = join(attemptsDirectory, 'items');
    this.#heldDirectory = join(attemptsDirectory, 'items.files');
  }

  /** Loads the items of the previous daemon. Needs no free disk space, and never rejects. */
  recover(): Promise<void> {
    return (this.#recovery ??= readBootId().then((bootId) => {
      const { items, sizeBytes } = readItems(this.#path);
      tries(() => {
        this.#fd = fs.openSync(this.#path, 'r+');
        this.#sizeBytes = sizeBytes;
        fs.ftruncateSync(this.#fd, sizeBytes);
      });
      for (const [directory, item] of items) this.#items.set(directory, item);
      for (const [directory, item] of items)
        if (!recoverItem(directory, item, bootId)) this.remove(directory, { keepsLogs: true });
      tries(() => this.#sweepHeld());
      this.#bootId = bootId;
    }));
  }

  #sweepHeld(): void {
    fs.mkdirSync(this.#heldDirectory, { recursive: true, mode: 0o700 });
    const kept = new Set(this.entries().flatMap(([it, { end }]) => this.#heldPaths(it, end)));
    for (const name of fs.readdirSync(this.#heldDirectory))
      if (!kept.has(join(this.#heldDirectory, name)))
        fs.unlinkSync(join(this.#heldDirectory, name));
  }

  /** Where the file at an index of `ItemEnd.files` is held. */
  heldPath(directory: string, index: number): string {
    return join(this.#heldDirectory, `${basename(directory)}.${index}`);
  }

  #heldPaths(directory: string, end: ItemEnd | undefined): readonly string[] {
    const files = end?.files ?? [];
    return files.flatMap((file, index) => (isHeld(file) ? this.heldPath(directory, index) : []));
  }

  /** Stores the output of an item, and returns the fields for its end. */
  holdLogs(
    directory: string,
    output: Readonly<Record<OutputStream, Buffer>>,
  ): Pick<ItemEnd, OutputStream | 'longLogs'> {
    const isLong = (stream: OutputStream) => output[stream].length > taskLimits.outputTailBytesMax;
    const inline = (stream: OutputStream) =>
      isLong(stream) ? '' : output[stream].toString('base64');
    const logs = { stdout: inline('stdout'), stderr: inline('stderr') };
    const longLogs = outputStreams.filter(isLong);
    if (longLogs.length === 0) return logs;
    fs.mkdirSync(logDirectoryOf(directory), 0o700);
    for (const stream of longLogs)
      fs.writeFileSync(join(logDirectoryOf(directory), stream), output[stream], { mode: 0o600 });
    return { ...logs, longLogs };
  }

  /** Removes the links and the logs of an end that has not been recorded. */
  releaseHeld(directory: string): void {
    if (this.#items.get(directory)?.end) return;
    removeLogs(directory);
    for (let index = 0; index < taskLimits.smallFilesMax; index++)
      tries(() => fs.rmSync(this.heldPath(directory, index), { force: true }));
  }

  /** Opens a held file for reading. Undefined if the attempt is not an item with such a file. */
  openFile(directory: string, path: string): number | undefined {
    const files = this.#items.get(directory)?.end?.files ?? [];
    const index = files.findIndex((file) => file.path === path && isHeld(file));
    if (index < 0) return undefined;
    using held = Directory.open(this.#heldDirectory);
    const name = basename(this.heldPath(directory, index));
    return held.openDescriptor(name, 'file', fs.constants.O_RDONLY);
  }

  entries(): readonly (readonly [directory: string, Item])[] {
    return [...this.#items];
  }

  /** Leaves the items to the next `recover`. */
  close(): void {
    if (this.#fd !== undefined) fs.closeSync(this.#fd);
    this.#fd = undefined;
    this.#recovery = undefined;
    this.#bootId = undefined;
    this.#items.clear();
  }

  get(directory: string): Item | undefined {
    return this.#items.get(directory);
  }

  isWaiting(directory: string): boolean {
    const item = this.#items.get(directory);
    return item !== undefined && item.spare === undefined;
  }

  /** Returns false if the caller must create the directory instead. */
  add(directory: string, assignment: object): boolean {
    const bootId = this.#bootId;
    if (bootId === undefined || this.#items.size >= itemsMax) return false;
    if (JSON.stringify(assignment).length > assignmentLengthMax) return false;
    if (this.#items.has(directory) || fs.existsSync(directory)) return false;
    if (!tries(() => this.#append(directory, { assignment, bootId }))) return false;
    this.#items.set(directory, { assignment, bootId });
    return true;
  }

  /** Changes nothing if it throws, as it does on a full disk. */
  update(directory: string, change: Pick<Item, 'spare' | 'end' | 'onDirectory'>): void {
    const item = this.#items.get(directory);
    if (!item)
      throw new MusterError('UNAVAILABLE', 'the attempt has been retired', { details: directory });
    this.#append(directory, { ...change, notes: item.notes });
    Object.assign(item, change);
  }

  /** Does nothing unless the attempt is an item. */
  giveDirectory(directory: string): void {
    const item = this.#items.get(directory);
    if (!item) return;
    if (item.spare && !item.end) {
      takeSpare(directory, item.spare, item);
      item.onDirectory?.();
    } else writeDirectory(directory, item, (index) => this.heldPath(directory, index));
    this.remove(directory);
  }

  /** @param options With `keepsLogs`, `longLogs` stay where they are. */
  remove(directory: string, { keepsLogs = false } = {}): void {
    const { end } = this.#items.get(directory) ?? {};
    const held = this.#heldPaths(directory, end);
    if (end?.longLogs && !keepsLogs) removeLogs(directory);
    if (!this.#items.delete(directory)) return;
    // Without this line, the next daemon repeats a report, which the controller ignores.
    tries(() => {
      if (this.#items.size > 0 || this.#fd === undefined) return this.#append(directory, null);
      fs.ftruncateSync(this.#fd, 0);
      this.#sizeBytes = 0;
      this.#rewrittenBytes = 0;
    });
    for (const path of held) tries(() => fs.unlinkSync(path));
  }

  #append(directory: string, change: Partial<Item> | null): void {
    if (this.#sizeBytes > 2 * this.#rewrittenBytes + growthBytesMax) tries(() => this.#rewrite());
    const fd = this.#fd ?? this.#rewrite();
    const line = Buffer.from(lineOf(directory, change));
    // The next line overwrites an incomplete one.
    writeAt(fd, line, this.#sizeBytes);
    this.#sizeBytes += line.length;
  }

  #rewrite(): number {
    const lines = Buffer.from([...this.#items].map((entry) => lineOf(...entry)).join(''));
    using unused = new DisposableStack();
    const fd = unused.adopt(fs.openSync(`${this.#path}.new`, 'w', 0o600), fs.closeSync);
    writeAt(fd, lines, 0);
    fs.renameSync(`${this.#path}.new`, this.#path);
    unused.move();
    if (this.#fd !== undefined) fs.closeSync(this.#fd);
    this.#fd = fd;
    this.#sizeBytes = lines.length;
    this.#rewrittenBytes = lines.length;
    return fd;
  }
}

/** The directory to which an attempt's directory moves when it is retired. */
function logDirectoryOf(directory: string): string {
  return join(directory, '../../ended', basename(directory));
}

/** Removes the files of `holdLogs`, and never those of an attempt that had a directory. */
function removeLogs(directory: string): void {
  const logs = logDirectoryOf(directory);
  if (!fs.existsSync(join(logs, assignmentFile))) tries(() => fs.rmSync(logs, { recursive: true }));
}

const isHeld = ({ sizeBytes }: SmallFile) => sizeBytes !== undefined;

export function writeAt(fd: number, bytes: Buffer, position: number): void {
  for (let at = 0; at < bytes.length;)
    at += fs.writeSync(fd, bytes, at, bytes.length - at, position + at);
}

function lineOf(directory: string, change: Partial<Item> | null): string {
  return `${JSON.stringify([directory, change])}\n`;
}

/** Reads up to the first line that a crash has damaged. */
function readItems(path: string) {
  let sizeBytes = 0;
  const items = new Map<string, Item>();
  tries(() => {
    for (const line of fs.readFileSync(path, 'utf8').split('\n').slice(0, -1)) {
      // Written by `lineOf`, and the first line of an item has its assignment.
      const [directory, change] = JSON.parse(line) as [string, Item | null];
      if (change) items.set(directory, { ...items.get(directory), ...change });
      else items.delete(directory);
      sizeBytes += Buffer.byteLength(line) + 1;
    }
  });
  return { items, sizeBytes };
}

/** Gives a running item its directory, for the usual adoption. Returns whether it remains an item. */
function recoverItem(directory: string, item: Item, bootId: string): boolean {
  const { spare, end } = item;
  // After a power cut, any item may have started, and a spare directory can mix the files of several.
  const isSameBoot = item.bootId === bootId;
  const hasDirectory = fs.existsSync(directory);
  if (hasDirectory || (isSameBoot && spare && !end)) removeLogs(directory);
  if (hasDirectory) return false;
  // The controller may have the result, which needs these logs. Otherwise it finds the attempt lost.
  if (!isSameBoot && fs.existsSync(logDirectoryOf(directory))) return false;
  // The content of a held file may not have reached the disk, so such an item counts as lost.
  const isWhole = end !== undefined && !end.files.some(isHeld) && !end.longLogs;
  if (end ? isSameBoot || isWhole : isSameBoot && !spare) return true;
  const { end: _lost, ...unfinished } = item;
  tries(() =>
    isSameBoot && spare && isSpareOf(spare, item)
      ? takeSpare(directory, spare, item)
      : writeDirectory(directory, unfinished, () => ''),
  );
  return false;
}

function isSpareOf(spare: string, { assignment }: Item): boolean {
  let text = '';
  tries(() => (text = fs.readFileSync(join(spare, assignmentFile), 'utf8')));
  return text.trimEnd() === JSON.stringify(assignment);
}

/** Needs no free disk space, and can be repeated after a crash. */
function takeSpare(directory: string, spare: string, item: Item): void {
  tries(() => writeNotes(spare, item));
  for (const name of ['work', 'tmp'])
    if (!fs.existsSync(join(spare, name)))
      fs.renameSync(join(spare, '..', name), join(spare, name));
  fs.renameSync(spare, directory);
}

/** Builds the directory of a waiting or ended item, under a name that hides it until it is complete. */
function writeDirectory(directory: string, item: Item, heldPath: (index: number) => string): void {
  const { assignment, end } = item;
  const draft = join(directory, '../../items.draft');
  const write = (name: string, content: string | Buffer) =>
    fs.writeFileSync(join(draft, name), content, { mode: 0o600 });
  fs.rmSync(draft, { recursive: true, force: true });
  fs.mkdirSync(join(draft, 'work'), { recursive: true, mode: 0o700 });
  write(assignmentFile, JSON.stringify(assignment));
  if (end) {
    // Files that are older than the assignment count as inputs.
    const createdAt = new Date(end.record.launchedAt - fileTimeLagMs);
    fs.utimesSync(join(draft, assignmentFile), createdAt, createdAt);
    using work = Directory.open(join(draft, 'work'));
    writeSmallTree(work, end.files, {
      link: (file, target) => fs.linkSync(heldPath(end.files.indexOf(file)), target),
    });
    for (const stream of outputStreams) {
      const log = join(logDirectoryOf(directory), stream);
      // A lack of space can evict a log at any time.
      if (end.longLogs?.includes(stream) && fs.existsSync(log))
        fs.linkSync(log, join(draft, stream));
      else write(stream, Buffer.from(end[stream], 'base64'));
    }
    write(launchRecordFile, JSON.stringify(end.record));
  } else writeNotes(draft, item);
  fs.renameSync(draft, directory);
}

function writeNotes(directory: string, { notes = {} }: Item): void {
  for (const [name, text] of Object.entries(notes))
    fs.writeFileSync(join(directory, name), text, { mode: 0o600 });
}

function tries(work: () => unknown): boolean {
  try {
    work();
    return true;
  } catch {
    return false;
  }
}
