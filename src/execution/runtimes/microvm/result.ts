/** Reads what the launcher of a microVM recorded about the end of its guest. */

import type { Directory } from '../../../lib/linux/directory.ts';
import type { GuestResult } from '../runtime.ts';

/** Written by launcher.sh. The path is relative to the attempt directory. */
export const resultFile = 'tmp/microvm-result';
const resultBytesMax = 1000;

/**
 * Reads the result of a microVM. The guest controls the values, so they are reduced to short printable
 * text and small numbers.
 */
export async function readMicrovmResult(attempt: Directory): Promise<GuestResult> {
  const lines = String((await attempt.read(resultFile, resultBytesMax))?.bytes ?? '').split('\n');
  const text = (name: string) =>
    lines
      .find((line) => line.startsWith(`${name} `))
      ?.slice(name.length)
      .replace(/\p{C}/gu, ' ')
      .trim();
  const count = (name: string) => Number(/^\d{1,9}$/.exec(text(name) ?? '')?.[0] ?? 0);
  return {
    failure: text('failure'),
    startError: text('unstarted'),
    oomKills: count('oom-kills'),
    forksRefused: count('forks-refused'),
  };
}
