/** The node's cache of unpacked images for the sandbox driver. */
import { randomUUID } from 'node:crypto';
import { basename, join } from 'node:path';
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { ImageSource, OnPullProgress } from '../ports.ts';
import { type AttemptImage, type AttemptRequest, prepareAttemptImage } from './attempt-image.ts';
import { type Download, type DownloadContext, downloadOf } from './download.ts';
import { isNearlyFull, unusedRetentionMs } from './image-bounds.ts';
import { throwImageNotFound, unusableImageError } from './model/image-errors.ts';
import { type ContainerDocuments, type ImageFormat, rootDirectory } from './protocol.ts';
import { unpackImage } from './unpack-image.ts';

const configFile = 'config.json';
const documentsFile = 'container.json';
/** Ends the id of an image that is unpacked for an OCI container. */
export const containerSuffix = '.oci';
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
  /** The directories of the images that are being unpacked. */
  readonly #pending = new Set<string>();
  readonly #format: ImageFormat;

  constructor(directory: string, clock: Clock, format: ImageFormat = 'sandbox') {
    this.#format = format;
    this.#directory = directory;
    this.#clock = clock;
  }

  /** See `RuntimeImages.pullImage`. */
  async pullImage(source: ImageSource, onProgress: OnPullProgress): Promise<string> {
    const { name, isOffline, keptIds = [], abort: stop } = source;
    const { id: hash, download } = downloadOf(source) ?? throwImageNotFound(name);
    const id = this.#format === 'container' ? hash + containerSuffix : hash;
    if (this.#has(id)) return id;
    if (isOffline) throwImageNotFound(name);
    try {
      await this.#unpack(id, download, keptIds, { onProgress, stop, clock: this.#clock });
      return id;
    } catch (error) {
      throw unusableImageError(name, error);
    }
  }

  #has(id: string): boolean {
    using store = Directory.find(this.#directory);
    return store?.stat(join(id, configFile)) !== undefined;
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
    id: string,
    download: Download,
    keptIds: readonly string[],
    context: Omit<DownloadContext, 'directory'>,
  ): Promise<void> {
    using store = await Directory.create(this.#directory, 0o711);
    await store.chmod('', 0o711);
    await this.#sweep(store, keptIds);
    const pending = `${randomUUID()}.new`;
    this.#pending.add(pending);
    try {
      await store.makeDirectory(pending, 0o700);
      using directory = store.openDirectory(pending);
      const format = this.#format;
      const { parts, documents } = await unpackImage(download, { ...context, directory }, format);
      await directory.makeDirectory('users', 0o700);
      await directory.writeFile(format === 'sandbox' ? 'passwd' : documentsFile, documents, 0o600);
      await directory.writeFile(configFile, parts.config, 0o600);
      await directory.chmod('', format === 'container' ? 0o700 : 0o711);
      // After a power cut, the image must be either complete or absent.
      await store.syncFileSystem();
      await store.rename(pending, id);
      await store.syncEntries();
    } catch (error) {
      await store.removeTreeSafely(pending);
      // A download from another source may have completed in the meantime.
      if (!this.#has(id)) throw error;
    } finally {
      this.#pending.delete(pending);
    }
  }

  /** Deletes every image that is not listed and that no attempt uses. */
  async prune(keptIds: readonly string[]): Promise<void> {
    using store = Directory.find(this.#directory);
    if (store === undefined) return;
    for (const id of await store.list('')) {
      const isKept = id.endsWith('.new') || isListed(id, keptIds);
      if (!isKept && !(await isUsed(store, id))) await removeImage(store, id);
    }
  }

  /** Deletes the images that are not listed and have not been used for some time. */
  async #sweep(store: Directory, keptIds: readonly string[]): Promise<void> {
    const before =
      this.#clock.wallNow() - (isNearlyFull(store.statfs()) ? 60_000 : unusedRetentionMs);
    for (const id of await store.list('')) {
      if (this.#pending.has(id) || isListed(id, keptIds)) continue;
      const { mtimeMs = 0 } =
        (id.endsWith('.new') ? undefined : store.stat(join(id, configFile))) ?? {};
      if (mtimeMs < before && !(await isUsed(store, id))) await removeImage(store, id);
    }
  }
}

function isListed(id: string, keptIds: readonly string[]): boolean {
  return keptIds.includes(id) || keptIds.includes(basename(id, containerSuffix));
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

async function isUsed(store: Directory, id: string): Promise<boolean> {
  const users = join(id, 'users');
  for (const name of await store.list(users).catch(() => [])) {
    using attemptDirectory = Directory.find(await readText(store, join(users, name)));
    if (attemptDirectory) return true;
    await store.remove(join(users, name));
  }
  return false;
}
