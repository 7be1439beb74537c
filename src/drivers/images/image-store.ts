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
import { openImageArchive, unusable } from './image-archive.ts';
import { ImageRoot } from './image-root.ts';
import {
  ImageConfig,
  type ImageUser,
  isForMachine,
  parseDocument,
  plainUser,
  userOf,
} from './model/documents.ts';
import { type ImageReference, parseImageName, wholeName } from './model/reference.ts';
import {
  freeBytes,
  ImageBounds,
  type ImageParts,
  keepFreeBytes,
  type PackedImage,
  readPacked,
} from './packed-image.ts';
import { alsoBecause, archiveOf, receiveImage } from './peer-image.ts';
import { Repository } from './registry.ts';
import { openRegistryImage } from './registry-image.ts';

/** What no attempt runs, and none has asked for since, is deleted; at once while the disk is nearly full. */
const unusedMs = 7 * 24 * 3600 * 1000;

/** What a sandbox puts into the root of an image; who has it has made room for that. */
const mountPoints = ['/proc', '/dev', '/sys/fs/cgroup', '/tmp', '/var/tmp', '/run', '/work'];
export const imageNetworkFiles = ['/etc/hosts', '/etc/resolv.conf'];

/** The image as it came, in files that begin so, and what they are: for other machines of the cluster. */
const packedFile = 'packed';
const partsFile = 'parts.json';

export interface UnpackedImage {
  /** The root folder, below the folder of all images. */
  readonly root: string;
  readonly config: ImageConfig;
  readonly user: ImageUser;
  /** Where its command begins; null: it does not say. */
  readonly directory: string | null;
  /** Folders that its programs write to. */
  readonly written: readonly string[];
}

interface Coming {
  readonly done: Promise<void>;
  readonly listeners: Set<(progress: string) => void>;
  /** Aborted when the last of them has gone. */
  readonly stop: AbortController;
}

/** Where an image comes from. */
interface Origin {
  readonly id: string;
  /** Who sends it. */
  readonly from: string;
  /** It is not needed after all. */
  drop?(): void;
  open(parts: {
    /** File for what has to be on the disk for a while. */
    readonly place: string;
    readonly bounds: ImageBounds;
    readonly tell: (progress: string) => void;
    /** Aborted when nobody waits for it any more. */
    readonly stop: AbortSignal;
  }): Promise<PackedImage>;
}

function ofArchive({ sha256, fetch }: NonNullable<ImageSource['archive']>): Origin {
  return {
    id: sha256,
    from: 'controller',
    open: async ({ place, bounds }) => openImageArchive(await fetch(), place, bounds),
  };
}

/** What another machine sends is kept as it came, so that others can have it from here. */
function ofMember(image: SentImage): Origin {
  return {
    id: idOf(image.digest),
    from: image.node,
    drop: () => image.body.destroy(),
    open: async ({ place, ...how }) => {
      const parts = await receiveImage(image, place, how);
      const { config, layers } = parts;
      const open = ({ start, size }: { start: number; size: number }) =>
        readPacked(place, { start, end: start + size });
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
    open: (parts) => openRegistryImage(repository.until(parts.stop), digest, parts),
  };
}

/**
 * Images as folders, for sandboxes that have them as their root: each once, whoever runs it, and read-only to
 * all. `ID/root`, `ID/config.json` once it is complete, and in `ID/users` the folders of attempts that
 * run it, so that whoever comes after a killed daemon knows which are needed.
 */
export class ImageStore {
  readonly #directory: string;
  readonly #clock: Clock;
  /**
   * Images that are being unpacked, by `keyOf`: who runs one waits for nobody else's registry, which may send
   * it never, or something else.
   */
  readonly #coming = new Map<string, Coming>();

  constructor(directory: string, clock: Clock) {
    this.#directory = directory;
    this.#clock = clock;
  }

  /** Unpacks it, if it is not here, and resolves with its id. */
  async bring(source: ImageSource, tell: (progress: string) => void): Promise<string> {
    const { name, archive, abort } = source;
    try {
      const origin = archive ? ofArchive(archive) : await this.#ofName(source);
      const { id } = origin;
      if (this.#has(id)) {
        origin.drop?.();
        return id;
      }
      const key = keyOf(origin);
      let coming = this.#coming.get(key);
      if (coming) origin.drop?.();
      if (coming?.stop.signal.aborted) {
        await coming.done.catch(() => {});
        return await this.bring(source, tell);
      }
      if (!coming) {
        const listeners = new Set<(progress: string) => void>();
        const tellAll = (progress: string) => {
          for (const listener of listeners) listener(`fetching ${name}: ${progress}`);
        };
        const stop = new AbortController();
        const done = this.#unpack(origin, tellAll, stop.signal).finally(() =>
          this.#coming.delete(key),
        );
        coming = { done, listeners, stop };
        this.#coming.set(key, coming);
      }
      const { listeners, stop, done } = coming;
      listeners.add(tell);
      abort?.addEventListener('abort', () => {
        listeners.delete(tell);
        if (listeners.size === 0) stop.abort();
      });
      await done;
      return id;
    } catch (error) {
      throw unusable(name, error);
    }
  }

  #has(id: string): boolean {
    return id !== '' && existsSync(join(this.#directory, id, 'config.json'));
  }

  /**
   * A tag may mean another image than last time. Who gets no answer from its registry takes what it meant
   * then, or what another machine has.
   */
  async #ofName({ name, abort, fromMember, account = '' }: ImageSource): Promise<Origin> {
    const reference = parseImageName(name);
    if (!reference) throw new Error('this is no name of an image');
    const repository = new Repository(reference, this.#clock, abort);
    // What has a digest never changes.
    const known = reference.digest ?? '';
    if (this.#has(idOf(known))) return ofRegistry(repository, known);
    try {
      const digest = await repository.digest();
      await this.#note(reference, digest);
      return ofRegistry(repository, digest);
    } catch (error) {
      const digest = await this.#noted(reference);
      if (this.#has(idOf(digest)) && toMusterError(error).code === 'UNAVAILABLE')
        return ofRegistry(repository, digest);
      const image = (await fromMember?.()) ?? '';
      if (typeof image !== 'string') {
        await this.#note(reference, image.digest, account);
        return ofMember(image);
      }
      const last = await this.#noted(reference, account);
      if (this.#has(idOf(last))) return ofRegistry(repository, last);
      throw alsoBecause(error, image);
    }
  }

  /**
   * What a name means is remembered, for the time when nobody says it.
   * @param account for whom another machine has said it; absent: its registry has, for all
   */
  async #note(reference: ImageReference, digest: string, account?: string): Promise<void> {
    await makeDirectory(this.#directory, 0o711);
    await makeDirectory(join(this.#directory, 'names'), 0o700);
    await writeFile(this.#noteOf(reference, account), digest);
  }

  /** '': nothing. */
  async #noted(reference: ImageReference, account?: string): Promise<string> {
    const text = await readFile(this.#noteOf(reference, account), 'utf8').catch(() => '');
    // Earlier versions have noted with all others what machines had said for some.
    return text.includes(' ') ? '' : text;
  }

  #noteOf(reference: ImageReference, account?: string): string {
    const name = [wholeName(reference), ...(account === undefined ? [] : [account])].join('\n');
    return join(this.#directory, 'names', createHash('sha256').update(name).digest('hex'));
  }

  /** What others can have from here under this name; null: nothing. */
  async find(name: string): Promise<HeldImage | null> {
    const found = await this.#partsOf(name);
    if (found === null) return null;
    const sizeBytes = found.parts.layers.reduce((sum, { size }) => sum + size, 0);
    return { digest: found.digest, sizeBytes };
  }

  /** See `Driver.packImage`. */
  async pack(name: string): Promise<Readable> {
    const found = await this.#partsOf(name);
    if (found === null) throw new MusterError('NOT_FOUND', 'the image is not here any more');
    return Readable.from(archiveOf(found.parts, join(this.#directory, idOf(found.digest))));
  }

  async #partsOf(
    name: string,
  ): Promise<{ readonly digest: string; readonly parts: ImageParts } | null> {
    const reference = parseImageName(name);
    if (reference === undefined) return null;
    const digest = reference.digest ?? (await this.#noted(reference));
    if (!this.#has(idOf(digest))) return null;
    const path = join(this.#directory, idOf(digest), partsFile);
    const text = await readFile(path, 'utf8').catch(() => '');
    // Written by `#unpack`.
    return text === '' ? null : { digest, parts: JSON.parse(text) as ImageParts };
  }

  /** To be run by the attempt with this folder, which keeps it here. */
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
    tell: (progress: string) => void,
    stop: AbortSignal,
  ): Promise<void> {
    await makeDirectory(this.#directory, 0o711);
    await this.#sweep();
    const { id, open } = origin;
    const coming = join(this.#directory, `${keyOf(origin)}.new`);
    await removeTree(coming);
    try {
      await makeDirectory(coming, 0o711);
      await makeDirectory(join(coming, 'root'), 0o755);
      await makeDirectory(join(coming, 'users'), 0o700);
      const place = join(coming, packedFile);
      const bounds = new ImageBounds(coming);
      const packed = await open({ place, bounds, tell, stop });
      await write(packed, coming, bounds);
      if (packed.parts && !this.#isFull()) {
        await writeFile(join(coming, partsFile), JSON.stringify(packed.parts), { mode: 0o600 });
      } else await removePacked(coming);
      await rename(coming, join(this.#directory, id));
    } catch (error) {
      await removeTree(coming);
      // It may have come from somebody else meanwhile.
      if (!this.#has(id)) throw error;
    }
  }

  #isFull(): boolean {
    return freeBytes(this.#directory) < 4 * keepFreeBytes;
  }

  /** Deletes what is not needed. */
  async #sweep(): Promise<void> {
    const isFull = this.#isFull();
    const before = this.#clock.wallNow() - (isFull ? 60_000 : unusedMs);
    for (const id of await readdir(this.#directory)) {
      if (id === 'names' || this.#coming.has(id.replace(/\.new$/, ''))) continue;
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

/** What only others would need. */
async function removePacked(directory: string): Promise<void> {
  const names = await readdir(directory).catch(() => []);
  // First what says that the others are there.
  await rm(join(directory, partsFile), { force: true });
  for (const name of names) {
    if (name.startsWith(packedFile)) await rm(join(directory, name), { force: true });
  }
}

/** Whatever the daemon's umask. */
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
    throw new Error(`it is made for ${os} on ${architecture}, this is linux on ${process.arch}`);
  }
  const root = new ImageRoot(join(target, 'root'), bounds);
  for (const layer of layers) await root.apply(await layer());
  for (const path of mountPoints) root.ensure(path, 'folder');
  for (const path of imageNetworkFiles) root.ensure(path, 'file');
  root.enter(config.config?.WorkingDir ?? '/');
  await root.settle();
  await writeFile(join(target, 'passwd'), await withPlainUser(root, join(target, 'root')));
  // Last: by this it is known to be complete.
  await writeFile(join(target, 'config.json'), JSON.stringify(config));
}

/** Programs that ask who they are get an answer. Returns the accounts of the image. */
async function withPlainUser(image: ImageRoot, root: string): Promise<string> {
  const passwd = image.text('/etc/passwd');
  const { uid, name } = plainUser;
  if (passwd === '' || new RegExp(`^[^:]*:[^:]*:${uid}:`, 'm').test(passwd)) return passwd;
  const end = passwd.endsWith('\n') ? '' : '\n';
  const text = `${passwd}${end}${name}:x:${uid}:${uid}:${name}:/work:/bin/sh\n`;
  image.ensure('/etc/passwd', 'file');
  await writeFile(join(root, 'etc', 'passwd'), text);
  return text;
}
