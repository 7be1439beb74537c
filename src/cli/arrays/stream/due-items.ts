/**
 * The items of a batch that must run, with the local files of each. The list is complete before the first
 * upload, so a missing file or a secret stops the batch before anything has run. While items wait for their
 * files, a copy in the user's cache lets `muster fetch --follow` continue the upload.
 */
import { accessSync, constants, createReadStream } from 'node:fs';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { createInterface } from 'node:readline';
import type { JobArrayView } from '../../../core/tasks/arrays/api.ts';
import type { Element } from '../../../core/tasks/arrays/model/placeholders.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TreeEntry } from '../../../domain/tasks/spec.ts';
import { succeeds, toMusterError } from '../../../lib/errors.ts';
import type { Cli } from '../../cli.ts';
import { statOf } from '../../tasks/implied-inputs.ts';
import { confirmSecrets, entryBytes, listedShareOf, measureInput } from '../../tasks/inputs.ts';
import type { ItemSource } from '../item-files.ts';
import { planPathOf } from '../reuse/batch-plan.ts';

/** A file uses at least one block of the controller's disk. */
export const blockBytes = 4096;
/** The JSON of an item without its values and files. */
const itemBytes = 16;
/** The JSON of a typical directory that is sent as archives. */
const archivedBytes = 1024;
const linesPerWrite = 1000;

export interface DueItem extends Element {
  readonly sources: readonly ItemSource[];
  /** The empty directories that the item writes into. */
  readonly directories: readonly string[];
  /** The space that its files need in the store, except those of an earlier item. */
  readonly fileBytes: number;
  /** An estimate of its size in a request. */
  readonly listedBytes: number;
}

interface Header {
  /** The absolute path that the items' files are relative to. */
  readonly directory: string;
  /** The inputs of all items. */
  readonly common: readonly TreeEntry[];
  readonly fileBytes: number;
  readonly listedBytes: number;
}

type Submitted = Pick<JobArrayView, 'id' | 'created_at' | 'count'>;

/** A million items fit in memory as short lines of JSON. */
type Line = [
  index: number,
  values: readonly string[],
  sources: [local: string, path: string | 0, isDirectory: 0 | 1, kind: ItemSource['kind']][],
  directories: readonly string[],
  fileBytes: number,
  listedBytes: number,
];

const pathOf = (cli: Cli, array: Submitted) => `${planPathOf(cli, array)}.items`;

export class DueItems {
  readonly header: Header;
  /** The paths in directories that the user has agreed to send. */
  readonly confirmed: Set<string>;
  readonly #lines: readonly string[];

  private constructor(header: Header, lines: readonly string[], confirmed = new Set<string>()) {
    this.header = header;
    this.#lines = lines;
    this.confirmed = confirmed;
  }

  /**
   * Examines the files of the items without reading them. Rejects like `sendInputs`, except for
   * a file that is unreadable or too large, whose item fails later.
   */
  static async survey(
    cli: Cli,
    common: Header['common'],
    count: number,
    items: Iterable<Pick<DueItem, 'index' | 'values' | 'sources' | 'directories'>>,
  ): Promise<DueItems> {
    const header = { directory: process.cwd(), common, fileBytes: 0, listedBytes: 0 };
    const lines: string[] = [];
    const confirmed = new Set<string>();
    const suspects: ItemSource[] = [];
    /** The size in a request of each source that has been counted. */
    const known = new Map<string, number>();
    for (const { index, values, sources, directories } of items) {
      let fileBytes = 0;
      let listedBytes = itemBytes + Buffer.byteLength(JSON.stringify([values, directories]));
      listedBytes += directories.length * entryBytes;
      for (const source of sources.filter(({ kind }) => kind !== 'present')) {
        if (!known.has(source.local)) {
          if (!source.isDirectory) suspects.push(source);
          const size =
            sizeOfFile(source) ??
            (await measureInput(cli, source, confirmed).catch(sizeOfUnsendable));
          fileBytes += size.bytes + size.count * blockBytes;
          const isArchived = size.count > 1 && size.listedBytes > listedShareOf(count);
          known.set(source.local, isArchived ? archivedBytes : size.listedBytes);
        }
        listedBytes += known.get(source.local) ?? 0;
      }
      const short = sources.map(({ local, path, isDirectory, kind }): Line[2][number] => [
        local,
        path === local ? 0 : path,
        isDirectory ? 1 : 0,
        kind,
      ]);
      const line: Line = [index, values, short, directories, fileBytes, listedBytes];
      lines.push(JSON.stringify(line));
      header.fileBytes += fileBytes;
      header.listedBytes += listedBytes;
    }
    await confirmSecrets(cli, suspects, confirmed);
    return new DueItems(header, lines, confirmed);
  }

  /** Resolves with undefined unless this user has saved the whole list on this machine. */
  static async load(cli: Cli, array: Submitted): Promise<DueItems | undefined> {
    if (cli.remoteCaller !== null) return undefined;
    try {
      const input = createReadStream(pathOf(cli, array));
      const [first = '', ...lines] = await Array.fromAsync(createInterface({ input }));
      // The line after the last item shows that the file is complete.
      if (lines.pop() !== 'end' || lines.length !== array.count) return undefined;
      // Only `save` writes the file.
      return new DueItems(JSON.parse(first) as Header, lines);
    } catch {
      return undefined;
    }
  }

  /** Never rejects. Without the copy, only this process can send the items. */
  async save(cli: Cli, array: Submitted): Promise<void> {
    if (cli.remoteCaller !== null) return;
    const { header } = this;
    const lines = this.#lines;
    function* chunks(): Generator<string> {
      yield `${JSON.stringify(header)}\n`;
      for (let at = 0; at < lines.length; at += linesPerWrite)
        yield `${lines.slice(at, at + linesPerWrite).join('\n')}\n`;
      yield 'end\n';
    }
    const path = pathOf(cli, array);
    await succeeds(mkdir(dirname(path), { recursive: true, mode: 0o700 }));
    await succeeds(writeFile(path, chunks()));
  }

  /** Never rejects. */
  async forget(cli: Cli, array: Submitted): Promise<void> {
    if (cli.remoteCaller === null) await succeeds(rm(pathOf(cli, array)));
  }

  get count(): number {
    return this.#lines.length;
  }

  *from(position: number): Generator<DueItem> {
    for (let at = position; at < this.#lines.length; at++) {
      // Only `survey` writes the lines.
      const line = JSON.parse(this.#lines[at] ?? '') as Line;
      const [index, values, short, directories, fileBytes, listedBytes] = line;
      const sources = short.map(([local, path, isDirectory, kind]) => ({
        local,
        path: path === 0 ? local : path,
        isDirectory: isDirectory === 1,
        kind,
      }));
      yield { index, values, sources, directories, fileBytes, listedBytes };
    }
  }

  /** Whether an item exceeds the free space. If several items do and none fits, the store is full instead. */
  isTooLarge({ fileBytes }: DueItem, freeBytes: number): boolean {
    const fits = (item: DueItem) => item.fileBytes > 0 && item.fileBytes <= freeBytes;
    return fileBytes > freeBytes && (this.count === 1 || this.from(0).some(fits));
  }

  /** Returns the items from a position on that fit in both limits, and at least one. */
  page(position: number, fileBytesMax: number, listedBytesMax: number): readonly DueItem[] {
    const items: DueItem[] = [];
    let fileBytes = 0;
    let listedBytes = 0;
    for (const item of this.from(position)) {
      fileBytes += item.fileBytes;
      listedBytes += item.listedBytes;
      if (items.length > 0 && (fileBytes > fileBytesMax || listedBytes > listedBytesMax)) break;
      items.push(item);
    }
    return items;
  }
}

function sizeOfUnsendable(error: unknown): Awaited<ReturnType<typeof measureInput>> {
  const { code } = toMusterError(error);
  if (code !== 'PERMISSION_DENIED' && code !== 'PAYLOAD_TOO_LARGE') throw error;
  return { count: 0, bytes: 0, listedBytes: 0 };
}

/** Returns undefined unless the source is a readable file with an ordinary path, as nearly all are. */
function sizeOfFile({ local, path, isDirectory }: ItemSource) {
  const stats = isDirectory || /^\/|\.\.|^$/.test(path) ? undefined : statOf(local);
  if (!stats?.isFile() || stats.size > taskLimits.blobBytesMax) return undefined;
  try {
    accessSync(local, constants.R_OK);
    return { count: 1, bytes: stats.size, listedBytes: entryBytes + path.length };
  } catch {
    return undefined;
  }
}
