/** Saves the files that a batch task wrote in its working directory. See ../../images/workdir-files.ts. */
import { dirname, join, relative, resolve } from 'node:path';
import { MusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { isWithin } from '../../images/model/image-paths.ts';
import { keepWorkdirFiles, systemDirectories } from '../../images/workdir-files.ts';
import type { Engine } from './engine.ts';

/** Each copy starts the engine's CLI. Above this count, one copy of the whole directory is used. */
const separateCopiesMax = 16;
const staging = 'workdir';

/** Copies them from the exited container `name` to `work/` in the attempt's `directory`. */
export async function keepWorkdirChanges(
  engine: Engine,
  name: string,
  directory: string,
  workdir: string,
): Promise<void> {
  const { GraphDriver, Mounts } = (await engine.inspect('container', name)) ?? {};
  // `diff` may walk the whole image, so first look at the upper layer, if the storage driver has one.
  using upper = GraphDriver?.Data?.UpperDir ? Directory.find(GraphDriver.Data.UpperDir) : undefined;
  if (upper && !upper.stat(workdir.slice(1))) return;
  const omitted = [
    ...(Mounts ?? []).map(({ Destination }) => Destination),
    ...(workdir === '/' ? systemDirectories.map((each) => `/${each}`) : []),
  ];
  const paths = changedPaths(await engine.request(['diff', name]), workdir, omitted);
  if (paths.length === 0) return;
  using attempt = Directory.open(directory);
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
  await keepWorkdirFiles(attempt, join(staging, 'written'), workdir);
}

/** Returns the fewest paths in `workdir` that cover the changes in the output of `docker diff`. */
function changedPaths(diff: string, workdir: string, omitted: readonly string[]): string[] {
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
  return [...covered].filter((path) => !covered.has(dirname(path)));
}
