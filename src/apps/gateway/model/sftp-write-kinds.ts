/**
 * Distinguishes appends from other writes to a handle that was opened with O_APPEND.
 *
 * The kernel also uses such a handle for the pages of a shared mapping, and after fcntl(2) has cleared the
 * flag. SFTP does not mark these writes, but the offset of an append is always the file's size in the kernel.
 * The kernel may ignore a reported size, so this class follows what sshfs sends and receives, and keeps the
 * range of sizes that are possible. A range that is too narrow would let an append overwrite data.
 */
import { isInside, sftpWriteBytesMax } from '../../../domain/nodes/shares.ts';
import type { OpenFile, OpenFiles } from './sftp-open-files.ts';
import {
  dataBytesOf,
  firstString,
  isSuccess,
  openFlags,
  pageBytes,
  partsOf,
  sizeFlag,
  sizeOf,
  threadsMax,
  types,
  writeOf,
} from './sftp-packets.ts';

/** Each time that this many paths have been added, those that were idle meanwhile are forgotten. */
const idlePathsMax = 1024;

/** A write through a handle with O_APPEND that is certainly or possibly no append. */
type WriteKind = 'positioned' | 'ambiguous';
type Observer = (type: number, body: Buffer) => void;

const isWritable = ({ flags }: OpenFile) => (flags & openFlags.write) !== 0;

/** The sizes that the kernel can have for one path. */
class SizeRange {
  isIdle = false;
  /** Cleared while a successful write or truncation does not prove the size. */
  isOrdered = true;
  minBytes = Number.POSITIVE_INFINITY;
  maxBytes = Number.NEGATIVE_INFINITY;
  /** The end of the data that the page cache can hold, and that a mapping can therefore have changed. */
  cachedBytes = 0;
  /** A handle with O_TRUNC that has not written. Until open(2) returns, the kernel may drop appends. */
  truncatedBy: OpenFile | undefined;
  /** Where split positioned writes continue, and whether the previous part is unanswered. */
  nextParts: { readonly offset: number; readonly isPending: boolean }[] = [];

  /** Classifies a write through a handle with O_APPEND. Undefined means an append. */
  kindOf(offset: number, end: number, flags: number): WriteKind | undefined {
    const part = this.nextParts.find((it) => it.offset === offset);
    this.nextParts = this.nextParts.filter((it) => it !== part).slice(-threadsMax);
    const isKnown = this.minBytes <= this.maxBytes;
    if (part?.isPending || (isKnown && (offset < this.minBytes || offset > this.maxBytes)))
      return 'positioned';
    // The kernel writes whole pages of a mapping, up to the end of the file, unless sshfs splits them.
    const endsPage =
      end % pageBytes === 0 || end >= this.cachedBytes || end - offset === sftpWriteBytesMax;
    const beginsPage = offset % pageBytes === 0 && offset < this.cachedBytes;
    const mayBeMapped = flags & openFlags.read && beginsPage && endsPage;
    return mayBeMapped || (part && offset < this.maxBytes) ? 'ambiguous' : undefined;
  }

  include(sizeBytes: number): void {
    this.minBytes = Math.min(this.minBytes, sizeBytes);
    this.maxBytes = Math.max(this.maxBytes, sizeBytes);
    this.uncache(sizeBytes);
  }

  includeAll(): void {
    [this.minBytes, this.maxBytes] = [0, Number.POSITIVE_INFINITY];
  }

  cache(endBytes: number): void {
    this.cachedBytes = Math.max(this.cachedBytes, endBytes);
  }

  uncache(fromBytes: number): void {
    this.cachedBytes = Math.min(this.cachedBytes, fromBytes);
  }

  raise(sizeBytes: number): void {
    if (this.isOrdered) this.minBytes = Math.max(this.minBytes, sizeBytes);
    this.maxBytes = Math.max(this.maxBytes, sizeBytes);
  }

  distrust(): void {
    this.isOrdered = false;
    this.includeAll();
  }
}

export class WriteKinds {
  readonly #byPath = new Map<string, SizeRange>();
  readonly #observers = new Map<number, Observer>();
  readonly #kinds = new WeakMap<Buffer, WriteKind>();
  readonly #files: OpenFiles;
  #addedPaths = 0;

  constructor(files: OpenFiles) {
    this.#files = files;
  }

  /** Returns undefined for an append, and for every request that the server handles correctly. */
  of(packet: Buffer): WriteKind | undefined {
    return this.#kinds.get(packet);
  }

  /** Takes each request as soon as sshfs has sent it. */
  requested(packet: Buffer): void {
    const observer = this.#observerOf(packet);
    if (observer) this.#observers.set(partsOf(packet)[1], observer);
  }

  responded(packet: Buffer): void {
    const [type, id, body] = partsOf(packet);
    this.#observers.get(id)?.(type, body);
    this.#observers.delete(id);
  }

  rename(from: string, to: string): void {
    const moved = [...this.#byPath].filter(([path]) => isInside(path, from));
    for (const path of this.#byPath.keys())
      if (isInside(path, from) || isInside(path, to)) this.#byPath.delete(path);
    for (const [path, range] of moved) this.#byPath.set(to + path.slice(from.length), range);
  }

  #observerOf(packet: Buffer): Observer | undefined {
    const [request, , body] = partsOf(packet);
    // The types from OPEN to FSETSTAT begin with a path or a handle.
    if (request < types.open || request > types.fsetstat || request === types.close)
      return undefined;
    const [name, rest] = firstString(body);
    const file = this.#files.get(name);
    const range = this.#rangeOf(file?.path ?? name);
    if (request === types.open) return this.#open(name, rest.readUInt32BE(0), range);
    if (request === types.write) return file && this.#write(packet, file, range);
    if (request === types.read) return observeRead(rest, range);
    if (request === types.setstat || request === types.fsetstat)
      return rest.readUInt32BE(0) & sizeFlag ? observeTruncation(sizeOf(rest), range) : undefined;
    return (type, attributes) => {
      if (type === types.attrs) range.include(sizeOf(attributes));
    };
  }

  #open(path: string, flags: number, range: SizeRange): Observer {
    // The kernel has a size from before the path was forgotten, and does not get that of sshfs's own LSTAT.
    if (range.minBytes > range.maxBytes && !(flags & openFlags.create)) range.includeAll();
    return (type, body) => {
      const file = type === types.handle ? this.#files.get(firstString(body)[0]) : undefined;
      if (file === undefined) return;
      if (flags & openFlags.truncate) {
        range.include(0);
        range.truncatedBy = file;
      }
      const all = this.#files.at(file.path);
      // O_TRUNC does not wait for concurrent writes. A redirected or created file may be a second inode.
      const isContested =
        flags & openFlags.create || all.some((it) => it.flags & openFlags.truncate);
      if (file.path !== path || (all.length > 1 && isContested))
        this.#rangeOf(file.path).distrust();
      else if (all.length === 1) range.isOrdered = true;
    };
  }

  #write(packet: Buffer, file: OpenFile, range: SizeRange): Observer {
    const { flags, path } = file;
    const { offset, data } = writeOf(partsOf(packet)[2]);
    const end = offset + data.length;
    // Two writers can have different inodes for one path, for example after its directory was replaced.
    if (range.isOrdered && this.#files.at(path).filter(isWritable).length > 1) range.distrust();
    const kind = flags & openFlags.append ? range.kindOf(offset, end, flags) : undefined;
    const isAppend = (flags & openFlags.append) !== 0 && kind === undefined;
    if (kind) this.#kinds.set(packet, kind);
    const next = { offset: end, isPending: true };
    if (kind === 'positioned' && data.length === sftpWriteBytesMax) range.nextParts.push(next);
    if (isAppend) range.uncache(offset);
    range.raise(end);
    const { truncatedBy } = range;
    if (truncatedBy && (truncatedBy === file || !this.#files.isOpen(truncatedBy)))
      range.truncatedBy = undefined;
    if (!isAppend || range.truncatedBy === undefined) range.cache(end);
    return (type, body) => {
      next.isPending = false;
      if (isSuccess(type, body)) return;
      // The kernel then also discounts the other parts into which sshfs has split its request.
      range.distrust();
      if (isAppend) range.uncache(offset);
    };
  }

  #rangeOf(path: string): SizeRange {
    const known = this.#byPath.get(path);
    if (known === undefined && ++this.#addedPaths % idlePathsMax === 0)
      for (const [other, range] of this.#byPath) {
        if (range.isIdle && this.#files.at(other).length === 0) this.#byPath.delete(other);
        range.isIdle = true;
      }
    const range = known ?? new SizeRange();
    range.isIdle = false;
    this.#byPath.set(path, range);
    return range;
  }
}

/** The kernel takes the end of a short read as the size. */
function observeRead(request: Buffer, range: SizeRange): Observer {
  const [offset, lengthBytes] = [Number(request.readBigUInt64BE(0)), request.readUInt32BE(8)];
  return (type, body) => {
    const dataBytes = dataBytesOf(type, body) ?? 0;
    if (dataBytes < lengthBytes) range.include(offset + dataBytes);
    if (dataBytes > 0) range.cache(offset + dataBytes);
  };
}

function observeTruncation(sizeBytes: number, range: SizeRange): Observer {
  return (type, body) => {
    if (!isSuccess(type, body)) return;
    range.include(sizeBytes);
    range.raise(sizeBytes);
  };
}
