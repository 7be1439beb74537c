import { Readable } from 'node:stream';
import { crc32, deflateRawSync, inflateRawSync } from 'node:zlib';
import { MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import { printable } from '../../../lib/printable.ts';
import { PortableNames, type ZipFile, zipEnd, zipEntry, zipHeader } from '../../../lib/zip.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { OutputTail } from '../../model/outcome.ts';
import type { TaskRecord } from '../../model/records.ts';
import { isTerminal } from '../../model/states.ts';
import type { Blobs } from '../../ports/blobs.ts';
import { resultsMax } from '../api.ts';
import { type GroupProgress, type GroupRecord, indexOf } from '../model/array.ts';

/** Where bytes go. */
export interface ArchiveReader {
  /** Resolves when there is room for more. */
  take(piece: Uint8Array): Promise<void>;
  /** Aborts when nobody reads any more. */
  readonly life: AbortSignal;
}

type Content = AsyncIterable<Uint8Array> & Pick<Readable, 'destroy'>;
/** Undefined: it is not there. */
type Open = () => Promise<Content | undefined>;

export interface GroupArchiveDeps {
  readonly store: Pick<Store, 'elements'>;
  readonly blobs: Pick<Blobs, 'get'>;
  /** What the folder of an element is called. */
  directoryOf(task: TaskRecord): string;
}

/**
 * Everything that there is of a group as one ZIP archive: a folder for each element, with its files and
 * with what it wrote. What is missing is said in the last file. Holds no more in memory than a few bytes
 * for each file.
 */
export async function writeGroupArchive(
  deps: GroupArchiveDeps,
  group: GroupRecord,
  { next }: GroupProgress,
  reader: ArchiveReader,
): Promise<void> {
  const archive = new Archive(group.id, reader);
  let position = 0;
  const skipTo = (end: number) => {
    // Tasks begin in the order of their elements.
    archive.lacks(
      range(group, position, Math.min(end, next)),
      'it ended so long ago that it is not kept',
    );
    archive.lacks(range(group, Math.max(position, next), end), 'it has not begun');
    position = end + 1;
  };
  for (let after = group.first - 1; ; ) {
    const tasks = await deps.store.elements(group.id, { by: 'index', after, limit: resultsMax });
    for (const task of tasks) {
      after = task.group?.index ?? after;
      skipTo((after - group.first) / group.step);
      await addElement(archive, deps, task);
    }
    if (tasks.length < resultsMax) break;
  }
  skipTo(group.count);
  await archive.end(group.createdAt);
}

/** Elements from one position to before another, for people. */
function range(group: GroupRecord, start: number, end: number): string {
  if (end <= start) return '';
  const first = indexOf(group, start);
  return end - start === 1 ? `${first}` : `${first} to ${indexOf(group, end - 1)}`;
}

async function addElement(
  archive: Archive,
  { blobs, directoryOf }: GroupArchiveDeps,
  task: TaskRecord,
): Promise<void> {
  const { id, state, reason, outcome, endedAt } = task;
  const directory = directoryOf(task);
  if (!isTerminal(state)) return archive.lacks(directory, `it is ${state}`);
  const why = reason ?? `exit code ${outcome?.exit_code ?? 'unknown'}`;
  if (state !== 'completed') archive.lacks(directory, `${state}: ${why}`);
  const names = new PortableNames();
  const add = async (name: string, mode: number, open: Open) => {
    const about = { name: `${directory}/${names.place(name)}`, mode: mode & 0o777 };
    const problem = await archive.add({ ...about, changedAt: endedAt ?? task.createdAt }, open);
    if (problem !== undefined) archive.lacks(`${directory}/${name}`, problem);
  };
  for (const stream of ['stdout', 'stderr'] as const) {
    const { size_bytes: size, tail_base64: tail }: OutputTail = outcome?.[stream] ?? noOutput;
    if (size === 0) continue;
    const bytes = Buffer.from(tail, 'base64');
    const isWhole = bytes.length >= size;
    await add(isWhole ? `${stream}.txt` : `${stream}-end.txt`, 0o644, async () =>
      Readable.from(bytes),
    );
    if (isWhole) continue;
    const all = `muster tasks logs ${id} --${stream}`;
    archive.lacks(
      `${directory}/${stream}.txt`,
      `${size} bytes are too many, its end is here; all: ${all}`,
    );
  }
  for (const { path, sha256, mode = 0o644 } of outcome?.outputs ?? []) {
    await add(path, mode, async () => (await blobs.get(sha256))?.stream);
  }
  if (outcome?.lacks_outputs) {
    archive.lacks(
      directory,
      `files could not be stored; its machine keeps them for a day: muster fetch ${id}`,
    );
  }
}

export const noOutput: OutputTail = { size_bytes: 0, tail_base64: '' };

/** A ZIP archive that grows while it is sent. */
class Archive {
  readonly #top: string;
  readonly #reader: ArchiveReader;
  readonly #directory = new PackedBytes();
  readonly #lacking = new PackedBytes();
  #offset = 0;
  #count = 0;

  /** @param top the folder that all is in */
  constructor(top: string, reader: ArchiveReader) {
    this.#top = top;
    this.#reader = reader;
  }

  /** Notes what is not in it. @param what empty: nothing */
  lacks(what: string, why: string): void {
    if (what !== '') this.#lacking.add(Buffer.from(`${printable(what)}: ${printable(why)}\n`));
  }

  /** Adds a file. Resolves with why it could not. */
  async add(
    about: Pick<ZipFile, 'name' | 'mode' | 'changedAt'>,
    open: Open,
  ): Promise<string | undefined> {
    if (this.#count >= limits.archiveFilesMax) return 'there are too many files for one archive';
    return (await this.#add(about, open)) ? undefined : 'it is not kept any more';
  }

  /** Ends it. @param at when, in wall-clock ms */
  async end(at: number): Promise<void> {
    if (this.#lacking.sizeBytes > 0) {
      const about = { name: 'MISSING.txt', mode: 0o644, changedAt: at };
      await this.#add(about, async () => Readable.from(this.#lacking.all()));
    }
    const directory = { offset: this.#offset, sizeBytes: this.#directory.sizeBytes };
    for (const piece of this.#directory.all()) await this.#send(piece);
    await this.#send(zipEnd({ ...directory, count: this.#count }));
  }

  /** Reads it twice: its checksum stands before it. False: it is not there. */
  async #add(about: Pick<ZipFile, 'name' | 'mode' | 'changedAt'>, open: Open): Promise<boolean> {
    let checksum = 0;
    let sizeBytes = 0;
    for await (const piece of (await open()) ?? []) {
      checksum = crc32(piece, checksum);
      sizeBytes += piece.length;
      // Who is gone waits for no large file.
      this.#reader.life.throwIfAborted();
    }
    const content = await open();
    if (content === undefined) return false;
    try {
      const name = `${this.#top}/${about.name}`;
      const file = { ...about, name, sizeBytes, checksum };
      this.#directory.add(zipEntry(file, this.#offset));
      this.#count += 1;
      await this.#send(zipHeader(file));
      const end = this.#offset + sizeBytes;
      for await (const piece of content) await this.#send(piece);
      if (this.#offset === end) return true;
      throw new MusterError('INTERNAL', `the file ${printable(name)} changed while it was read`);
    } finally {
      content.destroy();
    }
  }

  async #send(piece: Uint8Array): Promise<void> {
    this.#offset += piece.length;
    await this.#reader.take(piece);
  }
}

/** Bytes that are read again at the end, and much alike: packed they take a tenth. */
class PackedBytes {
  readonly #packed: Uint8Array[] = [];
  #open: Uint8Array[] = [];
  #openBytes = 0;
  sizeBytes = 0;

  add(bytes: Uint8Array): void {
    this.#open.push(bytes);
    this.#openBytes += bytes.length;
    this.sizeBytes += bytes.length;
    if (this.#openBytes < 1 << 17) return;
    this.#packed.push(deflateRawSync(Buffer.concat(this.#open)));
    this.#open = [];
    this.#openBytes = 0;
  }

  *all(): Generator<Uint8Array> {
    for (const piece of this.#packed) yield inflateRawSync(piece);
    yield* this.#open;
  }
}
