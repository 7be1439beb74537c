/** Runs test files of this clone inside a guest. */
import assert from 'node:assert/strict';
import { root } from '../../../tools/release/run.ts';
import type { Guest } from './guest.ts';

/** The mounts that `runTests` needs. */
export const sources = { clone: root, bun: process.execPath };

/**
 * Fails if a test fails or is skipped.
 * @param options Further options of `bun test`, quoted for a shell.
 */
export async function runTests(guest: Guest, file: string, options = ''): Promise<void> {
  const output = await guest.expect(
    `cd /mnt/clone; /mnt/bun test --timeout=300000 ${options} ./${file}`,
  );
  assert.doesNotMatch(output, /^ *\d+ skip$/m);
}
