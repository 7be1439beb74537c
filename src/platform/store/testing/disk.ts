import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { afterTest } from './sqlite-store.ts';

/** A real file system of its own, in a file, that a test can fill, break and cut the power of. */
export interface TestDisk {
  /** Where it is mounted. */
  readonly directory: string;
  /** The machine starts again, with what has reached the disk. */
  restart(): void;
  /** The kernel meets an error and makes the file system read-only, as on a failing disk. */
  breakDown(): void;
  /** Makes one file unwritable, also for those who have it open, or writable again. */
  setWritable(path: string, isWritable: boolean): void;
  /**
   * All that was not synced is lost; nothing can be written until the restart. A sync that is under way
   * meanwhile may succeed and be lost all the same: only what was acknowledged before this call counts.
   */
  cutPower(): void;
}

/** FS_IOC_SHUTDOWN of <linux/fs.h>, with the flag that drops what is not on the disk yet. */
const cutPowerScript = `
import fcntl, os, struct, sys
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587d, struct.pack('I', 2))
`;

/** Why such disks cannot be made on this machine; false when they can. For `skip`. */
export function whyNoDisks(): string | false {
  if (process.getuid?.() !== 0) return 'mounting file systems needs root';
  try {
    for (const tool of ['losetup', 'mkfs.ext4', 'python3', 'chattr']) run('which', tool);
    run('losetup', '--find');
    return false;
  } catch (error) {
    return `no file system in a file can be mounted: ${String(error)}`;
  }
}

/** An ext4 file system of this size, gone after the test. */
export function createDisk(context: TestContext, sizeMiB: number): TestDisk {
  const base = mkdtempSync(join(tmpdir(), 'store-disk-'));
  const directory = join(base, 'disk');
  let restarts = 0;
  const image = () => join(base, `image-${restarts}`);
  const mount = () => run('mount', '-o', 'loop,errors=remount-ro', image(), directory);

  mkdirSync(directory);
  run('truncate', '-s', `${sizeMiB}M`, image());
  // No blocks reserved for root, so that full means full.
  run('mkfs.ext4', '-q', '-m', '0', image());
  mount();
  afterTest(context, () => {
    run('umount', directory);
    rmSync(base, { recursive: true });
  });
  return {
    directory,
    breakDown: () => writeFileSync(`/sys/fs/ext4/${deviceOf(directory)}/trigger_fs_error`, 'test'),
    setWritable: (path, isWritable) => run('chattr', isWritable ? '-i' : '+i', path),
    cutPower: () => run('python3', '-c', cutPowerScript, directory),
    restart: () => {
      run('umount', directory);
      // A copy, because a sandbox that was started meanwhile may still hold the mount, broken as it is.
      const before = image();
      restarts++;
      run('cp', '--sparse=always', before, image());
      mount();
    },
  };
}

function deviceOf(directory: string): string | undefined {
  const mounts = readFileSync('/proc/mounts', 'utf8').split('\n');
  return mounts.find((line) => line.includes(` ${directory} `))?.split(/[/ ]/)[2];
}

function run(command: string, ...args: string[]): void {
  execFileSync(command, args, { stdio: ['ignore', 'ignore', 'pipe'] });
}
