/**
 * Remembers the inputs that a replica has deleted or moved, so that its successor does not get them again.
 * The list is a file in the data volume, so it is moved, replicated and backed up with the data. This code is
 * privileged, and the list is untrusted. Paths are bytes, written as Latin-1.
 */

import { basename, dirname, join } from 'node:path/posix';
import { isDataPath } from '../../domain/tasks/replica-files.ts';
import { hideLowerEntry, isOpaque, isWhiteout } from '../../execution/mounts/whiteouts.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { bytesOf, directoryLike, entriesIn, latin1Of } from './linked-trees.ts';
import type { Manifest } from './replica-places.ts';

export const removalsName = '.muster-removed';
const listBytesMax = 256 << 20;

/** An input is absent at and below `path`, for as long as the service has this version of it. */
type Removal = readonly [path: string, version: string];

/** The path and its parents, ending with '', which is the working directory. */
function lineageOf(path: string): string[] {
  const names = path === '' ? [] : path.split('/');
  return [...names.map((_, up) => names.slice(0, names.length - up).join('/')), ''];
}

/** Returns a function that finds the version of the input to which a path belongs. */
function versionFinder({ inputs = [] }: Manifest): (path: string) => string | undefined {
  const versions = new Map(inputs.map(({ path, version }) => [inputPathOf(path), version]));
  return (path) => lineageOf(path).flatMap((it) => versions.get(it) ?? [])[0];
}

const inputPathOf = (path: string) => latin1Of(join('/', path).replaceAll(/^\/|\/$/g, ''));

/** Whether one of the mounted trees has an entry at the path. */
function isInTrees({ trees = [] }: Manifest, path: string): boolean {
  return trees.some((tree) => {
    using cached = Directory.find(dirname(tree));
    return cached?.stat(bytesOf(`${basename(tree)}/files/${path}`)) !== undefined;
  });
}

/**
 * Lists the inputs that `work/` no longer shows.
 * @param isRelevant Limits the search to some paths. It must accept their parents.
 */
async function findRemovals(
  work: Directory,
  manifest: Manifest,
  isRelevant: (path: string) => boolean = () => true,
): Promise<Removal[]> {
  const { placed, inputs = [], trees = [] } = manifest;
  if (inputs.length === 0) return [];
  const ignored = new Set(manifest.ignored.map(inputPathOf));
  const isSearched = (path: string) => !ignored.has(path) && isRelevant(path);
  const present = new Set<string>();
  const listed = new Set(['.']);
  const absent = new Set<string>();
  for await (const [path, stats] of entriesIn(work, isSearched)) {
    present.add(path);
    // Without root, an entry of an unreadable directory may still exist.
    if (stats.isDirectory() && (stats.mode & 0o500) === 0o500) listed.add(path);
    if (trees.length === 0) continue;
    // The kernel also makes some new directories opaque.
    const isReplaced = () => isOpaque(work, bytesOf(path)) && isInTrees(manifest, path);
    if (stats.isDirectory() ? isReplaced() : isWhiteout(stats)) absent.add(path);
  }
  for (const [path] of placed) {
    const isMissing = !present.has(path) && listed.has(dirname(path));
    if (isMissing && isSearched(path) && !work.stat(bytesOf(path))) absent.add(path);
  }
  const wholeInputs = inputs
    .map(({ path }) => inputPathOf(path))
    .filter((path) => isRelevant(path) && lineageOf(path).some((it) => absent.has(it)));
  const versionOf = versionFinder(manifest);
  return [...new Set([...absent, ...wholeInputs])].sort().flatMap((path) => {
    const version = versionOf(path);
    return version === undefined ? [] : [[path, version] as const];
  });
}

/** Whether the replica has removed an input that is not a cache, a log or the like. */
export async function hasRemovedData(work: Directory, manifest: Manifest): Promise<boolean> {
  const isData = (path: string) => isDataPath(path) && isDataPath(`${path}/file`);
  return (await findRemovals(work, manifest, isData)).length > 0;
}

/** Updates the list in the files of a data volume. */
export async function saveRemovals(
  work: Directory,
  manifest: Manifest,
  files: Directory,
): Promise<void> {
  const removals = await findRemovals(work, manifest);
  const text = removals.map(([path, version]) => `${version} ${path}\0`).join('');
  // A needless change would look like a write to a consistent copy.
  if (text === (await readList(files))) return;
  if (text === '') await files.remove(removalsName);
  else await files.replaceFile(removalsName, bytesOf(text), 0o644);
}

async function readList(files: Directory): Promise<string> {
  return (await files.read(removalsName, listBytesMax))?.bytes.toString('latin1') ?? '';
}

/** Reads the paths of the removals that apply to the inputs of a launch. */
export async function readRemovals(files: Directory, manifest: Manifest): Promise<Set<string>> {
  const versionOf = versionFinder(manifest);
  const paths = (await readList(files)).split('\0').flatMap((line) => {
    const [, version, path = ''] = /^(\w+) (.{1,4096})$/s.exec(line) ?? [];
    const isPlain = path.split('/').every((name) => !/^\.{0,2}$/.test(name));
    return isPlain && version === versionOf(path) ? path : [];
  });
  const removed = new Set(paths);
  // A directory returns with a new input below it.
  const sent = manifest.inputs?.map(({ path }) => inputPathOf(path)) ?? [];
  return removed.difference(new Set(sent.filter((it) => !removed.has(it)).flatMap(lineageOf)));
}

/** Deletes the copies of removed inputs. Call it before the volume's files and directories are added. */
export async function removeCopies(work: Directory, paths: ReadonlySet<string>): Promise<void> {
  const parents = new Set<string>();
  for (const path of paths) {
    if (!work.stat(bytesOf(path))) continue;
    await work.removeTreeSafely(bytesOf(path));
    for (const parent of lineageOf(path).slice(1, -1)) parents.add(parent);
  }
  for (const parent of [...parents].sort((a, b) => b.length - a.length))
    if (work.stat(bytesOf(parent)) && work.listBytes(bytesOf(parent)).length === 0)
      await work.remove(bytesOf(parent));
}

/** Hides the removed inputs of trees that will be mounted. Call it after the volume's files are added. */
export async function hideInTrees(
  work: Directory,
  manifest: Manifest,
  paths: ReadonlySet<string>,
): Promise<void> {
  const like = work.stat();
  for (const path of paths) {
    const parents = lineageOf(path).slice(1, -1).toReversed();
    // A whiteout that hides nothing would appear in the listing of its directory.
    const isHidden = (parent: string) =>
      paths.has(parent) || work.stat(bytesOf(parent))?.isDirectory() === false;
    if (!like || parents.some(isHidden) || !isInTrees(manifest, path)) continue;
    using opened = new DisposableStack();
    let parent = work;
    for (const name of parents.map((it) => bytesOf(basename(it))))
      parent = opened.use(await directoryLike(like, parent, name, undefined, false));
    hideLowerEntry(parent, bytesOf(basename(path)));
  }
}
