/**
 * Stores the version of a replicated directory in an extended attribute. See model/data-versions.ts.
 *
 * The attribute follows the data through reboots, snapshots and `cp -a`. Unlike a file, it does not disturb a
 * program that needs an empty directory, such as PostgreSQL's initdb.
 */
import { randomUUID } from 'node:crypto';
import { dirname } from 'node:path';
import { Directory } from '../../lib/linux/directory.ts';
import { getXattr, setXattr } from '../../lib/linux/special-files.ts';
import type { DataVersion } from './model/data-versions.ts';

type Mark = Pick<DataVersion, 'identity' | 'generation' | 'epoch'>;
type State = Mark & Pick<DataVersion, 'is_empty'>;

/** A path below the trusted directory `base`. No link in `path` is followed. */
export interface MarkedPath {
  readonly base: string;
  readonly path: string;
}

const attribute = 'user.muster.version';
const pathOf = ({ fd }: Directory) => Buffer.from(`/proc/self/fd/${fd}`);

function read(directory: Directory): Mark | undefined {
  const text = getXattr(pathOf(directory), attribute) ?? '';
  const [, identity, generation, epoch] = /^([\da-f-]{36}) (\d{1,15}) (\d{1,15})$/.exec(text) ?? [];
  return identity === undefined
    ? undefined
    : { identity, generation: Number(generation), epoch: Number(epoch) };
}

async function write(
  directory: Directory,
  { identity, generation, epoch }: Mark,
): Promise<boolean> {
  if (!setXattr(pathOf(directory), attribute, `${identity} ${generation} ${epoch}`)) return false;
  // A power cut must not make the source older than its copy.
  await directory.syncEntries();
  return true;
}

const isEmpty = (directory: Directory) =>
  directory.listBytes().every((name) => String(name) === 'lost+found');

/** Device numbers change at a reboot, and so do the inode numbers of FAT, which has creation times. */
function markOfInode(directory: Directory): Mark {
  const { birthtimeMs = 0, ino } = directory.stat() ?? {};
  return {
    identity: birthtimeMs > 0 ? `created ${birthtimeMs}` : `inode ${ino}`,
    generation: 0,
    epoch: 0,
  };
}

/** Returns the stored mark, after beginning a new epoch if the directory is empty. */
async function observe(directory: Directory): Promise<Mark | undefined> {
  const stored = read(directory);
  if (!stored || stored.epoch > stored.generation || !isEmpty(directory)) return stored;
  const next = { ...stored, epoch: stored.generation + 1 };
  await write(directory, next);
  return next;
}

/** Call this before a workload starts, because it may fill an emptied directory before the next round. */
export async function markIfEmpty({ base, path }: MarkedPath): Promise<void> {
  using top = Directory.find(base);
  if (!top?.stat(path)?.isDirectory()) return;
  using directory = top.openDirectory(path);
  await observe(directory);
}

/** Returns the version of a path, after giving it an identity if it has none and is not read-only. */
export async function markOf({ base, path }: MarkedPath, isReadOnly: boolean): Promise<State> {
  using top = Directory.open(base);
  const stats = top.stat(path);
  if (stats && !stats.isDirectory()) {
    // Editors replace a file when they save it, so a file has the identity of its directory.
    using parent = top.openDirectory(dirname(`/${path}`).slice(1));
    return { ...markOfInode(parent), is_empty: stats.size === 0 };
  }
  using directory = top.openDirectory(path);
  const unmarked = { ...markOfInode(directory), is_empty: isEmpty(directory) };
  if (isReadOnly) return unmarked;
  const stored = await observe(directory);
  if (stored || unmarked.is_empty) return { ...unmarked, ...stored };
  const fresh = { ...unmarked, identity: randomUUID() };
  return (await write(directory, fresh)) ? fresh : unmarked;
}

/**
 * Stores and returns the version after `current`. Undefined if the file system cannot store it.
 * @param isRenewed Begin a new identity, so that no state of the earlier data can pass as a later one.
 */
export async function advanceMark(
  { base, path }: MarkedPath,
  current: State,
  isRenewed: boolean,
): Promise<Mark | undefined> {
  using top = Directory.open(base);
  if (top.stat(path)?.isDirectory() === false) return current;
  using directory = top.openDirectory(path);
  const next = {
    identity: isRenewed ? randomUUID() : current.identity,
    generation: current.generation + 1,
    epoch: current.epoch,
  };
  const isMarked = read(directory)?.identity === current.identity;
  if (!isMarked && current.is_empty) return current;
  return isMarked && (await write(directory, next)) ? next : undefined;
}
