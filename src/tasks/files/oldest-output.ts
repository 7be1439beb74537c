import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { openCLibrary } from '../../lib/system/libc.ts';

export type OutputStream = 'stdout' | 'stderr';

/** Beside an output whose oldest lines were lost: where what is left of it begins. */
const beginFile = (directory: string, stream: OutputStream) => join(directory, `${stream}.begins`);
/** How far the end of a line is looked for. */
const lineBytesMax = 64 << 10;
/** FALLOC_FL_PUNCH_HOLE, FALLOC_FL_KEEP_SIZE. */
const punchHole = 2 | 1;

/** The first byte that is still there. */
export function beginOfOutput(directory: string, stream: OutputStream): number {
  try {
    return Number(readFileSync(beginFile(directory, stream), 'latin1')) || 0;
  } catch {
    return 0;
  }
}

/**
 * Of an output that has become longer than the bound, loses the oldest lines, so that the newer half of the
 * bound is left. Its bytes stay where they are, so whoever reads on, reads on; only the disk gets its blocks
 * back.
 *
 * @returns false: this file system cannot do that
 */
export async function forgetOldest(directory: string, outputBytes: number): Promise<boolean> {
  for (const stream of ['stdout', 'stderr'] as const) {
    const path = join(directory, stream);
    const { size } = statSync(path);
    if (size - beginOfOutput(directory, stream) <= outputBytes) continue;
    // The attempt can put nothing in its place.
    await using file = await open(path, 'r+');
    const middle = size - Math.floor(outputBytes / 2);
    const { buffer, bytesRead } = await file.read(
      Buffer.alloc(lineBytesMax),
      0,
      lineBytesMax,
      middle,
    );
    const begin = middle + buffer.subarray(0, bytesRead).indexOf(10) + 1;
    const { fallocate } = openCLibrary({
      fallocate: { args: ['int', 'int', 'u64', 'u64'], returns: 'int' },
    });
    // Who reads from the start meanwhile is to know first that it is gone.
    writeFileSync(beginFile(directory, stream), String(begin));
    if (fallocate(file.fd, punchHole, 0, begin) !== 0) return false;
  }
  return true;
}
