/**
 * Measures the local file systems that contain given paths. It is privileged, because the daemon may be
 * unable to reach a mount point.
 *
 * The kernel answers statfs(2) on a mount point from memory, so no disk wakes. Network file systems are never
 * touched. A FUSE server can hang, so only a child process queries it.
 */

import { readlink, statfs } from 'node:fs/promises';
import { isAbsolute, join, resolve } from 'node:path';
import { clusterLimits } from '../../domain/cluster/limits.ts';
import type { FileSystemUsage } from '../../domain/nodes/inventory.ts';
import { isInside } from '../../domain/nodes/shares.ts';
import { diskFailureOf } from '../../execution/mounts/disk-failure.ts';
import { type Mount, mountOf, readMounts } from '../../lib/linux/mount-table.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { runProgram } from '../../lib/system/programs.ts';
import { percentOf } from '../../lib/text-fields.ts';

const kernelTypes = /^(ext[234]|xfs|btrfs|zfs|f2fs|bcachefs|jfs|vfat|exfat|ntfs3?|hfsplus|tmpfs)$/;
/** `fuseblk` is that of ntfs-3g and exfat-fuse. */
const fuseTypes = /^(fuseblk|fuse\.mergerfs)$/;
/** How long a measurement waits for one path or file system before it omits it. */
const waitMs = 2000;
/** As in Linux. See path_resolution(7). */
const linksMax = 40;
const mountPointLengthMax = 1024;

type Blocks = Record<'frsize' | 'blocks' | 'bfree' | 'bavail' | 'files' | 'ffree', number>;

export class FileSystems {
  readonly #attemptsDirectory: string;
  readonly #clock: Clock;
  /** Each path is resolved once, because a lookup can wake its disk. */
  #realPaths = new Map<string, Promise<string>>();
  /** By mount point. A file system that hangs gets no second query. */
  readonly #queries = new Map<string, Promise<Blocks | undefined>>();

  constructor(attemptsDirectory: string, clock: Clock) {
    this.#attemptsDirectory = attemptsDirectory;
    this.#clock = clock;
  }

  /** Includes the disks that are mounted below the paths, and that of the attempts directory if it fails. */
  async measure(paths: readonly string[]): Promise<FileSystemUsage[]> {
    const mounts = readMounts();
    const volumes = join(this.#attemptsDirectory, 'volumes');
    const all = [this.#attemptsDirectory, volumes, join(volumes, '.backups'), ...paths];
    const known = this.#realPaths;
    this.#realPaths = new Map(
      all.filter(isAbsolute).map((path) => [path, known.get(path) ?? realPathOf(mounts, path)]),
    );
    const [own = '/', ...real] = await Promise.all(
      [...this.#realPaths].map(async ([path, found]) => (await this.#inTime(found)) ?? path),
    );
    // A later mount hides an earlier one at the same place.
    const visible = [...new Map(mounts.map((mount) => [mount.mountPoint, mount])).values()];
    const isBelow = ({ mountPoint, type }: Mount) =>
      type !== 'tmpfs' && real.some((path) => isInside(mountPoint, path));
    const used = [
      ...[own, ...real].flatMap((path) => mountOf(mounts, path) ?? []),
      ...visible.filter(isBelow),
    ]
      .filter(({ type }) => kernelTypes.test(type) || fuseTypes.test(type))
      .filter(({ mountPoint }) => mountPoint.length <= mountPointLengthMax)
      .toSorted((a, b) => a.mountPoint.length - b.mountPoint.length);
    const distinct = [...Map.groupBy(used, ({ device }) => device).values()]
      .flatMap(([first]) => first ?? [])
      .slice(0, clusterLimits.devicesPerNodeMax);
    const measured = distinct.map(async (mount) => {
      const failure = await this.#inTime(diskFailureOf(mount));
      if (failure === undefined)
        return mount.device === mountOf(mounts, own)?.device ? [] : await this.#usageOf(mount);
      const [usage] = await this.#usageOf(mount);
      const unknown = { mount_point: mount.mountPoint, total_bytes: 0, free_bytes: 0, usage: 0 };
      return [{ ...unknown, ...usage, failure }];
    });
    return (await Promise.all(measured)).flat();
  }

  async #usageOf(mount: Mount): Promise<FileSystemUsage[]> {
    const { mountPoint } = mount;
    const query =
      this.#queries.get(mountPoint) ??
      blocksOf(mount)
        .catch(() => undefined)
        .finally(() => this.#queries.delete(mountPoint));
    this.#queries.set(mountPoint, query);
    const found = await this.#inTime(query);
    if (!found || !(found.blocks > 0)) return [];
    const { frsize, blocks, bfree, bavail, files, ffree } = found;
    // A file system without a fixed number of inodes reports none.
    const lacksInodes = files > 0 && ffree === 0;
    // As in df, the blocks that are reserved for root count as neither free nor used.
    const available = lacksInodes || bavail > blocks ? 0 : bavail;
    const used = Math.max(0, blocks - bfree);
    const bytes = (count: number) => Math.min(Number.MAX_SAFE_INTEGER, count * frsize);
    return [
      {
        mount_point: mountPoint,
        total_bytes: bytes(blocks),
        free_bytes: bytes(available),
        usage: lacksInodes ? 100 : percentOf(used, used + available),
      },
    ];
  }

  #inTime<Result>(work: Promise<Result>): Promise<Result | undefined> {
    const late = Promise.withResolvers<undefined>();
    const cancel = this.#clock.after(waitMs, () => late.resolve(undefined));
    return Promise.race([work, late.promise]).finally(cancel);
  }
}

async function blocksOf({ type, mountPoint }: Mount): Promise<Blocks> {
  if (!fuseTypes.test(type)) return await statfs(mountPoint);
  const output = await runProgram('stat', ['-f', '-c', '%S %b %f %a %c %d', '--', mountPoint]);
  const [frsize = 0, blocks = 0, bfree = 0, bavail = 0, files = 0, ffree = 0] = output
    .split(' ')
    .map(Number);
  return { frsize, blocks, bfree, bavail, files, ffree };
}

/** Resolves symbolic links, but looks up nothing in a network or FUSE file system. Never rejects. */
async function realPathOf(mounts: readonly Mount[], path: string): Promise<string> {
  const rest = path.split('/').filter(Boolean);
  let real = '/';
  for (let links = 0, name = rest.shift(); name !== undefined; name = rest.shift()) {
    const next = join(real, name);
    const type = mountOf(mounts, next)?.type ?? '';
    const mayRead = links < linksMax && (kernelTypes.test(type) || type === 'overlay');
    const target = mayRead ? await readlink(next).catch(() => undefined) : undefined;
    if (target === undefined) real = next;
    else {
      rest.unshift(...resolve(real, target).split('/').filter(Boolean));
      real = '/';
      links += 1;
    }
  }
  return real;
}
