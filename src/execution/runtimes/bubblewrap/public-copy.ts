/**
 * Keeps a copy of the part of a directory that every user can read.
 *
 * A read-only mount would not do: a process can connect to a socket or write to a FIFO in one. The copy has
 * only directories, regular files and symbolic links, which resolve inside the sandbox.
 */
import * as fs from 'node:fs';

export interface CopyRules {
  /** Whether to copy an entry. The path is relative to the source. */
  includes(path: string): boolean;
  /** Whether to leave a subdirectory empty because of the names in it. */
  isPrivate(names: readonly string[]): boolean;
  /** Paths in the copy that the caller maintains. */
  readonly reserved: readonly string[];
  /** The names that some paths of the source get in the copy. */
  readonly renamed: ReadonlyMap<string, string>;
}

/** Anything larger, deeper or more numerous is not configuration. */
const fileBytesMax = 4 << 20;
const depthMax = 10;
const entriesMax = 5000;
/** The coarsest resolution of file times. Within it, a second change can leave a ctime as it is. */
const timeResolutionMs = 2000;

/** The state of one update. */
interface Walk {
  readonly rules: CopyRules;
  /** The metadata that each path had before it was read. A link cannot change unless its directory does. */
  readonly seen: Map<string, Pick<fs.Stats, 'ino' | 'ctimeMs'>>;
  isComplete: boolean;
}

const { O_RDONLY, O_NOFOLLOW, O_NONBLOCK, O_NOCTTY } = fs.constants;
const statOf = (path: string) => fs.lstatSync(path, { throwIfNoEntry: false });
const remove = (path: string) => fs.rmSync(path, { recursive: true, force: true });

/**
 * Updates the existing directory `target`. Files are replaced atomically, and only if they have changed. An
 * entry that cannot be copied, as on a full disk, is tried again by the next call.
 *
 * @param nowMs Unix time.
 * @returns A function that tests whether the copy is still current under the same rules. It makes one system
 *   call for each file and directory, which is a tenth of those of an update.
 */
export function updatePublicCopy(
  source: string,
  target: string,
  rules: CopyRules,
  nowMs: number,
): () => boolean {
  const walk: Walk = { rules, seen: new Map([['', fs.statSync(source)]]), isComplete: true };
  copyDirectory(source, target, '', walk);
  const seen = [...walk.seen];
  const isSettled = seen.every(([, { ctimeMs }]) => Math.abs(nowMs - ctimeMs) > timeResolutionMs);
  if (!walk.isComplete || !isSettled) return () => false;
  return () => {
    try {
      return seen.every(([path, { ino, ctimeMs }]) => {
        const found = fs.lstatSync(`${source}/${path}`);
        return found.ino === ino && found.ctimeMs === ctimeMs;
      });
    } catch {
      return false;
    }
  };
}

function copyDirectory(source: string, target: string, prefix: string, walk: Walk): void {
  const { rules, seen } = walk;
  const names = fs.readdirSync(source);
  const isOmitted =
    prefix !== '' && (prefix.split('/').length > depthMax || rules.isPrivate(names));
  const stale = new Set(fs.readdirSync(target));
  for (const name of isOmitted ? [] : names.slice(0, entriesMax)) {
    const path = prefix + name;
    const copy = rules.renamed.get(path) ?? name;
    if (rules.reserved.includes(prefix + copy)) continue;
    try {
      const found = fs.lstatSync(`${source}/${name}`);
      // An omitted entry is recorded too, because a rule may depend on its content.
      if (!found.isSymbolicLink()) seen.set(path, { ino: found.ino, ctimeMs: found.ctimeMs });
      if (!rules.includes(path)) continue;
      if (copyEntry(`${source}/${name}`, found, `${target}/${copy}`, path, walk))
        stale.delete(copy);
    } catch {
      // The entry is removed below, because the old copy may no longer be public.
      walk.isComplete = false;
    }
  }
  for (const name of stale)
    if (!rules.reserved.includes(prefix + name)) remove(`${target}/${name}`);
}

function isPublic(stats: fs.Stats): boolean {
  if (stats.isDirectory()) return (stats.mode & 0o005) === 0o005;
  return stats.isFile() && (stats.mode & 0o004) !== 0 && stats.size <= fileBytesMax;
}

/** Returns false if the entry is not public. */
function copyEntry(
  source: string,
  found: fs.Stats,
  target: string,
  path: string,
  walk: Walk,
): boolean {
  const old = statOf(target);
  if (found.isSymbolicLink()) {
    const link = fs.readlinkSync(source);
    if (!old?.isSymbolicLink() || fs.readlinkSync(target) !== link)
      replace(target, old, (next) => fs.symlinkSync(link, next));
    return true;
  }
  if (!isPublic(found)) return false;
  // A copy is stamped with the original's ctime, which every change of content or mode updates.
  const isCurrent = old?.size === found.size && Math.abs(old.mtimeMs - found.ctimeMs) < 1;
  if (isCurrent && found.isFile() && old.isFile()) return true;
  // The owner of the directory can swap the entry at any time, so only the descriptor counts from here on.
  const fd = fs.openSync(source, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY);
  using _ = { [Symbol.dispose]: () => fs.closeSync(fd) };
  const opened = fs.fstatSync(fd);
  if (!isPublic(opened)) return false;
  if (opened.isDirectory()) {
    if (!old?.isDirectory()) {
      remove(target);
      fs.mkdirSync(target, 0o755);
    }
    copyDirectory(`/proc/self/fd/${fd}`, target, `${path}/`, walk);
    return true;
  }
  const content = Buffer.alloc(opened.size);
  const length = fs.readSync(fd, content);
  replace(target, old, (next) => {
    const mode = opened.mode & 0o001 ? 0o755 : 0o644;
    fs.writeFileSync(next, content.subarray(0, length), { mode, flag: 'wx' });
    fs.utimesSync(next, opened.ctimeMs / 1000, opened.ctimeMs / 1000);
  });
  return true;
}

function replace(path: string, old: fs.Stats | undefined, create: (path: string) => void): void {
  if (old === undefined) return create(path);
  if (old.isDirectory()) remove(path);
  const next = `${path}.muster-next`;
  remove(next);
  create(next);
  fs.renameSync(next, path);
}
