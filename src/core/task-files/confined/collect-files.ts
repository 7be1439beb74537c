/**
 * Finds a task's output files by glob, inside the confined process. The working directory is untrusted,
 * so the search has a work limit. It resolves symlinks itself, as the task would have, and never follows
 * one out of the directory, even on a node that cannot confine the process.
 */
import type { Stats } from 'node:fs';
import { lstat, opendir, readdir, readlink } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path/posix';
import { destinationOf, isInnerLink, wholeMs } from '../../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { FileRef } from '../../../domain/tasks/spec.ts';
import { bytesOfPath, localPath, textOfName } from '../../../lib/byte-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import {
  followPatterns,
  isFullyMatched,
  literalNames,
  matchesPatterns,
  type PatternState,
  startPatterns,
} from '../../../lib/glob.ts';
import { mostSimilar } from '../../../lib/suggestions.ts';
import { matches } from '../../../lib/validate.ts';
import type { ProducedFile } from '../ports/work-files.ts';

/**
 * The cost of visiting a directory entry, counted against the search's work limit. One step is one
 * character comparison.
 */
const stepsPerEntry = 100;

/** A task's working directory. */
export interface WorkTree {
  /** Its path in this process. */
  readonly root: string;
  /** The absolute paths at which the task saw the directory. Its symlinks may use them. */
  readonly aliases: readonly string[];
}

/**
 * Lists the regular files in the tree that match a glob or are inside a matching directory. Files
 * that cannot be stored are included, with a `problem`.
 *
 * Symlinks must resolve inside the tree, and hard links to other users' files are rejected.
 */
export function collectFiles(
  tree: WorkTree,
  globs: readonly string[],
  directoryBytesMax: number = taskLimits.outputDirectoryBytesMax,
): Promise<readonly ProducedFile[]> {
  return collect(tree, globs, directoryBytesMax, false);
}

/**
 * Like `collectFiles`, but also lists directories and omitted entries. A symlink stays a link if the globs
 * also match its target.
 */
export function collectTree(
  tree: WorkTree,
  globs: readonly string[],
): Promise<readonly ProducedFile[]> {
  return collect(tree, globs, taskLimits.outputDirectoryBytesMax, true);
}

async function collect(
  tree: WorkTree,
  globs: readonly string[],
  directoryBytesMax: number,
  isTree: boolean,
) {
  const files: ProducedFile[] = [];
  const { uid } = await lstat(tree.root);
  for await (const candidate of candidates(tree, globs, directoryBytesMax, isTree)) {
    const file = await inspect(tree.root, candidate, uid);
    if (!isTree && file.omission !== undefined) continue;
    files.push(file);
    if (files.length > taskLimits.outputFilesMax) {
      throw new MusterError('PAYLOAD_TOO_LARGE', 'the task produced too many output files', {
        details: `more than ${taskLimits.outputFilesMax} files match ${globs.join(' ')}`,
        suggestion: 'pack the files into one archive, or use a narrower pattern',
      });
    }
  }
  return files.sort((a, b) => (a.path < b.path ? -1 : 1));
}

/** A directory that remains to be searched. */
interface PendingDirectory {
  /** Relative to the root. Empty for the root itself. */
  readonly directory: string;
  readonly patternStates: readonly PatternState[];
  /**
   * The resolved paths of the directories that led here, ending with this one. Used to detect
   * symlink cycles.
   */
  readonly ancestors: readonly string[];
}

/** A possible output file. Both paths are relative to the root. */
interface Candidate extends Pick<ProducedFile, 'directory' | 'link' | 'omission'> {
  readonly path: string;
  /** The path with symlinks resolved. */
  readonly realPath: string;
}

/** Yields the entries that match a glob or are inside a matching directory. */
async function* candidates(
  tree: WorkTree,
  globs: readonly string[],
  directoryBytesMax: number,
  isTree: boolean,
): AsyncGenerator<Candidate> {
  const todo: PendingDirectory[] = [
    { directory: '', patternStates: startPatterns(globs), ancestors: [''] },
  ];
  const effort = { steps: 0 };
  for (let visit = todo.pop(); visit !== undefined; visit = todo.pop()) {
    const isAll = visit.patternStates.some(isFullyMatched);
    const realDirectory = visit.ancestors.at(-1) ?? '';
    const directory = localPath(tree.root, realDirectory);
    const names = literalNames(visit.patternStates);
    // Listing reads the whole directory at once, so reject very large ones.
    const found = names ? undefined : await lstat(directory).catch(() => undefined);
    if (found && found.size > directoryBytesMax) throw searchTooLarge(globs);
    for await (const entry of names ? namedEntries(directory, names) : listEntries(directory)) {
      const { name } = entry;
      effort.steps += stepsPerEntry;
      const patternStates = isAll
        ? visit.patternStates
        : followPatterns(visit.patternStates, name, effort);
      if (effort.steps > taskLimits.outputSearchStepsMax) throw searchTooLarge(globs);
      if (patternStates.length === 0) continue;
      const path = join(visit.directory, name);
      const inside = join(realDirectory, name);
      const target = entry.isLink
        ? await followLink(tree, inside)
        : { realPath: inside, isDirectory: entry.isDirectory };
      const isListed = isTree && patternStates.some(isFullyMatched);
      const link =
        isListed && entry.isLink && path === inside && (await keptLink(tree, globs, path, effort));
      if (link) {
        yield { path, realPath: inside, link };
        continue;
      }
      if (target === undefined || (entry.isLink && visit.ancestors.includes(target.realPath))) {
        if (isListed)
          yield { path, realPath: inside, omission: 'a link that leads outside the outputs' };
        continue;
      }
      const { realPath, isDirectory } = target;
      if (isDirectory && isListed) yield { path, realPath, directory: true };
      if (isDirectory)
        todo.push({ directory: path, patternStates, ancestors: [...visit.ancestors, realPath] });
      else if (patternStates.some(isFullyMatched)) yield { path, realPath };
    }
  }
}

/** Returns the relative target of a symlink, if the globs match that target. */
export async function keptLink(
  { root, aliases }: WorkTree,
  globs: readonly string[],
  path: string,
  effort: { steps: number },
) {
  const text = textOfName(await readlink(localPath(root, path), { encoding: 'buffer' })).replace(
    /(?<=.)\/$/,
    '',
  );
  const alias = aliases.find((one) => text.startsWith(`${one}/`));
  const target = alias === undefined ? text : relative(dirname(`${alias}/${path}`), text) || '.';
  if (target.length > taskLimits.pathLengthMax || !isInnerLink({ path, target })) return undefined;
  let states: readonly PatternState[] = startPatterns(globs);
  for (const name of destinationOf({ path, target }).split('/')) {
    states = followPatterns(states, name, effort);
    if (name !== '' && states.some(isFullyMatched)) return target;
  }
  return undefined;
}

/** Maximum path components visited to resolve one symlink, including nested symlinks. */
const linkNamesMax = 200;

/** A symlink's resolved target, relative to the root. */
interface LinkTarget {
  readonly realPath: string;
  readonly isDirectory: boolean;
}

/** Resolves a path as the task would have. Undefined if it is dangling or leaves the tree. */
async function followLink(
  { root, aliases }: WorkTree,
  path: string,
): Promise<LinkTarget | undefined> {
  const remaining = path.split('/').reverse();
  const real: string[] = [];
  let isDirectory = true;
  for (let seen = 0; remaining.length > 0; seen++) {
    const name = remaining.pop() ?? '';
    if (seen > linkNamesMax) return undefined;
    // This `..` leaves the working directory. Only `../work` leads back into it.
    if (name === '..' && real.length === 0 && remaining.pop() !== 'work') return undefined;
    if (name === '..') {
      real.pop();
      isDirectory = true;
    }
    if (['', '.', '..'].includes(name)) continue;
    const place = localPath(root, [...real, name].join('/'));
    const found = await lstat(place).catch(() => undefined);
    if (!found) return undefined;
    if (found.isSymbolicLink()) {
      const target = textOfName(await readlink(place, { encoding: 'buffer' }));
      const prefix = target.startsWith('/')
        ? aliases.find((alias) => `${target}/`.startsWith(`${alias}/`))
        : '';
      if (prefix === undefined) return undefined;
      if (prefix !== '') real.length = 0;
      remaining.push(...target.slice(prefix.length).split('/').reverse());
    } else {
      real.push(name);
      isDirectory = found.isDirectory();
    }
  }
  return { realPath: real.join('/'), isDirectory: real.length === 0 || isDirectory };
}

function childPath(directory: string | Buffer, name: string): string | Buffer {
  if (typeof directory === 'string') return localPath(directory, name);
  return Buffer.concat([directory, Buffer.from('/'), bytesOfPath(name)]);
}

/** Yields an entry for each of the names that exists. */
async function* namedEntries(
  directory: string | Buffer,
  names: Iterable<string>,
): AsyncGenerator<Entry> {
  for (const name of names) {
    const found = await lstat(childPath(directory, name)).catch(() => undefined);
    if (found) yield { name, isDirectory: found.isDirectory(), isLink: found.isSymbolicLink() };
  }
}

/** Yields the directory's entries. If it is unreadable, yields one entry with an empty name. */
export async function* listEntries(directory: string | Buffer): AsyncGenerator<Entry> {
  let hasInvalidNames = false;
  // The runtime may report an unreadable directory only when the first entry is read.
  try {
    for await (const entry of await opendir(directory)) {
      // U+FFFD replaces invalid UTF-8. Such names are read again below as bytes.
      if (entry.name.includes('\ufffd')) hasInvalidNames = true;
      else {
        const name = entry.name.replaceAll('\\', '\\x5C');
        yield { name, isDirectory: entry.isDirectory(), isLink: entry.isSymbolicLink() };
      }
    }
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? String(error.code) : '';
    if (!['EACCES', 'ENAMETOOLONG', 'ENOENT'].includes(code)) throw error;
    yield { name: '', isDirectory: false, isLink: false };
  }
  if (!hasInvalidNames) return;
  const names = await readdir(directory, { encoding: 'buffer' });
  yield* namedEntries(
    directory,
    names.filter((name) => String(name).includes('\ufffd')).map(textOfName),
  );
}

interface Entry {
  readonly name: string;
  readonly isDirectory: boolean;
  readonly isLink: boolean;
}

function searchTooLarge(globs: readonly string[]): MusterError {
  return new MusterError('PAYLOAD_TOO_LARGE', 'the search for output files took too long', {
    details: `too many files to search for ${globs.join(' ').slice(0, 1000)}`,
    suggestion: 'specify files or directories without * or ?, or pack them into one archive',
  });
}

export async function inspect(
  root: string,
  { path, realPath: source, ...kind }: Candidate,
  uid: number,
): Promise<ProducedFile> {
  const found = await lstat(localPath(root, source)).catch(() => undefined);
  const empty = { path, source, sizeBytes: 0, mode: 0 };
  const attributes = { mode: (found?.mode ?? 0) & 0o777, modifiedAt: wholeMs(found?.mtimeMs ?? 0) };
  if (kind.directory || kind.link || kind.omission) {
    const isValid = matches(FileRef.properties.path, path);
    return { ...empty, ...attributes, ...(isValid ? kind : { omission: 'the path is too long' }) };
  }
  const problem = problemOf(path, found, uid);
  if (problem !== undefined) return { ...empty, problem };
  if (!found?.isFile()) return { ...empty, omission: 'a socket, pipe or device' };
  return { ...empty, ...attributes, sizeBytes: found.size };
}

/**
 * Why the file cannot be stored, or undefined if there is no problem.
 * @param found Undefined if the listed file cannot be found.
 * @param uid The owner of the files that the task created.
 */
function problemOf(path: string, found: Stats | undefined, uid: number): string | undefined {
  if (found === undefined || found.isDirectory()) return 'the file cannot be read';
  if (!found.isFile()) return undefined;
  // Some kernels let a task create a hard link to a file that it cannot read.
  if (found.uid !== uid) return 'the file belongs to another user';
  // Apply the owner's permission bits explicitly, because root in a user namespace would ignore them.
  if ((found.mode & 0o400) === 0) return 'the file cannot be read';
  return matches(FileRef.properties.path, path) ? undefined : 'the path is too long';
}

/** Maximum directory entries to compare for a suggestion, and to list in the message. */
const namesMax = 1000;
const namesReportedMax = 5;
/** Maximum number of unmatched globs to report. */
const globsReportedMax = 10;

/** Returns a message for each of the first unmatched globs, with similar files that do exist. */
export async function missingOutputs(
  tree: WorkTree,
  globs: readonly string[],
  paths: readonly string[],
): Promise<readonly string[]> {
  const unmatched = withoutMatch(globs, paths);
  const messages: string[] = [];
  for (const glob of unmatched) {
    const hint = await describeMismatch(tree, glob);
    if (hint !== undefined) messages.push(`no output file matches ${glob}${hint}`);
  }
  return messages;
}

function withoutMatch(globs: readonly string[], paths: readonly string[]): string[] {
  const found: string[] = [];
  let steps = 0;
  for (const glob of globs) {
    let isMatched = false;
    for (const path of paths) {
      steps += glob.length * path.length;
      if (steps > taskLimits.outputSearchStepsMax) return found;
      isMatched = matchesPatterns([glob], path);
      if (isMatched) break;
    }
    if (!isMatched) found.push(glob);
    if (found.length === globsReportedMax) break;
  }
  return found;
}

/** The sorted names in a directory, up to `namesMax`. */
async function namesIn(directory: string): Promise<readonly string[]> {
  const names: string[] = [];
  for await (const { name } of (await opendir(directory).catch(() => undefined)) ?? []) {
    names.push(name);
    if (names.length === namesMax) break;
  }
  return names.toSorted();
}

/**
 * Returns a message suffix that explains why a glob has no match. Undefined if the glob names an
 * empty directory, which is not an error.
 */
async function describeMismatch(tree: WorkTree, glob: string): Promise<string | undefined> {
  let directory = '';
  let shown = '';
  for (const name of glob.split('/')) {
    const names = await namesIn(join(tree.root, directory));
    if (!names.includes(name)) {
      const similar = mostSimilar(name, names);
      const near = similar === undefined ? names.slice(0, namesReportedMax) : [similar];
      if (near.length === 0) return '';
      return `; found ${near.map((one) => shown + one).join(', ')}`;
    }
    const next = await followLink(tree, join(directory, name));
    // Do not reveal anything outside the working directory.
    if (!next) return ': the symlink is dangling or points outside the working directory';
    directory = next.realPath;
    shown += `${name}/`;
  }
  return (await lstat(join(tree.root, directory))).isDirectory()
    ? undefined
    : ': it is not a regular file';
}
