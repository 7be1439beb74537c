/** Lists the project that a command gets without a flag, and the directories that it names. */
import { accessSync, constants, existsSync, lstatSync, readdirSync, type Stats } from 'node:fs';
import { dirname } from 'node:path';
import { isMachineLocal } from '../../domain/tasks/changed-files.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { cacheMarks } from '../delivery/local-directory.ts';
import { isOwnFile } from '../partial-files.ts';
import { IgnoreRules } from './ignore-rules.ts';
import {
  bytesOf,
  entryOf,
  rootOf,
  type ScannedDirectory,
  type ScannedEntry,
  textOf,
  tooManyFiles,
} from './scan.ts';
import { isLikelySecret } from './secrets.ts';

/** Paths are relative to the directory. */
export interface ProjectScope {
  /** False lists only `named`, and the directories that lead to them. */
  readonly isWhole: boolean;
  /** Files and directories that are listed whatever their size. */
  readonly named: ReadonlySet<string>;
  readonly hasBudget: boolean;
  /** Whether an entry travels in another way, or not at all. */
  isLeftOut(this: void, path: string, stats: Stats): boolean;
}

export interface ScannedProject extends ScannedDirectory {
  /** The likely secrets, and the hidden files that Git ignores. They are not among the entries. */
  readonly likelySecrets: readonly string[];
  /** Whether a file or link is listed only because it is in the project. */
  readonly hasUnnamed: boolean;
  /** Set if the scan has stopped at the budget: the entries at the top, by what they had cost until then. */
  readonly largest?: readonly {
    readonly path: string;
    readonly bytes: number;
    readonly count: number;
  }[];
}

/** Returns the top of the Git work tree that contains a directory, which must be an absolute path. */
export function workTreeOf(directory: string): string | undefined {
  if (existsSync(`${directory}/.git`)) return directory;
  return dirname(directory) === directory ? undefined : workTreeOf(dirname(directory));
}

/** Omits what `.musterignore` lists, repositories, environments and caches. Throws PAYLOAD_TOO_LARGE. */
export function scanProject(directory: string, scope: ProjectScope): ScannedProject {
  const { real, root } = rootOf(directory);
  const entries: ScannedEntry[] = [];
  const likelySecrets: string[] = [];
  const skipped: string[] = [];
  const parts = new Map<string, { path: string; bytes: number; count: number }>();
  const total = { bytes: 0, count: 0, hasUnnamed: false };
  const isOverBudget = () =>
    scope.hasBudget &&
    (total.bytes > taskLimits.projectBytesMax || total.count > taskLimits.projectFilesMax);
  const parents = new Set<string>();
  for (const path of scope.named)
    for (const { index } of path.matchAll(/\//g)) parents.add(path.slice(0, index));

  function charge(path: string, { type, sizeBytes }: ScannedEntry): void {
    const top = path.replace(/\/.*/s, '/');
    const part = parts.get(top) ?? { path: top, bytes: 0, count: 0 };
    parts.set(top, part);
    for (const sum of [part, total]) {
      sum.bytes += sizeBytes;
      sum.count += 1;
    }
    total.hasUnnamed ||= type !== 'directory';
  }

  /** Returns false for an entry that stays behind. */
  function admits(path: string, local: Buffer, stats: Stats, rules: IgnoreRules): boolean {
    const ruled = stats.isDirectory() ? `${path}/` : path;
    const verdict = rules.ownVerdict(ruled);
    if (verdict === 'ignored' || scope.isLeftOut(path, stats)) return false;
    const isChosen = verdict === 'included' || scope.named.has(path) || parents.has(path);
    const name = path.slice(path.lastIndexOf('/') + 1);
    const isCache = () => cacheMarks.some((mark) => existsSync(`${String(local)}/${mark}`));
    if (!isChosen && (isMachineLocal(name) || (stats.isDirectory() && isCache()))) return false;
    if (!stats.isSymbolicLink() && !isReadable(local)) return !skipped.push(path);
    if (isChosen) return true;
    const isPrivate =
      (name.startsWith('.') && rules.ignoresByName(ruled)) ||
      (stats.isFile() && isLikelySecret([textOf(root) + path], local, stats.size));
    return !(isPrivate && likelySecrets.push(path));
  }

  function visit(prefix: string, outer: IgnoreRules, isInNamed: boolean): void {
    const names = readdirSync(bytesOf(root + prefix), 'latin1').toSorted();
    const rules = outer.inside(textOf(prefix), (name) =>
      names.includes(name) ? bytesOf(root + prefix + name) : undefined,
    );
    for (const name of names) {
      const text = textOf(prefix + name);
      const isNamed = isInNamed || scope.named.has(text);
      if (isOverBudget()) return;
      if (name === '.git' || isOwnFile(name) || !(scope.isWhole || isNamed || parents.has(text)))
        continue;
      const local = bytesOf(root + prefix + name);
      const stats = lstatSync(local, { throwIfNoEntry: false });
      if (stats === undefined || !admits(text, local, stats, rules)) continue;
      const entry = entryOf(root, prefix + name, stats);
      if (entry === undefined) skipped.push(text);
      else if (entries.push(entry) > taskLimits.syncEntriesMax) throw tooManyFiles();
      if (entry && !isNamed) charge(text, entry);
      if (stats.isDirectory()) visit(`${prefix}${name}/`, rules, isNamed);
    }
  }

  visit('', workTreeOf(textOf(real)) ? IgnoreRules.above(textOf(real)) : IgnoreRules.none, false);
  const shareOf = ({ bytes, count }: { bytes: number; count: number }) =>
    bytes / taskLimits.projectBytesMax + count / taskLimits.projectFilesMax;
  const largest = isOverBudget() && [...parts.values()].sort((a, b) => shareOf(b) - shareOf(a));
  return {
    root,
    entries,
    likelySecrets,
    skipped,
    hasUnnamed: total.hasUnnamed,
    ...(largest && { largest }),
  };
}

function isReadable(local: Buffer): boolean {
  try {
    accessSync(local, constants.R_OK);
    return true;
  } catch {
    return false;
  }
}
