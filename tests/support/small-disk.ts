/** Small tmpfs file systems for tests of full and read-only disks. */
import { execFileSync } from 'node:child_process';
import { appendFileSync, existsSync, mkdtempSync, rmSync, statfsSync, truncateSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** The `skip` option for such tests: a reason, or false if small disks can be mounted. */
export const smallDiskSkipReason: string | false =
  process.platform === 'linux' && process.getuid?.() === 0 ? false : 'mounting needs root on Linux';

/**
 * Mounts an empty file system of the given size, optionally with an inode limit (`files`). Call
 * `remove` when it is no longer in use.
 */
export function createSmallDisk(
  sizeMiB: number,
  files = 0,
): {
  readonly directory: string;
  /** Fills the disk until only `leftBytes` are free. */
  fill(leftBytes?: number): void;
  /** Frees the space used by `fill`. */
  clear(): void;
  makeReadOnly(): void;
  remove(): void;
} {
  const directory = mkdtempSync(join(tmpdir(), 'muster-small-disk-'));
  const ballast = join(directory, 'ballast');
  execFileSync('mount', [
    '-t',
    'tmpfs',
    '-o',
    `size=${sizeMiB}m,nr_inodes=${files},mode=711`,
    'none',
    directory,
  ]);
  return {
    directory,
    fill(leftBytes = 0) {
      const { bavail, bsize } = statfsSync(directory);
      appendFileSync(ballast, Buffer.alloc(bavail * bsize - leftBytes));
    },
    clear() {
      // Truncate first: a process that is being spawned may still hold the file open, and so its
      // blocks.
      if (existsSync(ballast)) truncateSync(ballast);
      rmSync(ballast, { force: true });
    },
    makeReadOnly: () => void execFileSync('mount', ['-o', 'remount,ro', directory]),
    remove() {
      // Unmount lazily, because a process that was just killed may still be using the file system.
      execFileSync('umount', ['--lazy', directory]);
      rmSync(directory, { recursive: true });
    },
  };
}
