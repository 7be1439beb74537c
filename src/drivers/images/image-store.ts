/** The node's cache of unpacked images for the sandbox driver. */
import { createHash, randomUUID } from 'node:crypto';
import { basename, join } from 'node:path';
import { Readable } from 'node:stream';
import {
  canonicalImageName,
  type ImageReference,
  parseImageName,
} from '../../domain/runtimes/image-reference.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { HeldImage, SentImage } from '../../platform/link/ports.ts';
import type { ImageSource } from '../ports.ts';
import { type AttemptImage, type AttemptRequest, prepareAttemptImage } from './attempt-image.ts';
import {
  type Download,
  downloadArchive,
  downloadFromPeer,
  downloadFromRegistry,
} from './download.ts';
import { freeBytes, keepFreeBytes } from './image-bounds.ts';
import { publicOnlyHint, unusableImageError, withPeerFailure } from './model/image-errors.ts';
import {
  type ContainerDocuments,
  type ImageFormat,
  type ImageParts,
  packedFile,
  rootDirectory,
} from './protocol.ts';
import { RegistryClient } from './registry-client.ts';
import { unpackImage } from './unpack-image.ts';
import { archiveOf } from './write-archive.ts';

/**
 * An image that is not in use is deleted this long after its last use, or sooner if the disk is
 * nearly full.
 */
const unusedRetentionMs = 7 * 24 * 3600 * 1000;

/** Indexes the image's original blobs, which are kept to serve other nodes. */
const partsFile = 'parts.json';
const configFile = 'config.json';
const documentsFile = 'container.json';
/** Ends the id of an image that is unpacked for an OCI container. */
export const containerSuffix = '.oci';
/** Stands in place of an account for images that a registry serves without credentials. */
const publicScope = 'public';
/** No file that the store reads is larger than this. */
const fileBytesMax = 256 << 20;

/** Whether an id from `pullImage` is that of an image for an OCI container, and not for a sandbox. */
export function isContainerImage(id: string | undefined): id is string {
  return id?.endsWith(containerSuffix) ?? false;
}

export interface ContainerImage extends ContainerDocuments {
  /** The directory with the image's files. For a container, only root can reach it. */
  readonly root: string;
}

interface Pull {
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
  /**
   * Whether to keep the downloaded blobs to serve other nodes. False if those nodes can use the
   * same source.
   */
  readonly isShared: boolean;
  readonly download: Download;
}

function ofArchive(archive: NonNullable<ImageSource['archive']>): Origin {
  return {
    // With the file's own hash as its id, any image name with that digest would select the file.
    id: hashOf('archive', archive.sha256),
    from: 'controller',
    isShared: false,
    download: downloadArchive(archive),
  };
}

function ofPeer(image: SentImage): Origin {
  const drop = () => image.body.destroy();
  return {
    id: idOf(image.digest),
    from: image.node,
    drop,
    isShared: true,
    download: downloadFromPeer(image),
  };
}

function ofRegistry(
  repository: RegistryClient,
  digest: string,
  pace?: ImageSource['pace'],
): Origin {
  const download = downloadFromRegistry(repository, digest, pace);
  return { id: idOf(digest), from: repository.name, isShared: true, download };
}

/**
 * Stores images as directories that sandboxes use as their root. Each image is stored once and
 * shared read-only by all attempts. The layout is:
 * - `ID/root`: the file system.
 * - `ID/config.json` and `ID/passwd`: the image's config and /etc/passwd. Only confined processes
 *   parse them.
 * - `ID/staging`: copies that are being made for attempts.
 * - `ID/users`: the paths of the attempts that use the image, so that a restarted daemon does not
 *   delete an image in use.
 *
 * For OCI containers, the files keep their owners and modes, so `ID` is private. `ID/container.json`
 * then replaces `ID/passwd`, as it does in the separate store for microVMs.
 */
export class ImageStore {
  readonly #directory: string;
  readonly #clock: Clock;
  /**
   * Downloads in progress, by `keyOf`. The key includes the source, so that an attempt never
   * depends on another user's registry, which might stall or send the wrong content.
   */
  readonly #downloads = new Map<string, Pull>();

  readonly #format: ImageFormat;

  constructor(directory: string, clock: Clock, format: ImageFormat = 'sandbox') {
    this.#format = format;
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
        return this.#nameOf(id);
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
      return this.#nameOf(id);
    } catch (error) {
      throw unusableImageError(name, error);
    }
  }

  /** Returns the name of an image's directory, which is also its id outside this class. */
  #nameOf(id: string): string {
    return this.#format === 'container' ? id + containerSuffix : id;
  }

  #has(id: string): boolean {
    using store = Directory.find(this.#directory);
    return id !== '' && store?.stat(join(this.#nameOf(id), configFile)) !== undefined;
  }

  /**
   * Resolves a name through its registry every time, because tags can move. If that fails, falls
   * back to the last known digest or to another node.
   */
  async #ofName(source: ImageSource): Promise<Origin> {
    const { name, abort, fetchFromPeerNode, pace, account = '', isPublicOnly = false } = source;
    const reference = parseImageName(name);
    if (!reference) throw new Error('invalid image name');
    const repository = new RegistryClient(reference, this.#clock, isPublicOnly);
    // A digest is not a permission. A task that is limited to public images therefore uses a copy that is
    // tied to where it came from: an anonymous download, or another node on behalf of the same account.
    const scoped = (origin: Origin, scope: string): Origin =>
      isPublicOnly
        ? { ...origin, id: hashOf(repository.name, origin.id, scope), isShared: false }
        : origin;
    const cached = (digest: string, scope: string) =>
      [scoped(ofRegistry(repository, digest), scope)].find(({ id }) => this.#has(id));
    const registryScope = isPublicOnly ? publicScope : undefined;
    // An image pinned by digest is immutable, so a local copy is always current.
    const pinned =
      cached(reference.digest ?? '', publicScope) ?? cached(reference.digest ?? '', account);
    if (pinned) return pinned;
    try {
      const digest = await repository.resolve(abort);
      await this.#recordDigest(reference, digest, registryScope);
      return scoped(ofRegistry(repository, digest, pace), publicScope);
    } catch (error) {
      const earlier = cached(await this.#recordedDigest(reference, registryScope), publicScope);
      if (earlier && toMusterError(error).code === 'UNAVAILABLE') return earlier;
      const image = (await fetchFromPeerNode?.()) ?? '';
      if (typeof image !== 'string') {
        await this.#recordDigest(reference, image.digest, account);
        return scoped(ofPeer(image), account);
      }
      const last = cached(await this.#recordedDigest(reference, account), account);
      if (last) return last;
      throw withPeerFailure(error, isPublicOnly ? `${image}; ${publicOnlyHint}` : image);
    }
  }

  /**
   * Records the digest that a name resolved to, as a fallback for when the name cannot be resolved.
   * @param account Set if another node supplied the digest, which is then trusted only for this
   *   account. A digest from the registry applies to all accounts.
   */
  async #recordDigest(reference: ImageReference, digest: string, account?: string): Promise<void> {
    using store = await this.#open();
    const path = this.#recordPath(reference, account);
    if ((await readText(store, path)) === digest) return;
    await store.makeDirectory('names', 0o700);
    // Write to a unique temporary file and rename it, because concurrent pulls record the same
    // name.
    const temporary = `${path}.${randomUUID()}`;
    await store.writeFile(temporary, digest, 0o600);
    await store.rename(temporary, path);
  }

  async #open(): Promise<Directory> {
    using store = await Directory.create(this.#directory, 0o711);
    await store.chmod('', 0o711);
    return store.openDirectory('');
  }

  /** Returns the recorded digest, or '' if there is none. */
  async #recordedDigest(reference: ImageReference, account?: string): Promise<string> {
    using store = Directory.find(this.#directory);
    return await readText(store, this.#recordPath(reference, account));
  }

  #recordPath(reference: ImageReference, account?: string): string {
    const name = [canonicalImageName(reference), ...(account === undefined ? [] : [account])].join(
      '\n',
    );
    return join('names', createHash('sha256').update(name).digest('hex'));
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
    const path = join(this.#directory, this.#nameOf(idOf(found.digest)));
    async function* chunks(parts: ImageParts) {
      using directory = Directory.open(path);
      yield* archiveOf(parts, directory);
    }
    return Readable.from(chunks(found.parts));
  }

  async #partsOf(
    name: string,
  ): Promise<{ readonly digest: string; readonly parts: ImageParts } | null> {
    const reference = parseImageName(name);
    if (reference === undefined) return null;
    const digest = reference.digest ?? (await this.#recordedDigest(reference));
    if (!this.#has(idOf(digest))) return null;
    using store = Directory.find(this.#directory);
    const text = await readText(store, join(this.#nameOf(idOf(digest)), partsFile));
    // Written by `#unpack`.
    return text === '' ? null : { digest, parts: JSON.parse(text) as ImageParts };
  }

  /** Prepares the image for an attempt, and protects it from deletion while the attempt exists. */
  async use(id: string, request: AttemptRequest): Promise<AttemptImage> {
    try {
      using store = Directory.open(this.#directory);
      using image = store.openDirectory(id);
      await this.#markUsed(image, request.directory);
      const documents = {
        config: await readText(image, configFile),
        passwd: await readText(image, 'passwd'),
      };
      return await prepareAttemptImage(image, documents, request, this.#clock);
    } catch (error) {
      throw unusableImageError(id.slice(0, 12), error);
    }
  }

  /** Like `use`, for a store of images for containers or microVMs. */
  async useInContainer(id: string, attemptDirectory: string): Promise<ContainerImage> {
    try {
      using store = Directory.open(this.#directory);
      using image = store.openDirectory(id);
      await this.#markUsed(image, attemptDirectory);
      // `#unpack` validated and wrote this file.
      const documents = JSON.parse(await readText(image, documentsFile)) as ContainerDocuments;
      return { ...documents, root: join(this.#directory, id, rootDirectory) };
    } catch (error) {
      throw unusableImageError(id.slice(0, 12), error);
    }
  }

  async #markUsed(image: Directory, attemptDirectory: string): Promise<void> {
    await using file = await image.openFile(configFile);
    const now = new Date(this.#clock.wallNow());
    await file.utimes(now, now);
    await image.writeFile(join('users', basename(attemptDirectory)), attemptDirectory, 0o600);
  }

  async #unpack(
    origin: Origin,
    onProgress: (progress: string) => void,
    stop: AbortSignal,
  ): Promise<void> {
    using store = await this.#open();
    await this.#sweep(store);
    const pending = `${keyOf(origin)}.new`;
    await store.removeTreeSafely(pending);
    try {
      await store.makeDirectory(pending, 0o700);
      using directory = store.openDirectory(pending);
      const context = { directory, onProgress, stop, clock: this.#clock };
      const format = this.#format;
      const { parts, documents } = await unpackImage(origin.download, context, format);
      if (origin.isShared && !isFull(store))
        await directory.writeFile(partsFile, JSON.stringify(parts), 0o600);
      else await removePacked(store, pending);
      await directory.makeDirectory('users', 0o700);
      await directory.writeFile(format === 'sandbox' ? 'passwd' : documentsFile, documents, 0o600);
      await directory.writeFile(configFile, parts.config, 0o600);
      await directory.chmod('', format === 'container' ? 0o700 : 0o711);
      // After a power cut, the image must be either complete or absent.
      await store.syncFileSystem();
      await store.rename(pending, this.#nameOf(origin.id));
      await store.syncEntries();
    } catch (error) {
      await store.removeTreeSafely(pending);
      // A download from another source may have completed in the meantime.
      if (!this.#has(origin.id)) throw error;
    }
  }

  /**
   * Deletes unused images. If the disk is nearly full, also deletes the original blobs of the
   * images that remain.
   */
  async #sweep(store: Directory): Promise<void> {
    const isDiskFull = isFull(store);
    const before = this.#clock.wallNow() - (isDiskFull ? 60_000 : unusedRetentionMs);
    for (const id of await store.list('')) {
      if (id === 'names' || this.#downloads.has(id.replace(/\.new$/, ''))) continue;
      const { mtimeMs = 0 } =
        (id.endsWith('.new') ? undefined : store.stat(join(id, configFile))) ?? {};
      if (mtimeMs < before && !(await isUsed(store, id))) await removeImage(store, id);
      else if (isDiskFull) await removePacked(store, id);
    }
  }
}

function keyOf({ id, from }: Origin): string {
  return `${id}-${createHash('sha256').update(from).digest('hex').slice(0, 16)}`;
}

function hashOf(...parts: readonly string[]): string {
  return createHash('sha256').update(parts.join('\n')).digest('hex');
}

function idOf(digest: string): string {
  return digest.replace('sha256:', '');
}

function isFull(store: Directory): boolean {
  return freeBytes(store.statfs()) < 4 * keepFreeBytes;
}

/** Returns '' if the file is missing. */
async function readText(directory: Directory | undefined, path: string): Promise<string> {
  return (await directory?.read(path, fileBytesMax))?.bytes.toString() ?? '';
}

/**
 * Deletes an image and ignores errors. Another pull may be deleting the same image, and the next
 * sweep deletes whatever is left.
 */
async function removeImage(store: Directory, id: string): Promise<void> {
  // Delete the config first, so that a partly deleted image does not count as present.
  await store.remove(join(id, configFile)).catch(() => undefined);
  await store.removeTreeSafely(id).catch(() => undefined);
}

/** Deletes the original blobs, which are needed only to serve other nodes. */
async function removePacked(store: Directory, id: string): Promise<void> {
  const names = await store.list(id).catch(() => []);
  // Delete the index first, so that it never lists missing blobs.
  const index = names.filter((name) => name === partsFile);
  for (const name of [...index, ...names.filter((each) => each.startsWith(packedFile))])
    await store.remove(join(id, name));
}

async function isUsed(store: Directory, id: string): Promise<boolean> {
  const users = join(id, 'users');
  for (const name of await store.list(users).catch(() => [])) {
    using attemptDirectory = Directory.find(await readText(store, join(users, name)));
    if (attemptDirectory) return true;
    await store.remove(join(users, name));
  }
  return false;
}
