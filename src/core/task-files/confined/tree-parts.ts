/**
 * Turns an unused tree of synced files into a similar one, inside the file process. A *part* is an archive
 * with its modification times, and `parts/` lists the entries of each beside the tree's files.
 *
 * The tree is changed in place. Hard links to its files would be visible to tasks, and gzip, for example,
 * refuses a file with several links.
 */
import * as fs from 'node:fs';
import { posix } from 'node:path';
import { takeTurns } from './file-content.ts';
import { isFile } from './place-entries.ts';
import { bytePath, setTime, type TreeCache } from './trees.ts';

/** The type of a tar entry, and its path with one character per byte. */
export type PartEntry = readonly [type: string, path: string];

const directoryType = '5';
const linkType = '2';
const partsOf = (cache: TreeCache, tree: string) => `${cache.root}${tree}/parts/`;

export function savePart(
  cache: TreeCache,
  draft: string,
  part: string,
  entries: readonly PartEntry[],
): void {
  if (!fs.existsSync(partsOf(cache, draft))) fs.mkdirSync(partsOf(cache, draft));
  fs.writeFileSync(partsOf(cache, draft) + part, JSON.stringify(entries));
}

function listParts(cache: TreeCache, tree: string): readonly string[] {
  return fs.existsSync(partsOf(cache, tree)) ? fs.readdirSync(partsOf(cache, tree)) : [];
}

function readPart(cache: TreeCache, tree: string, part: string): readonly PartEntry[] {
  // Written by `savePart`.
  return JSON.parse(fs.readFileSync(partsOf(cache, tree) + part, 'utf8')) as PartEntry[];
}

/**
 * Whether the tree is the same in whichever order its parts are extracted, and a part can be removed by
 * itself: every path has one entry, every parent is a listed directory, and there are no hard links.
 */
export function hasIndependentParts(cache: TreeCache, tree: string): boolean {
  const entries = listParts(cache, tree).flatMap((part) => readPart(cache, tree, part));
  const types = new Map(entries.map(([type, path]) => [path, type]));
  const isPlain = ([type, path]: PartEntry) =>
    (isFile(type) || type === directoryType || type === linkType) &&
    (!path.includes('/') || types.get(posix.dirname(path)) === directoryType);
  return types.size === entries.length && entries.every(isPlain);
}

/**
 * Renames the unused tree that has most of the wanted parts to `draft`, which must be new, and removes its
 * other parts. Resolves with the parts that remain and the number of their entries. If no tree consists at
 * least half of wanted parts, the draft stays empty.
 */
export async function takeSimilarTree(
  cache: TreeCache,
  draft: string,
  wanted: ReadonlySet<string>,
  { unused, nowMs }: { readonly unused: readonly string[]; readonly nowMs: number },
): Promise<{ readonly parts: readonly string[]; readonly entries: number }> {
  // Nothing may wait before the rename, or an attempt could start to use the tree.
  const [best] = unused
    .map((name) => ({ name, all: listParts(cache, name) }))
    .map((tree) => ({ ...tree, kept: tree.all.filter((part) => wanted.has(part)) }))
    .filter(({ all, kept }) => kept.length > 0 && 2 * kept.length >= all.length)
    .sort((a, b) => b.kept.length - a.kept.length);
  if (!best || !hasIndependentParts(cache, best.name)) return { parts: [], entries: 0 };
  cache.use(best.name, nowMs);
  fs.rmSync(cache.root + draft, { recursive: true });
  fs.renameSync(cache.root + best.name, cache.root + draft);
  // Other entries describe the earlier content, such as the environments that were valid for it.
  for (const name of fs.readdirSync(cache.root + draft))
    if (name !== 'files' && name !== 'parts') fs.rmSync(`${cache.root}${draft}/${name}`);
  const stale = best.all.filter((part) => !wanted.has(part));
  await removeEntries(
    cache.filesOf(draft),
    stale.flatMap((part) => readPart(cache, draft, part)),
  );
  for (const part of stale) fs.rmSync(partsOf(cache, draft) + part);
  const entries = best.kept.reduce((sum, part) => sum + readPart(cache, draft, part).length, 0);
  return { parts: best.kept, entries };
}

/** Keeps the directories that have other entries, and the times of all that remain. */
async function removeEntries(root: string, entries: readonly PartEntry[]): Promise<void> {
  const times = new Map<string, number>();
  for (const [type, path] of entries.toSorted(([, a], [, b]) => b.length - a.length)) {
    const parent = posix.dirname(path);
    if (!times.has(parent)) times.set(parent, fs.lstatSync(bytePath(root, parent)).mtimeMs);
    const local = bytePath(root, path);
    if (type !== directoryType) fs.unlinkSync(local);
    else if (fs.readdirSync(local).length === 0) {
      fs.rmdirSync(local);
      times.delete(path);
    }
    await takeTurns();
  }
  for (const [path, timeMs] of times) setTime(bytePath(root, path), timeMs);
}
