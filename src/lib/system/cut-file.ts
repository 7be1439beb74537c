/** Shortens a file that is open for writing. */
import { ftruncateSync } from 'node:fs';
import { openCLibrary } from './libc.ts';

/** From unistd.h. */
const SEEK_SET = 0;

/**
 * Also moves the descriptor's offset, which a shell shares with the commands that follow.
 * Returns false, and leaves the file as it is, if the offset cannot be moved.
 */
export function cutFileAt(descriptor: number, offset: number): boolean {
  const { lseek } = openCLibrary({ lseek: { args: ['int', 'u64', 'int'], returns: 'u64' } });
  if (Number(lseek(descriptor, offset, SEEK_SET)) !== offset) return false;
  ftruncateSync(descriptor, offset);
  return true;
}
