/** Loop-mounted file systems for testing disk failures. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { afterTest } from './sqlite-store.ts';

/** A real file system in an image file. A test can fill it, break it or simulate a power cut. */
export interface TestDisk {
  /** The mount point. */
  readonly directory: string;
  /** Simulates a reboot, which keeps only the data that reached the disk. */
  restart(): void;
  /**
   * Triggers a file system error, which makes the kernel remount it read-only, as on a failing
   * disk.
   */
  forceReadOnly(): void;
  /**
   * Sets or clears a file's immutable flag, which also affects processes that have the file open.
   */
  setWritable(path: string, isWritable: boolean): void;
  /**
   * Discards all unsynced data and blocks writes until the restart. A sync in progress may report
   * success and still be lost, so only commits acknowledged before this call are guaranteed.
   */
  cutPower(): void;
}

/** Calls FS_IOC_SHUTDOWN from <linux/fs.h>, with the flag that discards unwritten data. */
const cutPowerScript = `
import fcntl, os, struct, sys
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587d, struct.pack('I', 2))
`;

/** Returns the command that discards the unsynced data of the file system that holds `directory`. */
export function cutPowerCommand(directory: string): [program: string, ...args: string[]] {
  return ['python3', '-c', cutPowerScript, directory];
}

/**
 * Returns why test disks are unavailable on this machine, or false. Pass it as a test's `skip`
 * option.
 */
export function testDiskSkipReason(): string | false {
  if (process.getuid?.() !== 0) return 'mounting file systems needs root';
  try {
    for (const tool of ['losetup', 'mkfs.ext4', 'python3', 'chattr']) run('which', tool);
    run('losetup', '--find');
    return false;
  } catch (error) {
    return `cannot mount a loop device: ${String(error)}`;
  }
}

/** Creates an ext4 file system of this size, which is removed after the test. */
export function createDisk(context: TestContext, sizeMiB: number): TestDisk {
  const base = mkdtempSync(join(tmpdir(), 'store-disk-'));
  const directory = join(base, 'disk');
  let restarts = 0;
  const image = () => join(base, `image-${restarts}`);
  const mount = () => run('mount', '-o', 'loop,errors=remount-ro', image(), directory);

  mkdirSync(directory);
  run('truncate', '-s', `${sizeMiB}M`, image());
  // Reserve no blocks for root, so that the disk can fill completely.
  run('mkfs.ext4', '-q', '-m', '0', image());
  mount();
  afterTest(context, () => {
    run('umount', directory);
    rmSync(base, { recursive: true });
  });
  return {
    directory,
    forceReadOnly: () =>
      writeFileSync(`/sys/fs/ext4/${deviceOf(directory)}/trigger_fs_error`, 'test'),
    setWritable: (path, isWritable) => run('chattr', isWritable ? '-i' : '+i', path),
    cutPower: () => run(...cutPowerCommand(directory)),
    restart: () => {
      run('umount', directory);
      // Mount a copy, because a sandbox started in the meantime may still hold the broken mount.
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
