/**
 * Detects a failing file system. A failed disk still answers statfs(2) with its last figures.
 *
 * Only the kernel's memory is read, so no disk wakes. The check therefore finds only the errors that the file
 * system has noticed, and not every unreadable block of a file.
 */
import { lstat, readdir, readFile, readlink } from 'node:fs/promises';
import { basename } from 'node:path';
import type { DiskFailure } from '../../domain/nodes/disk-failure.ts';
import type { Mount } from '../../lib/linux/mount-table.ts';

const blockDevices = '/sys/dev/block';
const diskTypes = /^(ext[234]|xfs|btrfs|zfs|f2fs|bcachefs|jfs|vfat|exfat|ntfs3?|hfsplus|fuseblk)$/;

/** Returns undefined for a working file system, and for one that is not on a local disk. Never rejects. */
export async function diskFailureOf(mount: Mount): Promise<DiskFailure | undefined> {
  if (!diskTypes.test(mount.type)) return undefined;
  if (await lacksDevice(mount)) return 'disconnected';
  if (await hasErrors(mount)) return 'io_errors';
  // After an error, the kernel makes the file system read-only, but leaves the options of its mounts.
  return mount.isWritable && mount.superOptions.includes('ro') ? 'read_only' : undefined;
}

async function lacksDevice({ device }: Mount): Promise<boolean> {
  // Btrfs and ZFS have the major number 0. A container may have no list of devices.
  const present = device.startsWith('0:') ? [] : await readdir(blockDevices).catch(() => []);
  return present.length > 0 && !present.some((one) => one === device);
}

async function hasErrors({ type, device, mountPoint, superOptions }: Mount): Promise<boolean> {
  // Linux shows these states of ext4 since version 6.15.
  if (superOptions.includes('emergency_ro') || superOptions.includes('shutdown')) return true;
  if (type.startsWith('ext')) return await hasExt4ErrorSinceBoot(device).catch(() => false);
  // XFS shuts down after an error, and then rejects every call.
  if (type !== 'xfs') return false;
  return await lstat(mountPoint).then(
    () => false,
    (error: unknown) => error instanceof Error && 'code' in error && error.code === 'EIO',
  );
}

/** The superblock keeps the time of the last error until fsck clears it, which may never happen. */
async function hasExt4ErrorSinceBoot(device: string): Promise<boolean> {
  const name = basename(await readlink(`${blockDevices}/${device}`));
  const errorAtS = Number(await readFile(`/sys/fs/ext4/${name}/last_error_time`, 'utf8'));
  if (errorAtS === 0) return false;
  return errorAtS >= Number(/^btime (\d+)$/m.exec(await readFile('/proc/stat', 'utf8'))?.[1]);
}
