/** Extracts image layers into a root directory without letting any path escape it. */

import {
  chmodSync,
  closeSync,
  constants,
  fchmodSync,
  ftruncateSync,
  futimesSync,
  linkSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmdirSync,
  symlinkSync,
  unlinkSync,
  writeSync,
} from 'node:fs';
import { makeFifo, setXattr } from '../../../lib/linux/special-files.ts';
import { dataRanges } from '../../../lib/system/sparse-files.ts';
import { readTar, type TarEntry } from '../../../lib/tar-reader.ts';
import type { ImageBounds } from '../image-bounds.ts';
import {
  type AttributeTable,
  type FileAttributes,
  isKeptCapability,
} from '../model/file-attributes.ts';
import { checkPathBytes, ImagePath, isAbsolutePath, isDotDot, splitPath } from './image-path.ts';

/**
 * OCI whiteouts. The prefix deletes one entry of a lower layer; the opaque marker hides all lower
 * entries in its directory.
 */
const whiteout = '.wh.';
const opaque = '.wh..wh..opq';
/** Maximum number of symbolic links in one path, as in the Linux kernel. */
const linksMax = 40;
/** Maximum number of components in one path, including those of the symbolic links that it follows. */
const componentsMax = 500;
/** Limit for the total length of the paths in one layer, which are held in memory during extraction. */
const layerPathBytesMax = 256 << 20;
/** The cache of resolved directories is emptied when it reaches this size. */
const resolvedMax = 4096;
const textBytesMax = 1 << 20;
const omissionsMax = 1000;
const defaultAcl = 'system.posix_acl_default';

/** The extended attributes that each format can show to a workload. */
const keptXattrs = {
  container: /^(user\.(?!overlay\.)|system\.posix_acl_(access|default)$)/,
  sandbox: /^user\./,
  microvm: /^$/,
};
export type RootFormat = keyof typeof keptXattrs;

/**
 * The root directory of an image, built layer by layer. Paths in layers are untrusted, so every
 * component is checked and symbolic links are resolved relative to the image root. Nothing else may
 * write to the directory during extraction. On a node that cannot confine this process with chroot,
 * these checks are the only protection against a path that escapes.
 *
 * All files are world-readable and writable only by their owner, because each attempt runs under a
 * single uid and shares the image with other attempts. The owners and modes that a container needs
 * are collected in `attributes`.
 *
 * Public methods take Unicode paths and encode them as UTF-8. All file access goes through
 * `ImagePath`.
 */
export class ImageRoot {
  readonly attributes: AttributeTable = new Map();
  /** The first entries and attributes that were left out, such as `dev/sda (a device)`. */
  readonly omitted: string[] = [];
  /** By inode number. Adding an entry would change a directory's time, and inherit its default ACL. */
  readonly #deferred = new Map<
    number,
    { readonly path: ImagePath; readonly changedAt: number; readonly acl: string | undefined }
  >();
  #deferredBytes = 0;
  readonly #root: string;
  readonly #bounds: Pick<ImageBounds, 'count'>;
  readonly #pathBytesMax: number;
  #layerPathBytes = 0;
  /** Cache of resolved directories, keyed by unresolved path. */
  readonly #resolved = new Map<string, ImagePath>();

  constructor(root: string, bounds: Pick<ImageBounds, 'count'>, pathBytesMax = layerPathBytesMax) {
    this.#pathBytesMax = pathBytesMax;
    this.#root = root;
    this.#bounds = bounds;
  }

  /** Extracts a layer's tar stream on top of the layers applied so far. */
  async apply(layer: AsyncIterable<Uint8Array>, format: RootFormat = 'sandbox'): Promise<void> {
    const ofThisLayer = new Set<string>();
    this.#layerPathBytes = 0;
    let file: OpenFile | null = null;
    const finish = () => {
      if (!file) return;
      if (file.writtenBytes < file.sizeBytes) ftruncateSync(file.fd, file.sizeBytes);
      // Preserve mtimes, which Python and other runtimes use to validate compiled files.
      futimesSync(file.fd, file.changedAt, file.changedAt);
      closeSync(file.fd);
      file = null;
    };
    try {
      for await (const part of readTar(layer)) {
        if (part instanceof Uint8Array) {
          this.#bounds.count(0, part.length);
          // Discard the content of entries that are not regular files.
          if (file) append(file, part);
        } else {
          finish();
          this.#bounds.count(1, 0);
          const fd = this.#add(part, ofThisLayer, format);
          if (fd !== null) file = { fd, changedAt: part.changedAt, sizeBytes: 0, writtenBytes: 0 };
        }
      }
    } finally {
      finish();
    }
  }

  /**
   * Ensures that a directory or file exists at `path` and that no component of the path is a
   * symbolic link.
   */
  ensure(path: string, kind: 'directory' | 'file'): void {
    const components = componentsOf(Buffer.from(path));
    let at = ImagePath.root;
    for (const [index, name] of components.entries()) {
      at = at.child(name);
      const isDirectory = index < components.length - 1 || kind === 'directory';
      const found = this.#lstat(at);
      if (isDirectory ? found?.isDirectory() : found?.isFile()) continue;
      if (found) this.#remove(at);
      if (isDirectory) this.#makeDirectory(at);
      else closeSync(this.#create(at, 0o644));
      if (name.toString() === 'tmp') this.#record(at, { uid: 0, gid: 0, mode: 0o1777 });
    }
  }

  /** Replaces the entry at this path with a symbolic link. */
  link(path: string, target: string): void {
    this.ensure(path, 'file');
    const file = this.#target(Buffer.from(path));
    this.#remove(file);
    symlinkSync(target, this.#hostPath(file));
  }

  /** Creates a directory if it is missing, following symbolic links within the image. */
  enter(path: string): void {
    this.#resolveDirectory(componentsOf(Buffer.from(path)));
  }

  /** Reads a small regular file. Returns '' if it is missing, too large or a symbolic link. */
  text(path: string): string {
    const file = this.#target(Buffer.from(path));
    const found = this.#lstat(file);
    return found?.isFile() && found.size <= textBytesMax
      ? readFileSync(this.#hostPath(file), 'utf8')
      : '';
  }

  /** @returns The file descriptor to write the content to, or null if the entry has no content. */
  #add(entry: TarEntry, ofThisLayer: Set<string>, format: RootFormat): number | null {
    const components = componentsOf(tarBytes(entry.name));
    const name = components.pop();
    if (name === undefined) return null;
    const directory = this.#resolveDirectory(components);
    const text = name.toString('latin1');
    if (text.startsWith(whiteout)) {
      if (text === opaque)
        for (const path of this.#entriesOf(directory)) this.#hide(path, ofThisLayer);
      else this.#hide(directory.child(name.subarray(whiteout.length)), ofThisLayer);
      return null;
    }
    const path = directory.child(name);
    for (let at = path; at.key !== '' && !ofThisLayer.has(at.key); at = at.parent) {
      ofThisLayer.add(at.key);
      this.#layerPathBytes += at.key.length;
    }
    if (this.#layerPathBytes > this.#pathBytesMax) throw new Error('the image is too large');
    const { type, uid, gid, mode, specialMode } = entry;
    // Without an overlay, a named pipe would connect the attempts that share the image.
    if (type === '3' || type === '4' || (type === '6' && format !== 'container')) {
      this.#omit(path, type === '6' ? 'a named pipe' : 'a device');
      return null;
    }
    const fd = this.#createEntry(entry, path);
    if (type === '1') return null;
    const capability = this.#setMetadata(entry, path, format);
    // An ACL changes the mode, so the mode on the disk cannot show whether the default applies.
    const attributes = { uid, gid, mode: mode | specialMode, ...(capability && { capability }) };
    this.#record(path, attributes, type === '6' || entry.xattrs !== undefined);
    return fd;
  }

  /** Returns the file's capabilities, which only root can set. */
  #setMetadata(
    { type, changedAt, xattrs }: TarEntry,
    path: ImagePath,
    format: RootFormat,
  ): string | undefined {
    let capability: string | undefined;
    let acl: string | undefined;
    for (const [name, value] of xattrs ?? []) {
      this.#bounds.count(0, value.length);
      if (format === 'container' && name === 'security.capability' && isKeptCapability(value))
        capability = value;
      else if (type === '2' || !keptXattrs[format].test(name)) this.#omit(path, name);
      else if (name === defaultAcl) acl = value;
      else if (!setXattr(this.#hostPath(path), name, value)) this.#omit(path, name);
    }
    if (type === '2' || type === '6') lutimesSync(this.#hostPath(path), changedAt, changedAt);
    if (type !== '5') return capability;
    const { ino, mode } = lstatSync(this.#hostPath(path));
    // An ACL must not make the directory read-only during the extraction.
    if (xattrs) chmodSync(this.#hostPath(path), (mode & 0o777) | 0o700);
    if (!this.#deferred.has(ino)) this.#deferredBytes += path.key.length;
    this.#deferredBytes += acl?.length ?? 0;
    if (this.#deferredBytes > layerPathBytesMax) throw new Error('the image is too large');
    this.#deferred.set(ino, { path, changedAt, acl });
    return undefined;
  }

  /** Sets the times and default ACLs of the directories. Call this after the last change. */
  finish(): void {
    for (const { path, changedAt, acl } of this.#deferred.values()) {
      if (acl && !setXattr(this.#hostPath(path), defaultAcl, acl)) this.#omit(path, defaultAcl);
      lutimesSync(this.#hostPath(path), changedAt, changedAt);
    }
  }

  #omit({ key }: ImagePath, what: string): void {
    // The runtime replaces /dev, and the node's policy assigns SELinux labels.
    if (/^\/?dev\//.test(key) || what === 'security.selinux') return;
    if (this.omitted.length < omissionsMax) this.omitted.push(`${tarBytes(key)} (${what})`);
  }

  #record(path: ImagePath, attributes: FileAttributes, isForced = false): void {
    const stats = this.#lstat(path);
    if (!stats) return;
    const hasMode = stats.isSymbolicLink() || attributes.mode === (stats.mode & 0o7777);
    if (attributes.uid === 0 && attributes.gid === 0 && hasMode && !isForced)
      this.attributes.delete(stats.ino);
    else this.attributes.set(stats.ino, attributes);
  }

  #createEntry({ type, link, mode }: TarEntry, path: ImagePath): number | null {
    const target = tarBytes(link);
    checkPathBytes(target);
    const found = this.#lstat(path);
    if (type === '5' && found?.isDirectory()) return null;
    const source = type === '1' ? this.#target(target) : undefined;
    if (source?.key === path.key) return null;
    if (found) this.#remove(path);
    if (source !== undefined) linkSync(this.#hostPath(source), this.#hostPath(path));
    else if (type === '2') symlinkSync(target, this.#hostPath(path));
    else if (type === '5') this.#makeDirectory(path);
    else if (type === '6') makeFifo(this.#hostPath(path));
    else return this.#create(path, (mode & 0o111) === 0 ? 0o644 : 0o755);
    return null;
  }

  /** Resolves symbolic links in all components except the last one. */
  #target(path: Buffer): ImagePath {
    const components = componentsOf(path);
    const name = components.pop() ?? Buffer.alloc(0);
    return this.#resolveDirectory(components).child(name);
  }

  /** Resolves path components to a directory inside the image, creating any that are missing. */
  #resolveDirectory(components: readonly Buffer[]): ImagePath {
    const key = components.map((part) => part.toString('latin1')).join('/');
    const known = this.#resolved.get(key);
    if (known !== undefined) return known;
    const rest = [...components];
    let links = 0;
    let steps = 0;
    let at = ImagePath.root;
    for (let name = rest.shift(); name !== undefined; name = rest.shift()) {
      steps += 1;
      if (steps > componentsMax) throw new Error('a path in the image has too many components');
      if (isDotDot(name)) {
        at = at.parent;
        continue;
      }
      const next = at.child(name);
      const found = this.#lstat(next);
      if (found?.isSymbolicLink()) {
        links += 1;
        if (links > linksMax) throw new Error('the image contains a symbolic link loop');
        const target = readlinkSync(this.#hostPath(next), { encoding: 'buffer' });
        if (isAbsolutePath(target)) at = ImagePath.root;
        rest.unshift(...splitPath(target));
        continue;
      }
      if (!found?.isDirectory()) {
        if (found) this.#remove(next);
        this.#bounds.count(1, 0);
        this.#makeDirectory(next);
      }
      at = next;
    }
    if (this.#resolved.size >= resolvedMax) this.#resolved.clear();
    this.#resolved.set(key, at);
    return at;
  }

  /** Applies a whiteout, which hides only the entries of lower layers. */
  #hide(path: ImagePath, ofThisLayer: ReadonlySet<string>): void {
    if (!ofThisLayer.has(path.key)) this.#remove(path);
    else if (this.#lstat(path)?.isDirectory())
      for (const inner of this.#entriesOf(path)) this.#hide(inner, ofThisLayer);
  }

  #entriesOf(directory: ImagePath): readonly ImagePath[] {
    const names = readdirSync(this.#hostPath(directory), { encoding: 'buffer' });
    return names.map((name) => directory.child(Buffer.from(name)));
  }

  #remove(path: ImagePath): void {
    // Cached resolutions may pass through the removed path.
    this.#resolved.clear();
    const found = this.#lstat(path);
    if (found === undefined) return;
    // Forget the attributes when the last link is removed, because a later file may reuse the inode
    // number.
    if (found.isDirectory() || found.nlink === 1) this.attributes.delete(found.ino);
    this.#deferred.delete(found.ino);
    if (!found.isDirectory()) return unlinkSync(this.#hostPath(path));
    for (const inner of this.#entriesOf(path)) this.#remove(inner);
    rmdirSync(this.#hostPath(path));
  }

  /** Sets the mode explicitly, so that it does not depend on the umask. */
  #makeDirectory(path: ImagePath): void {
    mkdirSync(this.#hostPath(path));
    chmodSync(this.#hostPath(path), 0o755);
  }

  #create(path: ImagePath, mode: number): number {
    const { O_CREAT, O_EXCL, O_NOFOLLOW, O_WRONLY } = constants;
    const fd = openSync(this.#hostPath(path), O_CREAT | O_EXCL | O_NOFOLLOW | O_WRONLY);
    fchmodSync(fd, mode);
    return fd;
  }

  #lstat(path: ImagePath) {
    return lstatSync(this.#hostPath(path), { throwIfNoEntry: false });
  }

  #hostPath(path: ImagePath): Buffer {
    return path.onHost(this.#root);
  }
}

/**
 * Converts a name or link target from the tar reader, which has one character per byte, back to
 * bytes.
 */
function tarBytes(name: string): Buffer {
  return Buffer.from(name, 'latin1');
}

function componentsOf(path: Buffer): Buffer[] {
  const components = splitPath(path);
  if (!components.some(isDotDot)) return components;
  throw new Error('a path in the image points outside its root');
}

interface OpenFile {
  readonly fd: number;
  readonly changedAt: number;
  sizeBytes: number;
  /** The end of the last write. It is less than the size if the file ends with a hole. */
  writtenBytes: number;
}

function append(file: OpenFile, chunk: Uint8Array): void {
  for (const [from, to] of dataRanges(chunk, file.sizeBytes)) {
    for (let at = from; at < to;) at += writeSync(file.fd, chunk, at, to - at, file.sizeBytes + at);
    file.writtenBytes = file.sizeBytes + to;
  }
  file.sizeBytes += chunk.length;
}
