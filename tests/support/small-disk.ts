import { execFileSync } from 'node:child_process';
import { appendFileSync, existsSync, mkdtempSync, rmSync, statfsSync, truncateSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** For `skip`: why there can be no small disks here; false: there can. */
export const whyNoSmallDisks: string | false =
  process.platform === 'linux' && process.getuid?.() === 0 ? false : 'mounting needs root on Linux';

/**
 * An empty file system of this size, with room for so many files where that is given. `remove` must be called
 * when nothing uses it any more.
 */
export function createSmallDisk(
  sizeMiB: number,
  files = 0,
): {
  readonly directory: string;
  /** Takes all of the free space, but for so many bytes. */
  fill(leftBytes?: number): void;
  /** Gives back what `fill` has taken. */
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
      // A process that is just being started may still hold the file, and its room with it.
      if (existsSync(ballast)) truncateSync(ballast);
      rmSync(ballast, { force: true });
    },
    makeReadOnly: () => void execFileSync('mount', ['-o', 'remount,ro', directory]),
    remove() {
      // Lazily: what was killed a moment ago may still stand in it.
      execFileSync('umount', ['--lazy', directory]);
      rmSync(directory, { recursive: true });
    },
  };
}
