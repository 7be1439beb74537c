/** Limits the unwritten data of a disk, because an fsync can wait behind all of it. */
import { existsSync } from 'node:fs';
import { realpath, stat, writeFile } from 'node:fs/promises';

/** About 0.4 seconds of writing for an SD card of class A1. */
const slowDiskBytesMax = 4 << 20;

/**
 * Applies to the disk of `path` until the next reboot. Needs root and Linux 6.2.
 * @param bytesMax With null, only a slow disk, an SD card or eMMC is limited. With 0, no disk is.
 * @param isSlow The result of a measurement. False lifts the limit that an earlier one has caused.
 */
export async function limitWriteCache(
  path: string,
  bytesMax: number | null,
  isSlow?: boolean,
): Promise<void> {
  const { dev } = await stat(path);
  const link = `/sys/dev/block/${(dev >>> 8) & 0xfff}:${(dev & 0xff) | ((dev >>> 12) & 0xfff00)}`;
  const device = await realpath(link).catch(() => link);
  const isLimited = bytesMax !== null || isSlow === true || device.includes('/mmcblk');
  if (bytesMax === 0 || (!isLimited && isSlow === undefined)) return;
  const bdi = existsSync(`${device}/partition`) ? `${device}/../bdi` : `${device}/bdi`;
  await writeFile(`${bdi}/strict_limit`, isLimited ? '1' : '0');
  if (isLimited) await writeFile(`${bdi}/max_bytes`, String(bytesMax ?? slowDiskBytesMax));
  else await writeFile(`${bdi}/max_ratio`, '100');
}
