/** The `RandomSource` implementation backed by the OS. */
import { randomBytes } from 'node:crypto';
import type { RandomSource } from '../ports/random.ts';

/** `uint32` reads from a buffer of this size, so one syscall serves about a thousand IDs. */
const blockBytes = 4096;

export function createSystemRandom(): RandomSource {
  let block = randomBytes(blockBytes);
  let used = 0;
  return {
    bytes: (count) => randomBytes(count),
    uint32() {
      if (used + 4 > blockBytes) {
        block = randomBytes(blockBytes);
        used = 0;
      }
      used += 4;
      return block.readUInt32LE(used - 4);
    },
  };
}
