/** Flushes many files with one syncfs(2), where that is cheaper than a flush for each, and as safe. */
import { readFile, statfs } from 'node:fs/promises';
import { release } from 'node:os';
import { succeeds } from '../errors.ts';
import { runProgram } from './programs.ts';

/** More separate flushes take more CPU time than starting `sync` does. */
export const separateFlushesMax = 12;
/** syncfs(2) also waits for the data of other programs. */
const dirtyBytesMax = 32 << 20;
/** From linux/magic.h. With FUSE, syncfs(2) does not reach the disk. */
const localTypes = { ext4: 0xef53, xfs: 0x58465342, btrfs: 0x9123683e, overlay: 0x794c7630 };

/**
 * Flushes the file system of a path. Resolves with false if the caller must flush each file instead. That
 * includes a failure, which may concern another file.
 */
export async function flushFileSystem(path: string): Promise<boolean> {
  const memory = await readFile('/proc/meminfo', 'latin1').catch(() => '');
  const dirtyBytes = Number(/^Dirty:\s+(\d+)/m.exec(memory)?.[1]) * 1024;
  // syncfs(2) reports write errors only since Linux 5.8.
  if (!(dirtyBytes < dirtyBytesMax) || /^([34]|5\.[0-7])\./.test(release())) return false;
  const { type = 0 } = (await statfs(path).catch(() => undefined)) ?? {};
  return (
    Object.values(localTypes).includes(type >>> 0) &&
    (await succeeds(runProgram('sync', ['-f', path])))
  );
}
