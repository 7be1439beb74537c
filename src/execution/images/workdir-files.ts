/**
 * Saves the files that a task wrote in a working directory that is deleted with its container. Those of a
 * batch task are moved to `work/`, where they count as outputs or as undeclared files. Those of a replica
 * are kept for its successor: see `Launch.restoreWorkdir`.
 */
import { posix } from 'node:path';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Directory } from '../../lib/linux/directory.ts';
import type { Launch } from '../ports.ts';
import { containerIdMax } from './model/accounts.ts';
import { isWithin } from './model/image-paths.ts';

/** If the working directory is `/`, changes in these directories are not results. */
export const systemDirectories =
  'bin dev etc home lib lib32 lib64 opt proc root run sbin sys tmp usr var work'.split(' ');
/** Bounds the descriptors that a hostile tree can occupy. */
const depthMax = 64;

/**
 * Returns the normalised path of a batch task's working directory, if its files need to be saved.
 * @throws INVALID_ARGUMENT if the task would write its checkpoint there, where it is not saved while it runs.
 */
export function workdirToKeep(
  launch: Launch,
  imageWorkdir: string | undefined,
): string | undefined {
  const workdir = workdirOf(launch, imageWorkdir);
  if (launch.hasRelativeCheckpoint && workdir !== '/work') {
    throw new MusterError(
      'INVALID_ARGUMENT',
      `the checkpoint is in /work, but the image starts in ${workdir}: add --workdir /work, or --workdir ${workdir} if the program saves to $MUSTER_CHECKPOINT`,
    );
  }
  return isMounted(launch, workdir) || launch.keepsImageVolumes ? undefined : workdir;
}

/** Returns a replica's working directory if it is in the image, with the paths in it that are not kept. */
export function replicaWorkdirOf(launch: Launch, imageWorkdir: string | undefined) {
  const { restoreWorkdir: restore, files = [], secrets = {}, container } = launch;
  const workdir = workdirOf(launch, imageWorkdir);
  if (restore === undefined || isMounted(launch, workdir)) return undefined;
  // A runtime creates an empty file for a mount point that the image lacks.
  const mountPoints = [
    ...files,
    ...Object.keys({ ...launch.volumes, ...launch.mounts, ...secrets }),
    ...(container?.host_paths ?? []).map(({ target }) => target),
  ];
  const ignored = mountPoints
    .filter((path) => path.startsWith(posix.join(workdir, '/')))
    .map((path) => posix.relative(workdir, path));
  return { workdir, restore, ignored: [...ignored, ...(workdir === '/' ? systemDirectories : [])] };
}

const workdirOf = (launch: Launch, imageWorkdir: string | undefined) =>
  posix.resolve('/', launch.workdir ?? (imageWorkdir || '/work'));

const isMounted = ({ volumes, mounts }: Launch, workdir: string) =>
  ['/work', ...Object.keys({ ...volumes, ...mounts })].some((path) => isWithin(workdir, path));

/**
 * Moves the files, without replacing any in `work/`. The container must have exited.
 * @param path The directory in the attempt directory that holds the files written in `workdir`.
 * @param copiedAtMs Set if `path` began as a copy of the image's files. It is the ctime of that copy.
 */
export async function keepWorkdirFiles(
  attempt: Directory,
  path: string,
  workdir: string,
  copiedAtMs?: number,
): Promise<void> {
  if (!attempt.stat(path)?.isDirectory()) return;
  using written = attempt.openDirectory(path);
  using work = attempt.openDirectory('work');
  if (copiedAtMs !== undefined) await removeUnchanged(written, copiedAtMs);
  await merge(written, work, workdir === '/' ? systemDirectories : []);
}

/**
 * Gives the files in `work/` to root after a container has exited. A replica's keep their users, so that its
 * successor can change them.
 */
export async function reclaimWork(attempt: Directory, isService = false): Promise<void> {
  if (!isService) return await attempt.chownTree('work', 0);
  await attempt.changeTree('work', ({ uid }, depth) =>
    depth === 0 || uid > containerIdMax ? { uid: 0, gid: 0 } : {},
  );
}

async function merge(
  from: Directory,
  to: Directory,
  omitted: readonly string[],
  depth = 0,
): Promise<void> {
  for await (const { name, stats } of entriesOf(from, depth)) {
    // An overlay records a deleted file as a character device.
    if (stats.isCharacterDevice() || omitted.includes(Buffer.from(name).toString())) continue;
    const existing = to.stat(name);
    if (!existing) await from.rename(name, name, to);
    if (!existing?.isDirectory() || !stats.isDirectory()) continue;
    using source = from.openDirectory(name);
    using target = to.openDirectory(name);
    await merge(source, target, [], depth + 1);
  }
}

/** Returns whether any entry remains. */
async function removeUnchanged(directory: Directory, sinceMs: number, depth = 0): Promise<boolean> {
  let hasChanges = false;
  for await (const { name, stats } of entriesOf(directory, depth)) {
    using copied =
      stats.isDirectory() && stats.birthtimeMs <= sinceMs ? directory.openDirectory(name) : null;
    if ((copied && (await removeUnchanged(copied, sinceMs, depth + 1))) || stats.ctimeMs > sinceMs)
      hasChanges = true;
    else await directory.removeTree(name);
  }
  return hasChanges;
}

async function* entriesOf(directory: Directory, depth: number) {
  if (depth > depthMax || (directory.stat()?.size ?? 0) > taskLimits.outputDirectoryBytesMax)
    return;
  for (const name of directory.listBytes()) {
    await new Promise(setImmediate);
    const stats = directory.stat(name);
    if (stats) yield { name, stats };
  }
}

/** Where the command starts if its image has no WORKDIR. A Compose service starts where it does in Docker. */
export function defaultWorkdirOf({ project, hasHostAccess }: Launch): string {
  return (project ?? hasHostAccess) === undefined ? '/work' : '/';
}
