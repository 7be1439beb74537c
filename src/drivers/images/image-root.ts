import {
  chmodSync,
  closeSync,
  constants,
  fchmodSync,
  futimesSync,
  linkSync,
  lstatSync,
  mkdirSync,
  openSync,
  readFileSync,
  readlinkSync,
  renameSync,
  symlinkSync,
  unlinkSync,
  writeSync,
} from 'node:fs';
import { readdir } from 'node:fs/promises';
import { removeTree } from '../../lib/system/remove-tree.ts';
import { checkPathBytes, ImagePath, isAbsolutePath, isDotDot, splitPath } from './image-path.ts';
import { type TarEntry, TarReader } from './model/tar-reader.ts';
import type { ImageBounds } from './packed-image.ts';

/** Removes a name of an earlier layer; this one all that earlier layers have in its folder. */
const whiteout = '.wh.';
const opaque = '.wh..wh..opq';
/** So many symbolic links may a path lead through: as in the kernel. */
const linksMax = 40;
const textBytesMax = 1 << 20;
/** Looked at before others have their turn. */
const namesAtOnce = 256;

/**
 * The root folder of an image, which is filled layer by layer. Names in layers may lead anywhere: every
 * folder on the way is looked at, and a link leads to where it would inside the image. Nobody else writes
 * there meanwhile. Everything belongs to the daemon, can be read by everybody and written by nobody else:
 * who runs it has one uid, and shares it with others.
 *
 * Public methods take Unicode paths and encode them as UTF-8. All file access goes through `ImagePath`.
 */
export class ImageRoot {
  readonly #root: string;
  readonly #bounds: Pick<ImageBounds, 'count'>;
  /** Folders on their way out: to delete them takes long, and is done without holding up others. */
  readonly #trash: string;
  #trashCount = 0;
  /** Folders that were found, by the names that led there. */
  readonly #found = new Map<string, ImagePath>();

  constructor(root: string, bounds: Pick<ImageBounds, 'count'>) {
    this.#root = root;
    this.#trash = `${this.#root}.trash`;
    this.#bounds = bounds;
  }

  /** Adds a layer on top. */
  async apply(layer: AsyncIterable<Uint8Array>): Promise<void> {
    const reader = new TarReader();
    const ofThisLayer = new Set<string>();
    let file: { readonly fd: number; readonly changedAt: number } | null = null;
    const finish = () => {
      if (!file) return;
      // Python and others compare them with what they have compiled.
      futimesSync(file.fd, file.changedAt, file.changedAt);
      closeSync(file.fd);
      file = null;
    };
    try {
      for await (const piece of layer) {
        for (const part of reader.push(piece)) {
          if (part instanceof Uint8Array) {
            this.#bounds.count(0, part.length);
            // Of what is no file, nothing is kept.
            if (file) writeAll(file.fd, part);
          } else {
            finish();
            this.#bounds.count(1, 0);
            const fd = await this.#add(part, ofThisLayer);
            if (fd !== null) file = { fd, changedAt: part.changedAt };
          }
        }
      }
      reader.end();
    } finally {
      finish();
      await this.settle();
    }
  }

  /** Deletes what has been taken away. */
  async settle(): Promise<void> {
    await removeTree(this.#trash);
  }

  /** Makes a folder, or an empty file, that is no link and lies behind none. */
  ensure(path: string, kind: 'folder' | 'file'): void {
    const parts = partsOf(Buffer.from(path));
    let at = ImagePath.root;
    for (const [index, name] of parts.entries()) {
      at = at.child(name);
      const isDirectory = index < parts.length - 1 || kind === 'folder';
      const found = this.#look(at);
      if (isDirectory ? found?.isDirectory() : found?.isFile()) continue;
      if (found) this.#remove(at);
      if (isDirectory) this.#makeDirectory(at);
      else closeSync(this.#create(at, 0o644));
    }
  }

  /** Makes the folder as the image sees it, where it is missing. */
  enter(path: string): void {
    this.#enter(partsOf(Buffer.from(path)));
  }

  /** A short file, unless it is a link; '' when it is not there. */
  text(path: string): string {
    const file = this.#target(Buffer.from(path));
    const found = this.#look(file);
    return found?.isFile() && found.size <= textBytesMax
      ? readFileSync(this.#at(file), 'utf8')
      : '';
  }

  /** @returns where to write the content; null: it has none */
  async #add(entry: TarEntry, ofThisLayer: Set<string>): Promise<number | null> {
    const parts = partsOf(tarBytes(entry.name));
    const name = parts.pop();
    if (name === undefined) return null;
    const directory = this.#enter(parts);
    const text = name.toString('latin1');
    if (text.startsWith(whiteout)) {
      if (text === opaque) await this.#clear(directory, ofThisLayer);
      else this.#remove(directory.child(name.subarray(whiteout.length)));
      return null;
    }
    const path = directory.child(name);
    for (let at = path; at.key !== '' && !ofThisLayer.has(at.key); at = at.parent) {
      ofThisLayer.add(at.key);
    }
    return this.#place(entry, path);
  }

  #place({ type, link, mode }: TarEntry, path: ImagePath): number | null {
    const target = tarBytes(link);
    checkPathBytes(target);
    const found = this.#look(path);
    // Devices and pipes are for who may make them.
    if (['3', '4', '6'].includes(type) || (type === '5' && found?.isDirectory())) return null;
    const source = type === '1' ? this.#target(target) : undefined;
    if (source?.key === path.key) return null;
    if (found) this.#remove(path);
    if (source !== undefined) linkSync(this.#at(source), this.#at(path));
    else if (type === '2') symlinkSync(target, this.#at(path));
    else if (type === '5') this.#makeDirectory(path);
    else return this.#create(path, (mode & 0o111) === 0 ? 0o644 : 0o755);
    return null;
  }

  /** Resolves symbolic links in all components except the last one. */
  #target(path: Buffer): ImagePath {
    const parts = partsOf(path);
    const name = parts.pop() ?? Buffer.alloc(0);
    return this.#enter(parts).child(name);
  }

  /** Where these names lead inside the image; folders that are missing are made. */
  #enter(parts: readonly Buffer[]): ImagePath {
    const key = parts.map((part) => part.toString('latin1')).join('/');
    const known = this.#found.get(key);
    if (known !== undefined) return known;
    const rest = [...parts];
    let links = 0;
    let at = ImagePath.root;
    for (let name = rest.shift(); name !== undefined; name = rest.shift()) {
      if (isDotDot(name)) {
        at = at.parent;
        continue;
      }
      const next = at.child(name);
      const found = this.#look(next);
      if (found?.isSymbolicLink()) {
        links += 1;
        if (links > linksMax) throw new Error('links of the image lead in a circle');
        const target = readlinkSync(this.#at(next), { encoding: 'buffer' });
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
    this.#found.set(key, at);
    return at;
  }

  async #clear(directory: ImagePath, ofThisLayer: ReadonlySet<string>): Promise<void> {
    const names = await readdir(this.#at(directory), { encoding: 'buffer' });
    for (const [index, name] of names.entries()) {
      if (index % namesAtOnce === 0) await new Promise(setImmediate);
      const path = directory.child(Buffer.from(name));
      if (!ofThisLayer.has(path.key)) this.#remove(path);
      else if (this.#look(path)?.isDirectory()) await this.#clear(path, ofThisLayer);
    }
  }

  #remove(path: ImagePath): void {
    // What was found may have led through it.
    this.#found.clear();
    const found = this.#look(path);
    if (found === undefined) return;
    if (!found.isDirectory()) return unlinkSync(this.#at(path));
    mkdirSync(this.#trash, { recursive: true });
    this.#trashCount += 1;
    renameSync(this.#at(path), `${this.#trash}/${this.#trashCount}`);
  }

  /** Whatever the daemon's umask. */
  #makeDirectory(path: ImagePath): void {
    mkdirSync(this.#at(path));
    chmodSync(this.#at(path), 0o755);
  }

  #create(path: ImagePath, mode: number): number {
    const { O_CREAT, O_EXCL, O_NOFOLLOW, O_WRONLY } = constants;
    const fd = openSync(this.#at(path), O_CREAT | O_EXCL | O_NOFOLLOW | O_WRONLY);
    fchmodSync(fd, mode);
    return fd;
  }

  #look(path: ImagePath) {
    return lstatSync(this.#at(path), { throwIfNoEntry: false });
  }

  #at(path: ImagePath): Buffer {
    return path.onHost(this.#root);
  }
}

/** `TarReader` returns names and link targets with one character per byte. */
function tarBytes(name: string): Buffer {
  return Buffer.from(name, 'latin1');
}

function partsOf(path: Buffer): Buffer[] {
  const parts = splitPath(path);
  if (!parts.some(isDotDot)) return parts;
  throw new Error('a file of the image leads out of it');
}

function writeAll(fd: number, bytes: Uint8Array): void {
  for (let at = 0; at < bytes.length; ) at += writeSync(fd, bytes, at);
}
