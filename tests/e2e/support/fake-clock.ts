/** Shifts the wall clock of a child process with libfaketime. */
import { execFile } from 'node:child_process';
import { glob } from 'node:fs/promises';
import { promisify } from 'node:util';
import type { Machine } from './machine.ts';

const semaphore = 'muster-faketime-semaphore';
const sharedMemory = 'muster-faketime-memory';

/**
 * libfaketime creates a semaphore and a shared memory object that only their owner can open, which would
 * fail once the daemon has dropped root privileges. This script leaves copies that every user can open.
 */
const shareScript = `cd /dev/shm &&
  install -m 666 sem.faketime_sem_$$ copy.$$ && mv copy.$$ sem.${semaphore} &&
  install -m 666 faketime_shm_$$ copy.$$ && mv copy.$$ ${sharedMemory} &&
  rm sem.faketime_sem_$$ faketime_shm_$$`;

/**
 * Returns the environment variables that shift the clock by `offset`, such as `+70d`, or undefined
 * if libfaketime is not installed. Pass the `machine` if it has its own /dev/shm.
 */
export async function fakeClock(
  offset: string,
  machine?: Machine,
): Promise<Record<string, string> | undefined> {
  const [library] = await Array.fromAsync(glob('/usr/lib/*/faketime/libfaketime.so.1'));
  if (library === undefined) return undefined;
  const env = { LD_PRELOAD: library, FAKETIME: offset, FAKETIME_DONT_FAKE_MONOTONIC: '1' };
  const variables = Object.entries(env).map((pair) => pair.join('='));
  const args = ['-i', 'PATH=/usr/bin:/bin', ...variables, '/bin/sh', '-c', shareScript];
  await (machine?.disk ? machine.expect('env', ...args) : promisify(execFile)('env', args));
  return { ...env, FAKETIME_SHARED: `/${semaphore} /${sharedMemory}` };
}
