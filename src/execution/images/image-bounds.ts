/** Limits on the size of an image and on the disk space that it may use. */
import type { StatsFs } from 'node:fs';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import { MusterError } from '../../lib/errors.ts';

/** Disk space that images must leave free for tasks. */
const keepFreeBytes = 512 << 20;
/** An unused image is deleted this long after its last use. */
export const unusedRetentionMs = 7 * 24 * 3600 * 1000;
/** Free disk space is checked each time this many bytes have been written. */
const diskCheckBytes = 64 << 20;

/** Counts an image's files and bytes as it is written, and enforces the limits. */
export class ImageBounds {
  readonly #statfs: () => StatsFs;
  #files = 0;
  #bytes = 0;
  #nextDiskCheck = 0;

  /** @param statfs Describes the file system to which the image is written. */
  constructor(statfs: () => StatsFs) {
    this.#statfs = statfs;
  }

  /** @throws if the image exceeds the size limits, or STORAGE_FULL if the disk is nearly full */
  count(files: number, bytes: number): void {
    this.#files += files;
    this.#bytes += bytes;
    if (this.#files > driverLimits.imageFilesMax || this.#bytes > driverLimits.imageBytesMax) {
      throw new Error('the image is too large');
    }
    if (this.#bytes < this.#nextDiskCheck) return;
    this.#nextDiskCheck = this.#bytes + diskCheckBytes;
    if (freeBytes(this.#statfs()) >= keepFreeBytes) return;
    throw new MusterError('STORAGE_FULL', 'not enough disk space for the image on this node');
  }
}

/** Whether unused images and downloads should be deleted early. */
export function isNearlyFull(disk: StatsFs): boolean {
  return freeBytes(disk) < 4 * keepFreeBytes;
}

function freeBytes({ bavail, frsize }: StatsFs): number {
  return bavail * frsize;
}
