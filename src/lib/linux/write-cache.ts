/** Limits the unwritten data of a disk, because an fsync can wait behind all of it. */
import { existsSync } from 'node:fs';
import { realpath, stat, writeFile } from 'node:fs/promises';

/** About 0.4 seconds of writing for an SD card of class A1. */
const memoryCardBytesMax = 4 << 20;

/**
 * Applies to the disk of `path` until the next reboot. Needs root and Linux 6.2.
 * @param bytesMax With null, only an SD card or eMMC is limited. With 0, no disk is.
 */
export async function limitWriteCache(path: string, bytesMax: number | null): Promise<void> {
  const { dev } = await stat(path);
  const link = `/sys/dev/block/${(dev >>> 8) & 0xfff}:${(dev & 0xff) | ((dev >>> 12) & 0xfff00)}`;
  const device = await realpath(link).catch(() => link);
  if (bytesMax === 0 || (bytesMax === null && !device.includes('/mmcblk'))) return;
  const bdi = existsSync(`${device}/partition`) ? `${device}/../bdi` : `${device}/bdi`;
  await writeFile(`${bdi}/max_bytes`, String(bytesMax ?? memoryCardBytesMax));
  await writeFile(`${bdi}/strict_limit`, '1');
}
