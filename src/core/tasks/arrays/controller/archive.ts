/** Streams the stdout, stderr and output files of a job array's tasks as a ZIP archive. */

import { Readable } from 'node:stream';
import { crc32, deflateRawSync, inflateRawSync } from 'node:zlib';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import type { OutputTail } from '../../../../domain/tasks/outcome.ts';
import type { TaskRecord } from '../../../../domain/tasks/records.ts';
import { isTerminal } from '../../../../domain/tasks/states.ts';
import { csvLine } from '../../../../lib/csv.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { printable } from '../../../../lib/printable.ts';
import { PortableNames, type ZipFile, zipEnd, zipEntry, zipHeader } from '../../../../lib/zip.ts';
import type { Store } from '../../../../platform/store/ports.ts';
import type { Blobs } from '../../../task-files/ports/blobs.ts';
import { resultsMax } from '../limits.ts';
import {
  type ArrayProgress,
  type ArrayRecord,
  indexOf,
  positionOfIndex,
  valuesOf,
} from '../model/array.ts';
import type { ArrayStreams } from './streams.ts';
import { IncompleteLog, openWholeLog, type ReadLog } from './whole-log.ts';

/** The consumer of the archive's bytes. */
export interface ArchiveReader {
  /** Receives a chunk. Resolves when the consumer is ready for the next one (backpressure). */
  take(chunk: Uint8Array): Promise<void>;
  /** Aborts when the consumer disconnects. */
  readonly signal: AbortSignal;
}

type Content = AsyncIterable<Uint8Array> & Pick<Readable, 'destroy'>;
/** Opens a file's content. Resolves with undefined if the file does not exist. */
type Open = () => Promise<Content | undefined>;

export interface ArrayArchiveDeps {
  readonly store: Pick<Store, 'elements'>;
  readonly blobs: Pick<Blobs, 'get'>;
  readonly arrays: { readonly streams: Pick<ArrayStreams, 'itemsAt'> };
  readonly readLog: ReadLog;
  /** Returns the name of an element's directory in the archive. */
  directoryOf(task: TaskRecord): string;
}

/**
 * Writes a job array as one ZIP archive, with a directory per element that holds its output files,
 * stdout and stderr. items.csv has the values of each directory, and MISSING.txt lists anything that could
 * not be included. Content is streamed, so memory use is only a few bytes per file.
 */
export async function writeArrayArchive(
  deps: ArrayArchiveDeps,
  array: ArrayRecord,
  { next }: ArrayProgress,
  reader: ArchiveReader,
): Promise<void> {
  const archive = new Archive(array.id, reader);
  let position = 0;
  const skipTo = (end: number) => {
    // Elements start in order, so one before `next` without a task record has been pruned.
    archive.noteMissing(
      range(array, position, Math.min(end, next)),
      'removed from the task history',
    );
    archive.noteMissing(range(array, Math.max(position, next), end), 'not started');
    position = end + 1;
  };
  for (let after = array.first - 1; ;) {
    const tasks = await deps.store.elements(array.id, { by: 'index', after, limit: resultsMax });
    const positionOf = (task: TaskRecord) => positionOfIndex(array, task.group?.index ?? 0);
    const items = await deps.arrays.streams.itemsAt(array, tasks.map(positionOf));
    for (const task of tasks) {
      after = task.group?.index ?? after;
      skipTo(positionOfIndex(array, after));
      const directory = deps.directoryOf(task);
      archive.noteItem(directory, task.state, valuesOf(items.get(positionOf(task))));
      await addElement(archive, deps, task, directory);
    }
    if (tasks.length < resultsMax) break;
  }
  skipTo(array.count);
  await archive.end(array.createdAt);
}

/** Formats the indexes of the elements at positions `start` (inclusive) to `end` (exclusive). */
function range(array: ArrayRecord, start: number, end: number): string {
  if (end <= start) return '';
  const first = indexOf(array, start);
  return end - start === 1 ? `${first}` : `${first} to ${indexOf(array, end - 1)}`;
}

async function addElement(
  archive: Archive,
  { blobs, readLog }: ArrayArchiveDeps,
  task: TaskRecord,
  directory: string,
): Promise<void> {
  const { id, state, reason, outcome, endedAt } = task;
  const isWaiting = state === 'queued' ? task.attempt === 0 : state === 'assigned' && task.bundle;
  if (isWaiting) return archive.noteMissing(directory, 'not started');
  if (!isTerminal(state)) return archive.noteMissing(directory, `still ${state}`);
  const why = reason ?? `exit code ${outcome?.exit_code ?? 'unknown'}`;
  if (state !== 'completed') archive.noteMissing(directory, `${state}: ${why}`);
  const names = new PortableNames();
  const add = async (
    name: string,
    mode: number,
    open: Open,
    changedAt = endedAt ?? task.createdAt,
  ) => {
    const entry = { name: `${directory}/${names.assign(name)}`, mode: mode & 0o777 };
    const problem = await archive.add({ ...entry, changedAt }, open);
    if (problem !== undefined) archive.noteMissing(`${directory}/${name}`, problem);
    return problem === undefined;
  };
  for (const stream of ['stdout', 'stderr'] as const) {
    const { size_bytes: size, tail_base64: tail }: OutputTail = outcome?.[stream] ?? noOutput;
    if (size === 0) continue;
    const bytes = Buffer.from(tail, 'base64');
    const openTail = async () => Readable.from(bytes);
    const openWhole = async () => openWholeLog(readLog, task, stream, size);
    if (!(await add(`${stream}.txt`, 0o644, bytes.length >= size ? openTail : openWhole)))
      await add(`${stream}-end.txt`, 0o644, openTail);
  }
  const { times = [], links = [], omitted } = outcome?.output_metadata ?? {};
  for (const [at, { path, sha256, mode = 0o644 }] of (outcome?.outputs ?? []).entries())
    await add(path, mode, async () => (await blobs.get(sha256))?.stream, times[at]);
  for (const { path, target } of links)
    archive.noteMissing(
      `${directory}/${path}`,
      `a symbolic link to ${target}; download it with: muster fetch ${id}`,
    );
  if (omitted) archive.noteMissing(directory, `not stored: ${omitted}`);
  if (outcome?.lacks_outputs || outcome?.only_on_node?.files) {
    archive.noteMissing(
      directory,
      `output files could not be stored; download them from the node: muster fetch ${id} --all`,
    );
  }
}

export const noOutput: OutputTail = { size_bytes: 0, tail_base64: '' };

/** A ZIP archive that is streamed while it is built. */
class Archive {
  readonly #top: string;
  readonly #reader: ArchiveReader;
  readonly #directory = new CompressedBuffer();
  readonly #missing = new CompressedBuffer();
  readonly #items = new CompressedBuffer();
  #offset = 0;
  #count = 0;

  /** @param top Name of the top-level directory. */
  constructor(top: string, reader: ArchiveReader) {
    this.#top = top;
    this.#reader = reader;
  }

  get isFull(): boolean {
    return this.#count >= taskLimits.archiveFilesMax;
  }

  /** Adds a line to MISSING.txt. Does nothing if `what` is empty. */
  noteMissing(what: string, why: string): void {
    if (what !== '') this.#missing.add(Buffer.from(`${printable(what)}: ${printable(why)}\n`));
  }

  /** Adds a line to items.csv, with one column for each value. Does nothing without values. */
  noteItem(directory: string, state: string, values: readonly string[]): void {
    if (values.length === 0) return;
    if (this.#items.sizeBytes === 0) {
      const names = values.map((_, at) => (values.length === 1 ? 'value' : `value ${at + 1}`));
      this.#items.add(Buffer.from(csvLine(['directory', 'state', ...names])));
    }
    // A negative number is not a formula.
    const cells = values.map((value) => (String(Number(value)) === value ? Number(value) : value));
    this.#items.add(Buffer.from(csvLine([directory, state, ...cells])));
  }

  /** Adds a file. Resolves with undefined on success, or with the reason for omitting the file. */
  async add(
    entry: Pick<ZipFile, 'name' | 'mode' | 'changedAt'>,
    open: Open,
  ): Promise<string | undefined> {
    if (this.isFull) return 'there are too many files for one archive';
    const offset = this.#offset;
    try {
      return (await this.#add(entry, open)) ? undefined : 'no longer stored';
    } catch (error) {
      // A file that has been sent in part cannot be withdrawn.
      if (!(error instanceof IncompleteLog) || this.#offset !== offset) throw error;
      return 'its node is unreachable or no longer has all of it, so only its end is included';
    }
  }

  /** Writes the two lists and the central directory. `at` is the file's mtime in wall-clock ms. */
  async end(at: number): Promise<void> {
    for (const [name, list] of [
      ['items.csv', this.#items],
      ['MISSING.txt', this.#missing],
    ] as const) {
      if (list.sizeBytes > 0)
        await this.#add({ name, mode: 0o644, changedAt: at }, async () =>
          Readable.from(list.all()),
        );
    }
    const directory = { offset: this.#offset, sizeBytes: this.#directory.sizeBytes };
    for (const chunk of this.#directory.all()) await this.#send(chunk);
    await this.#send(zipEnd({ ...directory, count: this.#count }));
  }

  /**
   * Writes one file to the archive. The file is read twice, because its checksum precedes its
   * content in the ZIP format. Resolves with false if the file does not exist.
   */
  async #add(entry: Pick<ZipFile, 'name' | 'mode' | 'changedAt'>, open: Open): Promise<boolean> {
    let checksum = 0;
    let sizeBytes = 0;
    for await (const chunk of (await open()) ?? []) {
      checksum = crc32(chunk, checksum);
      sizeBytes += chunk.length;
      // Stop reading a large file as soon as the consumer disconnects.
      this.#reader.signal.throwIfAborted();
    }
    const content = await open();
    if (content === undefined) return false;
    try {
      const name = `${this.#top}/${entry.name}`;
      const file = { ...entry, name, sizeBytes, checksum };
      this.#directory.add(zipEntry(file, this.#offset));
      this.#count += 1;
      await this.#send(zipHeader(file));
      const end = this.#offset + sizeBytes;
      for await (const chunk of content) await this.#send(chunk);
      if (this.#offset === end) return true;
      throw new MusterError('INTERNAL', `the file ${printable(name)} changed while it was read`);
    } finally {
      content.destroy();
    }
  }

  async #send(chunk: Uint8Array): Promise<void> {
    this.#offset += chunk.length;
    await this.#reader.take(chunk);
  }
}

/** A compressed append-only buffer. Its content is repetitive and shrinks to about a tenth. */
class CompressedBuffer {
  readonly #compressed: Uint8Array[] = [];
  #open: Uint8Array[] = [];
  #openBytes = 0;
  sizeBytes = 0;

  add(bytes: Uint8Array): void {
    this.#open.push(bytes);
    this.#openBytes += bytes.length;
    this.sizeBytes += bytes.length;
    if (this.#openBytes < 1 << 17) return;
    this.#compressed.push(deflateRawSync(Buffer.concat(this.#open)));
    this.#open = [];
    this.#openBytes = 0;
  }

  *all(): Generator<Uint8Array> {
    for (const chunk of this.#compressed) yield inflateRawSync(chunk);
    yield* this.#open;
  }
}
