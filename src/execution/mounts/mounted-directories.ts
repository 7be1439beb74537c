/**
 * Notices that a host directory or volume which a replica has mounted is no longer the one at its path: it
 * was moved or deleted, or its disk was mounted again. A bind mount stays with the earlier directory. It
 * also notices that the file system of the directory has failed.
 *
 * The check wakes no disk, and no caller waits for it. The mount table reveals another file system. Only
 * on a local one is the inode compared too, whose path the bind mount keeps in the kernel's cache.
 */

import { constants, fstatSync, readFileSync, readlinkSync } from 'node:fs';
import { lstat } from 'node:fs/promises';
import { basename } from 'node:path';
import type { DiskFailure } from '../../domain/nodes/disk-failure.ts';
import { overlaps } from '../../domain/nodes/shares.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { descriptor } from '../../lib/linux/mount-api.ts';
import { type Mount, mountOf, readMounts } from '../../lib/linux/mount-table.ts';
import { type Static, Type } from '../../lib/schema.ts';
import { matches } from '../../lib/validate.ts';
import type { DriverLoad } from '../ports.ts';
import { diskFailureOf } from './disk-failure.ts';

/** In the directory of the attempt, for later daemons. */
const listFile = 'mounted-directories';
const checkMs = 10_000;
/** A network or FUSE file system can block a lookup, or pass it on to a sleeping disk. */
const localTypes = /^(ext[234]|xfs|btrfs|zfs|bcachefs|f2fs|vfat|exfat|ntfs3|tmpfs|overlay)$/;

const MountedDirectory = Type.Object({
  target: Type.String(),
  path: Type.String(),
  /** See `Mount`. */
  device: Type.String(),
  /** `DEVICE:INODE`. Neither number is reused while the directory is mounted. */
  inode: Type.String(),
  volume: Type.Optional(Type.String()),
});
type MountedDirectory = Static<typeof MountedDirectory>;
const MountedList = Type.Array(MountedDirectory);

interface Watched extends MountedDirectory {
  isReplaced?: boolean;
  failure?: DiskFailure | undefined;
  /** The lookup that is running. A failing disk can block it. */
  lookup?: Promise<void> | undefined;
}

const inodeOf = ({ dev, ino }: { readonly dev: bigint; readonly ino: bigint }) => `${dev}:${ino}`;

/** Records the real path of the open directory, because a link may lead to the disk of the volumes. */
export function mountedDirectory(target: string, fd: number, volume?: string): MountedDirectory {
  const path = readlinkSync(`/proc/self/fd/${fd}`);
  const device = mountOf(readMounts(), path)?.device ?? '';
  const inode = inodeOf(fstatSync(fd, { bigint: true }));
  return { target, path, device, inode, ...(volume !== undefined && { volume }) };
}

export class MountedDirectories {
  /** By the name of the attempt. */
  readonly #attempts = new Map<string, readonly Watched[]>();
  #checkedMs = -Infinity;

  async record(attemptDirectory: string, mounted: readonly MountedDirectory[]): Promise<void> {
    using attempt = Directory.open(attemptDirectory);
    // A full disk must not keep the service from starting.
    await attempt.writeFile(listFile, JSON.stringify(mounted), 0o600).catch(() => undefined);
    this.#attempts.set(basename(attemptDirectory), mounted);
  }

  /** Continues to watch the directories of an attempt that an earlier daemon has started. */
  adopt(attemptDirectory: string): void {
    try {
      using attempt = Directory.open(attemptDirectory);
      using file = descriptor(attempt.openDescriptor(listFile, 'file', constants.O_RDONLY));
      const mounted: unknown = JSON.parse(readFileSync(file.fd, 'utf8'));
      if (matches(MountedList, mounted)) this.#attempts.set(basename(attemptDirectory), mounted);
    } catch {
      // The attempt has mounted no directory.
    }
  }

  release(attempt: string): void {
    this.#attempts.delete(attempt);
  }

  /** The mount points that had a problem at the last check. Starts the next one if it is due. */
  problemsOf(attempt: string, nowMs: number): Pick<DriverLoad, 'replacedMounts' | 'failedMount'> {
    const own = this.#attempts.get(attempt) ?? [];
    if (own.length > 0 && nowMs - this.#checkedMs >= checkMs) {
      this.#checkedMs = nowMs;
      checkAll([...this.#attempts.values()].flat()).catch(() => undefined);
    }
    const replacedMounts = own.flatMap(({ target, isReplaced }) => (isReplaced ? target : []));
    const [failedMount] = own.flatMap(({ target, failure }) =>
      failure ? { target, failure } : [],
    );
    return {
      ...(replacedMounts.length > 0 && { replacedMounts }),
      ...(failedMount && { failedMount }),
    };
  }

  /** Checks now whether a replica has a replaced directory at, in or around the path. */
  isReplaced(path: string): Promise<boolean> {
    return this.#isAnyReplaced((it) => overlaps(it.path, path));
  }

  /** Like `isReplaced`, for the directories of a volume. */
  isVolumeReplaced(name: string): Promise<boolean> {
    return this.#isAnyReplaced((it) => it.volume === name);
  }

  async #isAnyReplaced(isNear: (watched: Watched) => boolean): Promise<boolean> {
    const near = [...this.#attempts.values()].flat().filter(isNear);
    if (near.length > 0) await checkAll(near);
    return near.some(({ isReplaced }) => isReplaced);
  }
}

async function checkAll(all: readonly Watched[]): Promise<void> {
  const mounts = readMounts();
  await Promise.all(all.map((it) => check(it, mountOf(mounts, it.path))));
}

async function check(watched: Watched, mount: Mount | undefined): Promise<void> {
  // An automounter removes an idle mount, and returns the same file system at the next use.
  if (mount === undefined || mount.type === 'autofs') return;
  watched.failure = mount.device === watched.device ? await diskFailureOf(mount) : undefined;
  if (mount.device !== watched.device || !localTypes.test(mount.type)) {
    watched.isReplaced = mount.device !== watched.device;
    return;
  }
  watched.lookup ??= lstat(watched.path, { bigint: true })
    .then(
      (stats) => inodeOf(stats) !== watched.inode,
      (error: unknown) =>
        error instanceof Error &&
        'code' in error &&
        (error.code === 'ENOENT' || error.code === 'ENOTDIR'),
    )
    .then((isReplaced) => void Object.assign(watched, { isReplaced, lookup: undefined }));
  await watched.lookup;
}
