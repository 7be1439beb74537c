/** Reads a user's file that must fit in memory. */

import { closeSync, openSync, readSync } from 'node:fs';
import { limits } from '../lib/limits.ts';
import { fileTooLarge } from '../lib/size.ts';
import { fileError } from './errors.ts';

const chunkBytes = 64 << 10;

/**
 * Reads no further than the limit, also from a pipe or a device.
 * @throws INVALID_ARGUMENT if the file is larger, and the errors of `fileError`
 */
export function readSmallFile(
  path: string | Buffer,
  sizeMax: number = limits.textFileBytesMax,
): Buffer {
  const chunks: Buffer[] = [];
  let size = 0;
  let descriptor: number | undefined;
  try {
    descriptor = openSync(path, 'r');
    for (let count = 1; count > 0 && size <= sizeMax; size += count) {
      const chunk = Buffer.allocUnsafe(chunkBytes);
      count = readSync(descriptor, chunk);
      chunks.push(Buffer.from(chunk.subarray(0, count)));
    }
  } catch (error) {
    throw fileError(error, path);
  } finally {
    if (descriptor !== undefined) closeSync(descriptor);
  }
  if (size > sizeMax) throw fileTooLarge(String(path), sizeMax);
  return Buffer.concat(chunks);
}
