/**
 * Turns a whole working directory into a tree with a record, and finds such trees, inside the file process.
 */

import * as fs from 'node:fs';
import { MusterError } from '../../../lib/errors.ts';
import { descriptor } from '../../../lib/linux/mount-api.ts';
import { linux } from './system-calls.ts';
import { bytePath, type TreeCache, walk } from './trees.ts';

const recordName = 'record';

/** Moves everything to a draft, makes it readable for any uid, and flushes it. */
export async function saveWork(work: string, cache: TreeCache, draft: string, record: string) {
  const { uid } = fs.lstatSync(work);
  await walk(work, ({ path, stats }) => {
    const local = bytePath(work, path);
    if (stats.isSymbolicLink()) return false;
    // A socket or a FIFO would connect the tasks that mount the tree.
    if (stats.uid !== uid || !(stats.isDirectory() || stats.isFile())) {
      fs.rmSync(local, { recursive: true });
      return false;
    }
    const mode = stats.isDirectory() || stats.mode & 0o100 ? 0o755 : 0o644;
    if ((stats.mode & 0o7777) !== mode) fs.chmodSync(local, mode);
    return true;
  });
  const files = cache.filesOf(draft);
  fs.chmodSync(files, 0o755);
  for (const name of fs.readdirSync(work, { encoding: 'latin1' }))
    fs.renameSync(bytePath(work, name), bytePath(files, name));
  using file = descriptor(fs.openSync(`${cache.root}${draft}/${recordName}`, 'wx'));
  fs.writeFileSync(file.fd, record);
  flushEnvironment(file.fd);
}

/** One flush of the file system is faster than one for each file. */
export function flushEnvironment(fd: number): void {
  if (linux?.syncfs(fd) !== 0)
    throw new MusterError('STORAGE_FULL', 'the environment could not be written to the disk');
}

/** Marks a tree whose name starts with `prefix` as used, and returns it with its record. */
export function findSavedTree(cache: TreeCache, prefix: string, nowMs: number) {
  const names = fs.readdirSync(cache.root);
  // An installation without a sandbox works in its tree, which has no record yet.
  const isSaved = (name: string) => fs.existsSync(`${cache.root}${name}/${recordName}`);
  const name = names.find((it) => it.startsWith(prefix) && isSaved(it) && cache.use(it, nowMs));
  if (name === undefined) return [];
  return [{ name, record: fs.readFileSync(`${cache.root}${name}/${recordName}`, 'utf8') }];
}
