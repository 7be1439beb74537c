/**
 * Gives an attempt the working directory of an earlier one, inside the file process. A
 * node without root cannot mount trees, and would otherwise copy the whole project for each item.
 *
 * A copy has a *slot* in the cache. When the attempt is retired, the privileged process moves its working
 * directory to `files/` in the slot. The next attempt replaces only what has changed. It leaves the
 * remains in `used/` of its own slot, which the privileged process deletes.
 *
 * Invariant: an entry is reused only if its inode and change time prove that nothing has touched it, or after
 * a comparison of its content. Paths have one character per byte.
 */
import * as fs from 'node:fs';
import { posix } from 'node:path';
import { wholeMs } from '../../../domain/tasks/file-tree.ts';
import { textOfName } from '../../../lib/byte-names.ts';
import { copySlotOf } from '../model/trees.ts';
import { takeTurns } from './file-content.ts';
import {
  bytePath,
  copyTree,
  isSameInode,
  restoreTimes,
  setTime,
  type TreeCache,
  walk,
} from './trees.ts';
import { hasSameContent } from './unchanged-files.ts';

interface Stamp extends Pick<fs.Stats, 'ino' | 'ctimeMs'> {
  /** The entry is of other trees, or was so new that a further change might have kept its change time. */
  readonly isInDoubt: boolean;
}

interface Copy {
  readonly trees: readonly string[];
  /** The entries that come from the trees. */
  readonly stamps: ReadonlyMap<string, Stamp>;
  /** The entries that were there before the trees, such as listed inputs. */
  readonly inputs: ReadonlySet<string>;
}

type PathTest = (path: string) => boolean;

export class WorkCopies {
  readonly #cache: TreeCache;
  /** By the name of the working directory, oldest first. */
  readonly #copies = new Map<string, Copy>();

  constructor(cache: TreeCache) {
    this.#cache = cache;
  }

  /** Like `copyTree` for each of the trees. The directory is replaced by a used one, if there is one. */
  async fill(work: string, directory: string, trees: readonly string[], nowMs: number) {
    const roots = trees.map((name) => this.#cache.filesOf(name));
    const inputs = new Map<string, fs.Stats>();
    await walk(directory, ({ path, stats }) => {
      inputs.set(path, stats);
      return true;
    });
    this.#copies.delete(work);
    const spare = this.#takeSpare(trees, nowMs);
    const slot = this.#cache.root + copySlotOf(work);
    fs.mkdirSync(`${slot}/used`, { recursive: true });
    // The earlier task may have left anything, such as a tree that is too deep for a path.
    const kept = await (spare && reset(spare, roots, inputs).catch(() => undefined));
    if (spare && kept) replace(directory, spare.files, inputs);
    if (spare) fs.renameSync(spare.slot, `${slot}/used/${spare.work}`);
    const isKept = kept ?? (() => false);
    for (const root of roots) await copyTree(root, directory, { above: [], skips: isKept });
    const stamps = new Map(spare?.stamps.entries().filter(([path]) => isKept(path)));
    setTime(slot, nowMs);
    // The time on the file system's own clock.
    const filledAtMs = fs.lstatSync(slot).ctimeMs;
    await walk(directory, ({ path, stats }) => {
      if (isKept(path)) return false;
      const { ino, ctimeMs } = stats;
      if (!inputs.has(path)) stamps.set(path, { ino, ctimeMs, isInDoubt: ctimeMs >= filledAtMs });
      return true;
    });
    this.#copies.set(work, { trees, stamps, inputs: new Set(inputs.keys()) });
  }

  /** Resolves with a function that tests whether an entry and all below it are as `fill` has placed them. */
  async untouchedTest(work: string, directory: string): Promise<PathTest> {
    const copy = this.#copies.get(work);
    if (copy === undefined) return () => false;
    const isUntouched = await untouchedTest(directory, copy);
    // Other names have escapes, and are left to the slower comparisons.
    return (path) => !/[\\\x80-\uffff]/.test(path) && isUntouched(path);
  }

  /** Prefers a copy of the same trees. After an edit of the project, most files of another one still fit. */
  #takeSpare(trees: readonly string[], nowMs: number) {
    const spares = [...this.#copies].flatMap(([work, copy]) => {
      const slot = this.#cache.root + copySlotOf(work);
      if (!fs.existsSync(slot)) this.#copies.delete(work);
      return fs.existsSync(`${slot}/files`) ? { ...copy, work, slot, files: `${slot}/files/` } : [];
    });
    const match = spares.findLast((spare) => spare.trees.join() === trees.join());
    const taken = match ?? spares.at(-1);
    if (taken === undefined) return undefined;
    this.#copies.delete(taken.work);
    if (!this.#cache.use(copySlotOf(taken.work), nowMs)) return undefined;
    if (match) return match;
    const doubted = taken.stamps
      .entries()
      .map(([path, it]) => [path, { ...it, isInDoubt: true }] as const);
    return { ...taken, stamps: new Map(doubted) };
  }
}

function statAt(root: string, path: string): fs.Stats | undefined {
  try {
    return fs.lstatSync(bytePath(root, path), { throwIfNoEntry: false });
  } catch {
    // A parent is no longer a searchable directory.
    return undefined;
  }
}

/**
 * Adding or removing an entry changes the time of its directory, so no directory needs to be listed. An entry
 * behind a link that has replaced its directory can look untouched, so callers must not follow links.
 */
async function untouchedTest(root: string, { stamps, inputs }: Copy): Promise<PathTest> {
  const touched = new Set<string>();
  const touch = (path: string) => {
    for (let at = path; at !== '.' && !touched.has(at); at = posix.dirname(at)) touched.add(at);
  };
  for (const path of inputs) touch(path);
  for (const [path, stamp] of stamps) {
    const found = stamp.isInDoubt ? undefined : statAt(root, path);
    if (!found || !isSameInode(found, stamp)) touch(path);
    await takeTurns();
  }
  return (path) => stamps.has(path) && !touched.has(path);
}

/**
 * Moves the entries out of a spare copy that may differ from the trees, or are in the way of the new inputs.
 * Resolves with a function that tests whether an entry remains as it was, with all below it.
 */
async function reset(
  spare: Copy & { readonly slot: string; readonly files: string },
  trees: readonly string[],
  inputs: ReadonlyMap<string, fs.Stats>,
): Promise<PathTest> {
  const { slot, files } = spare;
  const inTheWay = new Set([...spare.inputs, ...inputs.keys()]);
  const isUntouched = await untouchedTest(files, { ...spare, inputs: inTheWay });
  const kept = new Set<string>();
  let removedCount = 0;
  const times = new Map<Buffer, number>();
  await walk(files, async ({ path, stats }) => {
    if (isUntouched(path)) {
      kept.add(path);
      return false;
    }
    const local = bytePath(files, path);
    const tree = trees.find((root) => statAt(root, path));
    const original = tree === undefined ? undefined : statAt(tree, path);
    if (
      stats.isDirectory() &&
      original?.isDirectory() &&
      inputs.get(path)?.isDirectory() !== false
    ) {
      if (stats.mode !== original.mode) fs.chmodSync(local, original.mode & 0o777);
      times.set(local, original.mtimeMs);
      return true;
    }
    const stamp = inputs.has(path) ? undefined : spare.stamps.get(path);
    const mayBeSame = tree && stamp && isSameInode(stats, stamp) && isSameFile(stats, original);
    if (mayBeSame && (await hasSameContent(files, textOfName(bytePath('', path)), tree)))
      return false;
    // Moving a directory requires write permission on the directory itself.
    if (stats.isDirectory()) fs.chmodSync(local, 0o700);
    fs.renameSync(local, `${slot}/${++removedCount}`);
    return false;
  });
  restoreTimes(times);
  const isKept: PathTest = (path) =>
    kept.has(path) || (path !== '.' && isKept(posix.dirname(path)));
  return isKept;
}

const isSameFile = (found: fs.Stats, original: fs.Stats | undefined): boolean =>
  found.isFile() &&
  found.nlink === 1 &&
  found.mode === original?.mode &&
  found.size === original.size &&
  wholeMs(found.mtimeMs) === wholeMs(original.mtimeMs);

/** Moves the inputs from the working directory into a spare copy, and gives that its name. */
function replace(directory: string, spare: string, inputs: ReadonlyMap<string, fs.Stats>): void {
  const directories = [...inputs].filter(([, stats]) => stats.isDirectory());
  for (const [path] of directories) fs.mkdirSync(bytePath(spare, path), { recursive: true });
  for (const [path, stats] of inputs)
    if (!stats.isDirectory()) fs.renameSync(bytePath(directory, path), bytePath(spare, path));
  for (const [path, { mode, mtimeMs }] of directories.toReversed()) {
    fs.rmdirSync(bytePath(directory, path));
    fs.chmodSync(bytePath(spare, path), mode & 0o777);
    setTime(bytePath(spare, path), mtimeMs);
  }
  fs.renameSync(spare, directory);
}
