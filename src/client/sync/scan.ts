/** Lists the entries of a local directory that `--sync` or `--input` sends. */

import { lstatSync, readdirSync, readlinkSync, realpathSync, type Stats, statSync } from 'node:fs';
import { posix } from 'node:path';
import { isInnerLink, wholeMs } from '../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { textOfName } from '../../lib/byte-names.ts';
import { MusterError } from '../../lib/errors.ts';
import { withSlashes } from '../../lib/operating-system.ts';
import type { ArchiveEntry } from '../../lib/tar-writer.ts';
import { fileError } from '../errors.ts';
import { isOwnFile } from '../partial-files.ts';
import { IgnoreRules, type Verdict } from './ignore-rules.ts';
import { isLikelySecret } from './secrets.ts';

export interface ScannedEntry extends ArchiveEntry {
  /** Changes whenever the content of a file may have changed. */
  readonly version: string;
  /** The time of the last change to a file, in wall-clock ms. */
  readonly changedAtMs: number;
  /** Not part of the archive, so that a new time does not send the content again. */
  readonly modifiedAtMs: number;
}

export interface ScannedDirectory {
  /** The real path with a final slash, encoded like `ArchiveEntry.path`. */
  readonly root: string;
  /** In a stable order, with parents first. */
  readonly entries: readonly ScannedEntry[];
  /** The files among `entries` that probably hold credentials, unless `.musterignore` includes them. */
  readonly likelySecrets: readonly string[];
  /** The entries that cannot be sent: links that leave the directory, sockets, pipes and devices. */
  readonly skipped: readonly string[];
}

export const bytesOf = (path: string) => Buffer.from(path, 'latin1');
export const textOf = (path: string) =>
  /[\x80-\xff]/.test(path) ? bytesOf(path).toString() : path;

/**
 * Applies `.gitignore` and `.musterignore` files, and never includes `.git`, `.muster` or `__pycache__`.
 * The calls are synchronous, which is several times faster for small files.
 * @throws NOT_FOUND, PERMISSION_DENIED or PAYLOAD_TOO_LARGE.
 */
export function scanDirectory(directory: string): ScannedDirectory {
  const entries: ScannedEntry[] = [];
  const likelySecrets: string[] = [];
  const skipped: string[] = [];
  const { real, root } = rootOf(directory);

  function visit(prefix: string, outer: IgnoreRules): void {
    const parent = bytesOf(root + prefix);
    const names = reading(parent, () => readdirSync(parent, 'latin1')).toSorted();
    const rules = outer.inside(textOf(prefix), (name) =>
      names.includes(name) ? bytesOf(root + prefix + name) : undefined,
    );
    for (const name of names) {
      // Python opens only its cached bytecode, so `--reuse` and `--setup` would miss an edit of the source.
      if (name === '.git' || name === '__pycache__' || isOwnFile(name)) continue;
      const path = prefix + name;
      const local = bytesOf(root + path);
      const stats = reading(local, () => lstatSync(local, { throwIfNoEntry: false }));
      if (stats === undefined) continue;
      const text = textOf(path);
      const verdict = rules.verdict(stats.isDirectory() ? `${text}/` : text);
      if (verdict === 'ignored') continue;
      const entry = entryOf(root, path, stats);
      if (entry === undefined) skipped.push(text);
      else if (entries.push(entry) > taskLimits.syncEntriesMax) throw tooManyFiles();
      if (stats.isDirectory()) visit(`${path}/`, rules);
      else if (
        stats.isFile() &&
        verdict !== 'included' &&
        isLikelySecret([textOf(root) + text], local, stats.size)
      )
        likelySecrets.push(text);
    }
  }

  visit('', IgnoreRules.above(textOf(real)));
  return { root, entries, likelySecrets, skipped };
}

/** Returns a function that finds the part of a relative path at which `scanDirectory` omits it, if any. */
export function ignoredPartFinder(directory: string): (path: string) => string | undefined {
  const top = IgnoreRules.above(textOf(rootOf(directory).real));
  return (path) => {
    let rules = top;
    let prefix = '';
    for (const name of path.split('/')) {
      const fileOf = (file: string) => Buffer.from(posix.join(directory, prefix, file));
      rules = rules.inside(prefix, fileOf);
      const entry = prefix + name;
      const isDirectory = statSync(posix.join(directory, entry), {
        throwIfNoEntry: false,
      })?.isDirectory();
      if (rules.verdict(isDirectory ? `${entry}/` : entry) === 'ignored') return entry;
      prefix = `${entry}/`;
    }
    return undefined;
  };
}

/**
 * Lists a directory without ignore rules, and with the modes of its files. A symbolic link stays a link if
 * its target is inside the directory, and is otherwise followed. Throws like `scanDirectory`.
 * @param isGuarded Reports likely secrets and followed links that no `.musterignore` rule covers.
 */
export function scanInputDirectory(
  directory: string,
  isGuarded = false,
): ScannedDirectory & { readonly followedLinks: readonly string[] } {
  const entries: ScannedEntry[] = [];
  const skipped: string[] = [];
  const doubtful = { likelySecrets: Array.of<string>(), followedLinks: Array.of<string>() };
  const { root } = rootOf(directory);

  const ownVerdictOn = ownVerdictFinder(directory);

  /** Returns false if the entry is omitted. */
  function guard(path: string, local: Buffer, stats: Stats, isFollowed: boolean): boolean {
    const text = textOf(path);
    const real = isFollowed ? textOf(rootOf(local).real) : String(local);
    const isSecret = stats.isFile() && isLikelySecret([text, real], local, stats.size);
    if (!isSecret && !isFollowed) return true;
    const verdict = ownVerdictOn(stats.isDirectory() ? `${text}/` : text);
    if (verdict === 'default') doubtful[isSecret ? 'likelySecrets' : 'followedLinks'].push(text);
    return verdict !== 'ignored';
  }

  /** @param tops The real paths of the root and of the directories that links have led to. */
  function visit(prefix: string, parent: string, tops: readonly string[]): void {
    for (const name of reading(bytesOf(parent), () =>
      readdirSync(bytesOf(parent), 'latin1'),
    ).toSorted()) {
      if (isOwnFile(name)) continue;
      const path = prefix + name;
      const local = bytesOf(parent + name);
      const own = reading(local, () => lstatSync(local));
      const link = own.isSymbolicLink()
        ? innerTarget(tops.at(-1) ?? root, parent + name)
        : undefined;
      const isFollowed = own.isSymbolicLink() && link === undefined;
      const stats = isFollowed
        ? reading(local, () => statSync(local, { throwIfNoEntry: false }))
        : own;
      const entry: ScannedEntry | undefined = link
        ? { ...emptyEntry(path, own), type: 'link', link }
        : stats && entryOf(root, path, stats);
      if (entry === undefined || stats === undefined) {
        skipped.push(textOf(path));
        continue;
      }
      if (isGuarded && !guard(path, local, stats, isFollowed)) continue;
      const realPath = isFollowed ? rootOf(local).real : parent + name;
      const mode = stats.isFile() ? stats.mode & 0o777 : entry.mode;
      if (entries.push({ ...entry, mode, realPath }) > taskLimits.syncEntriesMax)
        throw tooManyFiles();
      if (!stats.isDirectory()) continue;
      const inner = posix.join(realPath, '/');
      if (isFollowed && tops.some((top) => top.startsWith(inner))) throw linkCycle(String(local));
      visit(`${path}/`, inner, isFollowed ? [...tops, inner] : tops);
    }
  }

  visit('', root, [root]);
  return { root, entries, skipped, ...doubtful };
}

/** Returns a function that applies only the `.musterignore` files in `directory` and below it. */
export function ownVerdictFinder(directory: string): (path: string) => Verdict {
  const known = new Map<string, IgnoreRules>();
  const rulesOf = (prefix: string): IgnoreRules => {
    const outer = () =>
      prefix === '' ? IgnoreRules.none : rulesOf(prefix.replace(/[^/]*\/$/, ''));
    const rules =
      known.get(prefix) ??
      outer().inside(prefix, (name) =>
        name === '.musterignore' ? Buffer.from(posix.join(directory, prefix, name)) : undefined,
      );
    known.set(prefix, rules);
    return rules;
  };
  return (path) => {
    const prefix = path.replace(/[^/]*\/?$/, '');
    const isBelowIgnored = [...prefix.matchAll(/\//g)].some(
      ({ index }) =>
        rulesOf(prefix.slice(0, index).replace(/[^/]*$/, '')).ownVerdict(
          prefix.slice(0, index + 1),
        ) === 'ignored',
    );
    return isBelowIgnored ? 'ignored' : rulesOf(prefix).ownVerdict(path);
  };
}

/** Returns the relative target of a symbolic link, unless it leads out of `top`. */
function innerTarget(top: string, path: string): string | undefined {
  const written = readlinkSync(bytesOf(path), 'latin1').replace(/(?<=.)\/$/, '');
  const target = `${written}/`.startsWith(top)
    ? posix.relative(posix.dirname(path), written) || '.'
    : written;
  return isInnerLink({ path: path.slice(top.length), target: textOfName(bytesOf(target)) })
    ? target
    : undefined;
}

export function rootOf(directory: string | Buffer) {
  const real = reading(directory, () => withSlashes(realpathSync(directory, 'latin1')));
  return { real, root: real.endsWith('/') ? real : `${real}/` };
}

function emptyEntry(path: string, { mtimeMs }: Stats) {
  return {
    path,
    sizeBytes: 0,
    mode: 0o755,
    version: '',
    changedAtMs: 0,
    modifiedAtMs: wholeMs(mtimeMs),
  };
}

/** Keeps only the executable bit of the mode, as Git does. Undefined if the entry cannot be sent. */
export function entryOf(root: string, path: string, stats: Stats): ScannedEntry | undefined {
  const modifiedAtMs = wholeMs(stats.mtimeMs);
  if (stats.isFile()) {
    const { size: sizeBytes, ino, mtimeMs, ctimeMs: changedAtMs } = stats;
    if (sizeBytes > taskLimits.blobBytesMax - (1 << 20)) throw tooLarge(textOf(path));
    const mode = stats.mode & 0o100 ? 0o755 : 0o644;
    const version = `${ino} ${mtimeMs} ${changedAtMs}`;
    return { path, type: 'file', sizeBytes, mode, version, changedAtMs, modifiedAtMs };
  }
  const empty = emptyEntry(path, stats);
  if (stats.isDirectory()) return { ...empty, type: 'directory' };
  if (!stats.isSymbolicLink()) return undefined;
  const parent = posix.dirname(root + path);
  const target = posix.resolve(parent, readlinkSync(bytesOf(root + path), 'latin1'));
  if (!`${target}/`.startsWith(root)) return undefined;
  return { ...empty, type: 'link', link: posix.relative(parent, target) || '.' };
}

function reading<Result>(path: string | Buffer, read: () => Result): Result {
  try {
    return read();
  } catch (error) {
    throw fileError(error, path);
  }
}

const suggestion = 'provide data with --mount or --volume; for --sync, list it in .musterignore';

export function tooManyFiles(): MusterError {
  return new MusterError('PAYLOAD_TOO_LARGE', 'the directory has too many files to send', {
    details: `the limit is ${taskLimits.syncEntriesMax} files and directories`,
    suggestion,
  });
}

function tooLarge(path: string): MusterError {
  return new MusterError('PAYLOAD_TOO_LARGE', 'a file is too large to send', {
    details: `${path}; the limit is ${taskLimits.blobBytesMax} bytes`,
    suggestion,
  });
}

function linkCycle(path: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'the symbolic links of an input form a cycle', {
    details: `${path} leads to a directory that contains the input`,
    suggestion: 'remove the link, or send that directory instead',
  });
}
