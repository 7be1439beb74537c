/** Saves the files that a task wrote in its working directory. See ../../images/workdir-files.ts. */
import { dirname, join, relative, resolve } from 'node:path';
import { isDataPath } from '../../../domain/tasks/replica-files.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import type { ContainerUser } from '../../images/model/accounts.ts';
import { isWithin } from '../../images/model/image-paths.ts';
import {
  keepWorkdirFiles,
  replicaWorkdirOf,
  systemDirectories,
} from '../../images/workdir-files.ts';
import type { ImageWorkdir, Launch } from '../../ports.ts';
import { containerIdOf } from '../runc/model/id-ranges.ts';
import type { Engine } from './engine.ts';

/** Each copy starts the engine's CLI. Above this count, one copy of the whole directory is used. */
const separateCopiesMax = 16;
const staging = 'workdir';

/** Holds a replica's files while no container has them. */
const replicaDirectory = 'replica-workdir';

interface Container {
  readonly name: string;
  readonly workdir: string;
  readonly isService?: boolean;
}

/**
 * Copies the files of a replica's predecessor into its container, which has not started.
 * @returns The working directory, if its files need to be saved.
 */
export async function restoreWorkdirChanges(
  engine: Engine,
  name: string,
  launch: Launch,
  imageWorkdir: string | undefined,
  findUser: () => Promise<ContainerUser>,
): Promise<string | undefined> {
  const kept = replicaWorkdirOf(launch, imageWorkdir);
  if (kept === undefined) return undefined;
  const { workdir, ignored } = kept;
  using attempt = Directory.open(launch.directory);
  await attempt.makeDirectory(replicaDirectory, 0o755);
  const isRoot = process.getuid?.() === 0;
  const user = isRoot ? await findUser() : undefined;
  // An entry belongs to root if its owner is unknown.
  const ownerOf: ImageWorkdir['ownerOf'] =
    user &&
    (({ uid, gid }) =>
      uid === 0 ? user : { uid: containerIdOf(uid, user.uid), gid: containerIdOf(gid, user.gid) });
  const place = { path: replicaDirectory, ignored, ...(ownerOf && { ownerOf }) };
  if (!(await kept.restore(place))) return workdir;
  // `--archive` gives every entry to the container's user.
  const source = `${join(launch.directory, replicaDirectory)}/.`;
  await engine.request(['cp', `--archive=${!isRoot}`, source, `${name}:${workdir}`]);
  return workdir;
}

/** Whether a running container has written data to its working directory. */
export async function hasWorkdirData(engine: Engine, container: Container): Promise<boolean> {
  const { leaves } = await findChanges(engine, container);
  // The engine does not report whether an entry is a file or an empty directory.
  const paths = leaves.map((path) => relative(container.workdir, path));
  return paths.some((path) => isDataPath(path) && isDataPath(`${path}/file`));
}

async function findChanges(engine: Engine, { name, workdir }: Container) {
  const { GraphDriver, Mounts } = (await engine.inspect('container', name)) ?? {};
  const upperPath = GraphDriver?.Data?.UpperDir;
  // `diff` may walk the whole image, so first look at the upper layer, if the storage driver has one.
  using upper = upperPath ? Directory.find(upperPath) : undefined;
  const omitted = [
    ...(Mounts ?? []).map(({ Destination }) => Destination),
    ...(workdir === '/' ? systemDirectories.map((each) => `/${each}`) : []),
  ];
  const diff = upper && !upper.stat(workdir.slice(1)) ? '' : await engine.request(['diff', name]);
  return { ...changedPaths(diff, workdir, omitted), omitted, upperPath };
}

/** Copies them from the container to the attempt's `directory`: those of a batch task to `work/`. */
export async function keepWorkdirChanges(
  engine: Engine,
  container: Container,
  directory: string,
): Promise<void> {
  const { name, workdir, isService } = container;
  const { paths, omitted, upperPath } = await findChanges(engine, container);
  using attempt = Directory.open(directory);
  if (paths.length === 0) return await attempt.removeTreeSafely(replicaDirectory);
  await attempt.removeTreeSafely(staging);
  await attempt.makeDirectory(staging, 0o700);
  await using _ = { [Symbol.asyncDispose]: () => attempt.removeTreeSafely(staging) };
  using files = attempt.openDirectory(staging);
  // The engine always writes to the same new path, so that no link of the container can redirect it.
  const copy = (path: string) =>
    engine.request(['cp', `${name}:${path}`, join(directory, staging, 'copy')]);
  const isWhole =
    paths.length > separateCopiesMax &&
    !omitted.some((path) => path.startsWith(join(workdir, '/')));
  if (isWhole) await copy(workdir);
  for (const path of paths) {
    if (!isWhole) await copy(path);
    const source = isWhole ? join('copy', relative(workdir, path)) : 'copy';
    const target = join('written', relative(workdir, path));
    await files.makeDirectory(dirname(target), 0o755);
    // An engine does not copy sockets.
    if (files.stat(source)) await files.rename(source, target);
  }
  await files.changeTree('written', (stats) => {
    if (stats.isBlockDevice() || stats.isCharacterDevice())
      throw new MusterError('INVALID_ARGUMENT', 'they include a device file');
    return {};
  });
  if (!isService) return await keepWorkdirFiles(attempt, join(staging, 'written'), workdir);
  using upper = upperPath && process.getuid?.() === 0 ? Directory.find(upperPath) : undefined;
  if (upper) await copyOwners(upper, workdir.slice(1), files, 'written');
  await attempt.removeTreeSafely(replicaDirectory);
  await files.rename('written', replicaDirectory, attempt);
}

/** An engine's `cp` does not preserve owners, so they are taken from the container's upper layer. */
async function copyOwners(upper: Directory, from: string, files: Directory, to: string) {
  const pending = [''];
  for (const path of pending) {
    const original = upper.stat(join(from, path));
    const copy = files.stat(join(to, path));
    if (original === undefined || copy === undefined) continue;
    await files.chown(join(to, path), original.uid, original.gid);
    if (!copy.isDirectory()) continue;
    await files.chmod(join(to, path), original.mode & 0o7777);
    for (const name of await files.list(join(to, path))) pending.push(join(path, name));
  }
}

/** Reads `docker diff`: the fewest `paths` in `workdir` that cover the changes, and the innermost ones. */
function changedPaths(diff: string, workdir: string, omitted: readonly string[]) {
  const changes = [...diff.matchAll(/^([ACD]) (\/.*)$/gm)]
    // A file name with a line break can forge a line.
    .map(([, kind, path = '']) => ({ kind, path: resolve(path) }))
    .filter(({ path }) => path !== workdir && path.startsWith(join(workdir, '/')));
  const parents = new Set(changes.map(({ path }) => dirname(path)));
  const covered = new Set(
    changes
      .filter(({ kind, path }) => kind === 'A' || (kind === 'C' && !parents.has(path)))
      .map(({ path }) => path)
      .filter((path) => !omitted.some((other) => isWithin(path, other) || isWithin(other, path))),
  );
  return {
    paths: [...covered].filter((path) => !covered.has(dirname(path))),
    leaves: [...covered].filter((path) => !parents.has(path)),
  };
}
