/** The node's cache of unpacked images for the sandbox driver. */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import {
  chmod,
  mkdir,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  utimes,
  writeFile,
} from 'node:fs/promises';
import { basename, join } from 'node:path';
import { Readable } from 'node:stream';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { removeTree } from '../../lib/system/remove-tree.ts';
import type { HeldImage, ImageSource, SentImage } from '../ports.ts';
import { openImageArchive, unusableImageError } from './image-archive.ts';
import { ImageRoot } from './image-root.ts';
import {
  defaultImageUser,
  ImageConfig,
  type ImageUser,
  isForMachine,
  parseDocument,
  userOf,
} from './model/documents.ts';
import { canonicalImageName, type ImageReference, parseImageName } from './model/reference.ts';
import {
  freeBytes,
  ImageBounds,
  type ImageParts,
  keepFreeBytes,
  type PackedImage,
  readDecompressed,
} from './packed-image.ts';
import { archiveOf, receiveImage, withPeerFailure } from './peer-image.ts';
import { Repository } from './registry.ts';
import { openRegistryImage } from './registry-image.ts';

/**
 * An image that is not in use is deleted this long after its last use, or sooner if the disk is
 * nearly full.
 */
const unusedRetentionMs = 7 * 24 * 3600 * 1000;

/** Paths that the sandbox mounts over. They are created in the image's root during extraction. */
const mountPoints = ['/proc', '/dev', '/sys/fs/cgroup', '/tmp', '/var/tmp', '/run', '/work'];
export const imageNetworkFiles = ['/etc/hosts', '/etc/resolv.conf'];

/**
 * Name prefix of the image's original blobs, and the file that indexes them. Both are kept to serve
 * other nodes.
 */
const packedFile = 'packed';
const partsFile = 'parts.json';

export interface UnpackedImage {
  /** The root directory, relative to the image store. */
  readonly root: string;
  readonly config: ImageConfig;
  readonly user: ImageUser;
  /** The image's working directory, or null if it specifies none. */
  readonly directory: string | null;
  /** Directories that the image's programs are expected to write to. */
  readonly written: readonly string[];
}

interface Download {
  readonly done: Promise<void>;
  readonly listeners: Set<(progress: string) => void>;
  /** Aborted when the last listener has cancelled. */
  readonly stop: AbortController;
}

/** Where an image comes from. */
interface Origin {
  readonly id: string;
  /** Identifies the sender: a repository, a node or the controller. */
  readonly from: string;
  /** Releases the source when the download turns out to be unnecessary. */
  drop?(): void;
  open(parts: {
    /** Path for temporary files. */
    readonly tempPath: string;
    readonly bounds: ImageBounds;
    readonly onProgress: (progress: string) => void;
    /** Aborted when no attempt is waiting for the image any more. */
    readonly stop: AbortSignal;
  }): Promise<PackedImage>;
}

function ofArchive({ sha256, fetch }: NonNullable<ImageSource['archive']>): Origin {
  return {
    id: sha256,
    from: 'controller',
    open: async ({ tempPath, bounds }) => openImageArchive(await fetch(), tempPath, bounds),
  };
}

/**
 * An image from another node. The archive is stored as received, so that this node can pass it on.
 */
function ofPeer(image: SentImage): Origin {
  return {
    id: idOf(image.digest),
    from: image.node,
    drop: () => image.body.destroy(),
    open: async ({ tempPath, ...options }) => {
      const parts = await receiveImage(image, tempPath, options);
      const { config, layers } = parts;
      const open = ({ start, size }: { start: number; size: number }) =>
        readDecompressed(tempPath, { start, end: start + size });
      return {
        config: parseDocument(ImageConfig, config),
        layers: layers.map((layer) => () => open(layer)),
        parts,
      };
    },
  };
}

function ofRegistry(repository: Repository, digest: string): Origin {
  return {
    id: idOf(digest),
    from: repository.name,
    open: (parts) => openRegistryImage(repository.withAbortSignal(parts.stop), digest, parts),
  };
}

/**
 * Stores images as directories that sandboxes use as their root. Each image is stored once and
 * shared read-only by all attempts. The layout is:
 * - `ID/root`: the file system.
 * - `ID/config.json`: written last, so it marks the image as complete.
 * - `ID/users`: the directories of attempts that use the image, so that a restarted daemon knows it
 *   is needed.
 */
export class ImageStore {
  readonly #directory: string;
  readonly #clock: Clock;
  /**
   * Downloads in progress, by `keyOf`. The key includes the source, so that an attempt never
   * depends on another user's registry, which might stall or send the wrong content.
   */
  readonly #downloads = new Map<string, Download>();

  constructor(directory: string, clock: Clock) {
    this.#directory = directory;
    this.#clock = clock;
  }

  /** Downloads and unpacks the image unless it is cached, and resolves with its id. */
  async pullImage(source: ImageSource, onProgress: (progress: string) => void): Promise<string> {
    const { name, archive, abort } = source;
    try {
      const origin = archive ? ofArchive(archive) : await this.#ofName(source);
      const { id } = origin;
      if (this.#has(id)) {
        origin.drop?.();
        return id;
      }
      const key = keyOf(origin);
      let pending = this.#downloads.get(key);
      if (pending) origin.drop?.();
      if (pending?.stop.signal.aborted) {
        await pending.done.catch(() => {});
        return await this.pullImage(source, onProgress);
      }
      if (!pending) {
        const listeners = new Set<(progress: string) => void>();
        const notifyAll = (progress: string) => {
          for (const listener of listeners) listener(`fetching ${name}: ${progress}`);
        };
        const stop = new AbortController();
        const done = this.#unpack(origin, notifyAll, stop.signal).finally(() =>
          this.#downloads.delete(key),
        );
        pending = { done, listeners, stop };
        this.#downloads.set(key, pending);
      }
      const { listeners, stop, done } = pending;
      listeners.add(onProgress);
      abort?.addEventListener('abort', () => {
        listeners.delete(onProgress);
        if (listeners.size === 0) stop.abort();
      });
      await done;
      return id;
    } catch (error) {
      throw unusableImageError(name, error);
    }
  }

  #has(id: string): boolean {
    return id !== '' && existsSync(join(this.#directory, id, 'config.json'));
  }

  /**
   * Resolves a name through its registry every time, because tags can move. If that fails, falls
   * back to the last known digest or to another node.
   */
  async #ofName({ name, abort, fetchFromPeerNode, account = '' }: ImageSource): Promise<Origin> {
    const reference = parseImageName(name);
    if (!reference) throw new Error('invalid image name');
    const repository = new Repository(reference, this.#clock, abort);
    // An image pinned by digest is immutable, so a local copy is always current.
    const known = reference.digest ?? '';
    if (this.#has(idOf(known))) return ofRegistry(repository, known);
    try {
      const digest = await repository.digest();
      await this.#recordDigest(reference, digest);
      return ofRegistry(repository, digest);
    } catch (error) {
      const digest = await this.#recordedDigest(reference);
      if (this.#has(idOf(digest)) && toMusterError(error).code === 'UNAVAILABLE')
        return ofRegistry(repository, digest);
      const image = (await fetchFromPeerNode?.()) ?? '';
      if (typeof image !== 'string') {
        await this.#recordDigest(reference, image.digest, account);
        return ofPeer(image);
      }
      const last = await this.#recordedDigest(reference, account);
      if (this.#has(idOf(last))) return ofRegistry(repository, last);
      throw withPeerFailure(error, image);
    }
  }

  /**
   * Records the digest that a name resolved to, as a fallback for when it cannot be resolved.
   * @param account The account for which another node resolved it. Absent: the registry did, so it
   *   applies to all.
   */
  async #recordDigest(reference: ImageReference, digest: string, account?: string): Promise<void> {
    await makeDirectory(this.#directory, 0o711);
    await makeDirectory(join(this.#directory, 'names'), 0o700);
    await writeFile(this.#recordPath(reference, account), digest);
  }

  /** Returns the recorded digest, or '' if there is none. */
  async #recordedDigest(reference: ImageReference, account?: string): Promise<string> {
    return await readFile(this.#recordPath(reference, account), 'utf8').catch(() => '');
  }

  #recordPath(reference: ImageReference, account?: string): string {
    const name = [canonicalImageName(reference), ...(account === undefined ? [] : [account])].join(
      '\n',
    );
    return join(this.#directory, 'names', createHash('sha256').update(name).digest('hex'));
  }

  /** Returns the image that this node can send to others under this name, or null. */
  async find(name: string): Promise<HeldImage | null> {
    const found = await this.#partsOf(name);
    if (found === null) return null;
    const sizeBytes = found.parts.layers.reduce((sum, { size }) => sum + size, 0);
    return { digest: found.digest, sizeBytes };
  }

  /** See `Driver.packImage`. */
  async pack(name: string): Promise<Readable> {
    const found = await this.#partsOf(name);
    if (found === null) throw new MusterError('NOT_FOUND', 'the image is no longer on this node');
    return Readable.from(archiveOf(found.parts, join(this.#directory, idOf(found.digest))));
  }

  async #partsOf(
    name: string,
  ): Promise<{ readonly digest: string; readonly parts: ImageParts } | null> {
    const reference = parseImageName(name);
    if (reference === undefined) return null;
    const digest = reference.digest ?? (await this.#recordedDigest(reference));
    if (!this.#has(idOf(digest))) return null;
    const path = join(this.#directory, idOf(digest), partsFile);
    const text = await readFile(path, 'utf8').catch(() => '');
    // Written by `#unpack`.
    return text === '' ? null : { digest, parts: JSON.parse(text) as ImageParts };
  }

  /**
   * Marks the image as used by the attempt with this directory, which protects it from deletion.
   */
  async use(id: string, attemptDirectory: string): Promise<UnpackedImage> {
    const directory = join(this.#directory, id);
    const now = new Date(this.#clock.wallNow());
    await utimes(join(directory, 'config.json'), now, now);
    await writeFile(join(directory, 'users', basename(attemptDirectory)), attemptDirectory);
    const config = parseDocument(
      ImageConfig,
      await readFile(join(directory, 'config.json'), 'utf8'),
    );
    const passwd = await readFile(join(directory, 'passwd'), 'utf8');
    const { WorkingDir: workingDirectory = '', Volumes: volumes } = config.config ?? {};
    const user = userOf(config, passwd);
    return {
      root: join(id, 'root'),
      config,
      user,
      directory: workingDirectory === '' ? null : workingDirectory,
      written: ['/var', user.home, ...Object.keys(volumes ?? {})],
    };
  }

  async #unpack(
    origin: Origin,
    onProgress: (progress: string) => void,
    stop: AbortSignal,
  ): Promise<void> {
    await makeDirectory(this.#directory, 0o711);
    await this.#sweep();
    const { id, open } = origin;
    const pending = join(this.#directory, `${keyOf(origin)}.new`);
    await removeTree(pending);
    try {
      await makeDirectory(pending, 0o711);
      await makeDirectory(join(pending, 'root'), 0o755);
      await makeDirectory(join(pending, 'users'), 0o700);
      const tempPath = join(pending, packedFile);
      const bounds = new ImageBounds(pending);
      const packed = await open({ tempPath, bounds, onProgress, stop });
      await write(packed, pending, bounds);
      if (packed.parts && !this.#isFull()) {
        await writeFile(join(pending, partsFile), JSON.stringify(packed.parts), { mode: 0o600 });
      } else await removePacked(pending);
      await rename(pending, join(this.#directory, id));
    } catch (error) {
      await removeTree(pending);
      // A download from another source may have completed in the meantime.
      if (!this.#has(id)) throw error;
    }
  }

  #isFull(): boolean {
    return freeBytes(this.#directory) < 4 * keepFreeBytes;
  }

  /**
   * Deletes unused images. If the disk is nearly full, also deletes the original blobs of the
   * others.
   */
  async #sweep(): Promise<void> {
    const isFull = this.#isFull();
    const before = this.#clock.wallNow() - (isFull ? 60_000 : unusedRetentionMs);
    for (const id of await readdir(this.#directory)) {
      if (id === 'names' || this.#downloads.has(id.replace(/\.new$/, ''))) continue;
      const directory = join(this.#directory, id);
      const { mtimeMs = 0 } =
        (await stat(join(directory, 'config.json')).catch(() => undefined)) ?? {};
      if (mtimeMs < before && !(await isUsed(directory))) await removeTree(directory);
      else if (isFull) await removePacked(directory);
    }
  }
}

function keyOf({ id, from }: Origin): string {
  return `${id}-${createHash('sha256').update(from).digest('hex').slice(0, 16)}`;
}

function idOf(digest: string): string {
  return digest.replace('sha256:', '');
}

/** Deletes the original blobs, which are needed only to serve other nodes. */
async function removePacked(directory: string): Promise<void> {
  const names = await readdir(directory).catch(() => []);
  // Delete the index first, so that it never lists missing blobs.
  await rm(join(directory, partsFile), { force: true });
  for (const name of names) {
    if (name.startsWith(packedFile)) await rm(join(directory, name), { force: true });
  }
}

/** Sets the mode explicitly, so that it does not depend on the daemon's umask. */
async function makeDirectory(path: string, mode: number): Promise<void> {
  await mkdir(path, { recursive: true });
  await chmod(path, mode);
}

async function isUsed(directory: string): Promise<boolean> {
  const users = join(directory, 'users');
  for (const name of await readdir(users).catch(() => [])) {
    const attemptDirectory = await readFile(join(users, name), 'utf8').catch(() => '');
    if (attemptDirectory !== '' && existsSync(attemptDirectory)) return true;
    await rm(join(users, name), { force: true });
  }
  return false;
}

async function write(
  { config, layers }: PackedImage,
  target: string,
  bounds: ImageBounds,
): Promise<void> {
  if (!isForMachine(config, process.arch)) {
    const { os = 'linux', architecture = '' } = config;
    throw new Error(`image is for ${os}/${architecture}, but this node is linux/${process.arch}`);
  }
  const root = new ImageRoot(join(target, 'root'), bounds);
  for (const layer of layers) await root.apply(await layer());
  for (const path of mountPoints) root.ensure(path, 'directory');
  for (const path of imageNetworkFiles) root.ensure(path, 'file');
  root.enter(config.config?.WorkingDir ?? '/');
  await root.emptyTrash();
  await writeFile(join(target, 'passwd'), await addDefaultUser(root, join(target, 'root')));
  // Written last, because this file marks the image as complete.
  await writeFile(join(target, 'config.json'), JSON.stringify(config));
}

/**
 * Adds the default user to the image's /etc/passwd, so that user lookups succeed. Returns the
 * file's content.
 */
async function addDefaultUser(image: ImageRoot, root: string): Promise<string> {
  const passwd = image.text('/etc/passwd');
  const { uid, name } = defaultImageUser;
  if (passwd === '' || new RegExp(`^[^:]*:[^:]*:${uid}:`, 'm').test(passwd)) return passwd;
  const end = passwd.endsWith('\n') ? '' : '\n';
  const text = `${passwd}${end}${name}:x:${uid}:${uid}:${name}:/work:/bin/sh\n`;
  image.ensure('/etc/passwd', 'file');
  await writeFile(join(root, 'etc', 'passwd'), text);
  return text;
}
