/** Keeps the newest encrypted backups in a directory, on a worker or at `backups.directory`. */
import { createHash } from 'node:crypto';
import { createWriteStream } from 'node:fs';
import { mkdir, readdir, rename, rm, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { clusterLimits } from '../../../domain/cluster/limits.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { formatSize, parseSize } from '../../../lib/size.ts';
import { readPrivateFile, syncPath, writePrivateFile } from '../../../lib/system/private-files.ts';
import { matches } from '../../../lib/validate.ts';
import { type Config, textOf } from '../../../platform/config/model/config.ts';
import {
  type Archive,
  isArchiveOf,
  type StoredArchive,
  surplusArchives,
} from './model/archives.ts';
import { BackupLocation as LocationSchema } from './model/link-messages.ts';
import type { ArchiveStore, BackupLocation } from './ports.ts';

const locationName = 'location.json';

interface ArchiveDirectoryOptions {
  readonly path: string;
  readonly clusterId: string;
  readonly config: Config;
  /** A configured directory is never created, because it may be on a disk that is not mounted. */
  readonly isCreated: boolean;
}

/** Returns the directory in which a worker keeps the controller's backups. */
export function workerArchives(home: string, clusterId: string, config: Config): ArchiveDirectory {
  return new ArchiveDirectory({ path: join(home, 'backups'), clusterId, config, isCreated: true });
}

export class ArchiveDirectory implements ArchiveStore {
  readonly path: string;
  readonly #options: ArchiveDirectoryOptions;

  constructor(options: ArchiveDirectoryOptions) {
    this.path = options.path;
    this.#options = options;
  }

  /** Returns this cluster's archives, newest first. */
  async list(): Promise<readonly StoredArchive[]> {
    const all = await readdir(this.path).catch(() => []);
    const names = all.filter((name) => isArchiveOf(this.#options.clusterId, name));
    const describe = async (name: string) => {
      const { size } = await stat(join(this.path, name));
      return { name, size_bytes: size };
    };
    return await Promise.all(names.toSorted().toReversed().map(describe));
  }

  async has({ name, size_bytes: bytes }: StoredArchive): Promise<boolean> {
    return (await this.list()).some((each) => each.name === name && each.size_bytes === bytes);
  }

  async add(archive: Archive, open: () => Promise<Readable>, signal: AbortSignal): Promise<void> {
    const { clusterId, config } = this.#options;
    const bytesMax = sizeSetting(config, 'backups.keep_max');
    if (!isArchiveOf(clusterId, archive.name)) throw damagedInTransit();
    if (archive.size_bytes > bytesMax) throw tooLarge(archive.size_bytes, bytesMax);
    const partial = join(this.path, `muster-${clusterId}.partial`);
    try {
      await this.#prepare();
      await rm(partial, { force: true });
      await assertFreeSpace(this.path, archive.size_bytes);
      const older = (await this.list()).filter(({ name }) => name !== archive.name);
      const file = () => createWriteStream(partial, { flags: 'wx', mode: 0o600 });
      await pipeline(await open(), (chunks) => verified(chunks, archive), file(), { signal });
      await syncPath(partial);
      await rename(partial, join(this.path, archive.name));
      await syncPath(this.path);
      for (const { name } of surplusArchives(older, archive.size_bytes, bytesMax))
        await rm(join(this.path, name), { force: true });
    } catch (error) {
      await rm(partial, { force: true }).catch(() => {});
      throw toMusterError(error);
    }
  }

  async saveLocation({ node, name }: BackupLocation): Promise<void> {
    const known = await this.location();
    if (known?.node === node && known.name === name) return;
    await this.#prepare();
    await writePrivateFile(join(this.path, locationName), JSON.stringify({ node, name }));
  }

  /** Returns where the controller last stored a backup, or null if that is unknown. */
  async location(): Promise<BackupLocation | null> {
    try {
      const stored: unknown = JSON.parse(
        (await readPrivateFile(join(this.path, locationName))) ?? '',
      );
      return matches(LocationSchema, stored) ? stored : null;
    } catch {
      return null;
    }
  }

  async #prepare(): Promise<void> {
    if (this.#options.isCreated) await mkdir(this.path, { recursive: true, mode: 0o700 });
    else if (!(await stat(this.path).catch(() => undefined))?.isDirectory()) {
      throw new MusterError('NOT_FOUND', `the directory ${this.path} does not exist`, {
        suggestion: 'mount or create it, and let the daemon’s user write to it',
      });
    }
  }
}

export function sizeSetting(config: Config, key: 'backups.keep_max' | 'backups.files_max'): number {
  const text = textOf(config, key);
  return text.trim() === '0' ? 0 : parseSize(text);
}

/** Rejects with STORAGE_FULL unless the disk has room for this many bytes and a reserve. */
export async function assertFreeSpace(directory: string, bytes: number): Promise<void> {
  const { blocks, bavail, frsize } = await statfs(directory);
  const neededBytes = bytes + clusterLimits.backupFreeBytesMin;
  // Skip the check if the file system reports a size of 0, as some network file systems do.
  if (blocks === 0 || bavail * frsize >= neededBytes) return;
  throw new MusterError('STORAGE_FULL', 'not enough disk space for a backup', {
    details: `${directory} needs ${formatSize(neededBytes)} of free space`,
    suggestion: 'free some space on that disk',
  });
}

async function* verified(chunks: AsyncIterable<Buffer>, archive: Archive): AsyncGenerator<Buffer> {
  const hash = createHash('sha256');
  let bytes = 0;
  for await (const chunk of chunks) {
    bytes += chunk.length;
    if (bytes > archive.size_bytes) throw damagedInTransit();
    hash.update(chunk);
    yield chunk;
  }
  if (hash.digest('hex') !== archive.sha256) throw damagedInTransit();
}

function damagedInTransit(): MusterError {
  return new MusterError(
    'INVALID_ARGUMENT',
    'the backup does not match its name, size or checksum',
  );
}

function tooLarge(bytes: number, bytesMax: number): MusterError {
  return new MusterError('STORAGE_FULL', 'the backup is larger than backups.keep_max', {
    details: `it has ${formatSize(bytes)}, and the limit is ${formatSize(bytesMax)}`,
    suggestion: 'raise backups.keep_max on the machine that keeps the backups',
  });
}
