/**
 * Decides where the entries of an archive are extracted. It treats links as `selectOutputs` does for listed
 * outputs, and resolves them within the archive, never in the file system. Paths have one character per byte.
 */

import { destinationOf, isInnerLink, linksFollowedMax } from '../../../domain/tasks/file-tree.ts';
import { uploadsDirectory } from '../../../domain/tasks/mount-points.ts';
import { bytesOfPath } from '../../../lib/byte-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import { readTar, type TarEntry } from '../../../lib/tar-reader.ts';

/** Reads the whole archive, or a range of its bytes. */
export type ReadArchive = (start?: number, end?: number) => AsyncIterable<Uint8Array>;

/** Moves the entries at or below `source` to `path`, and omits the others. Both can be `.`. */
export interface Placement {
  readonly source: string;
  readonly path: string;
}

interface PlacedEntry {
  readonly entry: TarEntry;
  /** The position among the entries of the archive. */
  readonly index: number;
  /** Empty if the entry is not extracted. */
  readonly path: string;
}

/** Each entry is followed by its content. */
type Parts = AsyncGenerator<PlacedEntry | Uint8Array>;

/** Linux's PATH_MAX. */
const pathBytesMax = 4096;

export const isFile = (type: string) => type === '0' || type === '\0' || type === '7';

/** An entry can appear several times, because following links takes up to two more passes. */
export function placedParts(read: ReadArchive, placement?: Placement): Parts {
  return placement ? new Selection(read, placement).parts() : partsOf(read, (path) => path);
}

async function* partsOf(
  read: ReadArchive,
  place: (path: string, entry: TarEntry) => string,
): Parts {
  let index = 0;
  for await (const part of readTar(read(), { requiresEnd: true })) {
    if (part instanceof Uint8Array) yield part;
    else yield { entry: part, index: index++, path: place(relativePath(part.name), part) };
  }
}

class Selection {
  readonly #read: ReadArchive;
  readonly #source: string;
  readonly #destination: string;
  /** The path that each link leads to, if that is inside the archive. */
  readonly #links = new Map<string, string>();
  /** The selected links whose targets are not selected, with their new paths. */
  readonly #leaving = new Map<string, string>();
  #isFound = false;

  constructor(read: ReadArchive, { source, path }: Placement) {
    const encode = (text: string) =>
      relativePath(Buffer.from(bytesOfPath(text)).toString('latin1'));
    this.#read = read;
    this.#source = encode(source);
    this.#destination = encode(path);
  }

  async *parts(): Parts {
    yield* this.#below(this.#source);
    const top = this.#resolve(this.#source);
    if (top !== this.#source) yield* this.#below(top);
    if (!this.#isFound)
      throw invalidArchive(`the other task did not produce ${textOf(this.#source)}`);
    if (this.#leaving.size > 0) yield* this.#copies();
  }

  #below(top: string): Parts {
    this.#leaving.clear();
    this.#isFound = top === '';
    return partsOf(this.#read, (path, { type, link }) => {
      if (type === '2' && staysInside(path, link))
        this.#links.set(path, destinationOf({ path, target: link }));
      if (top !== '' && !`${path}/`.startsWith(`${top}/`)) return '';
      this.#isFound = true;
      if (type === '1') throw leavesInput(path);
      const inner = relativePath(`./${path.slice(top.length)}`);
      const moved = relativePath(`./${this.#destination}/${inner}`);
      if (type === '2' && !staysInside(inner, link)) {
        this.#leaving.set(path, moved);
        return '';
      }
      return moved === '' && type !== '5'
        ? relativePath(this.#source.replace(/^.*\//s, ''))
        : moved;
    });
  }

  /** Replaces each link that leaves the selection with the file that it leads to. */
  async *#copies(): Parts {
    const byTarget = Map.groupBy(this.#leaving, ([link]) => this.#resolve(link));
    for await (const part of partsOf(this.#read, (path) => path)) {
      if (part instanceof Uint8Array || !isFile(part.entry.type)) continue;
      const { offsetBytes, sizeBytes } = part.entry;
      for (const [link, path] of byTarget.get(part.path) ?? []) {
        this.#leaving.delete(link);
        yield { ...part, path };
        yield* this.#read(offsetBytes, offsetBytes + sizeBytes);
      }
    }
    const [unresolved] = this.#leaving.keys();
    if (unresolved !== undefined) throw leavesInput(unresolved);
  }

  /** Unlike `resolveLinks`, this does not search all links, of which an archive can have a million. */
  #resolve(start: string): string {
    let path = `${start}/`;
    let followed = 0;
    for (
      let end = path.indexOf('/');
      end > 0 && end <= pathBytesMax;
      end = path.indexOf('/', end + 1)
    ) {
      const destination = this.#links.get(path.slice(0, end));
      if (destination === undefined) continue;
      if (++followed > linksFollowedMax) break;
      path = (destination + path.slice(end)).replace(/^\//, '');
      end = 0;
    }
    return path.slice(0, -1);
  }
}

function staysInside(path: string, link: string): boolean {
  return path !== '' && isInnerLink({ path, target: link.replaceAll('\\', '_') });
}

/** Removes `.` and empty segments. Throws if the path is not allowed in a working directory. */
export function relativePath(name: string): string {
  const segments = name.split('/').filter((segment) => segment !== '' && segment !== '.');
  if (name.startsWith('/') || name.includes('\0') || segments.includes('..'))
    throw invalidArchive(`${quoted(name)} is outside the working directory`);
  if (segments[0] === uploadsDirectory) throw invalidArchive(`${uploadsDirectory} is reserved`);
  return segments.join('/');
}

function textOf(path: string): string {
  return Buffer.from(path, 'latin1').toString();
}

export function quoted(path: string): string {
  return JSON.stringify(textOf(path.slice(0, 200)));
}

export function invalidArchive(details: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', "the task's files cannot be extracted", { details });
}

function leavesInput(path: string): MusterError {
  return invalidArchive(
    `the link ${quoted(path)} leaves the input; select a directory that has its target`,
  );
}
