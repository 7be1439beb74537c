/** Shifts the wall clock of a child process with libfaketime. */
import { glob } from 'node:fs/promises';

/**
 * Returns the environment variables that shift the clock by `offset`, such as `+70d`, or undefined
 * if libfaketime is not installed.
 */
export async function fakeClock(offset: string): Promise<Record<string, string> | undefined> {
  const [library] = await Array.fromAsync(glob('/usr/lib/*/faketime/libfaketime.so.1'));
  if (library === undefined) return undefined;
  return { LD_PRELOAD: library, FAKETIME: offset, FAKETIME_DONT_FAKE_MONOTONIC: '1' };
}
