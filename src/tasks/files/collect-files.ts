/**
 * Finds a task's output files by glob and packs them into archives. The working directory is
 * untrusted, so the search has a work limit and never follows a symlink out of it.
 */
import type { Stats } from 'node:fs';
import { lstat, open, opendir, readdir, readlink, realpath } from 'node:fs/promises';
import { join } from 'node:path';
import { bytesOfPath, localPath, textOfName } from '../../lib/byte-names.ts';
import { MusterError } from '../../lib/errors.ts';
import {
  followPatterns,
  isFullyMatched,
  literalNames,
  matchesPatterns,
  type PatternState,
  startPatterns,
} from '../../lib/glob.ts';
import { mostSimilar } from '../../lib/suggestions.ts';
import { nextTurn } from '../../lib/system/clock.ts';
import { openUntrusted } from '../../lib/system/open-untrusted.ts';
import { paddedBytes, tarEnd, tarHeader } from '../../lib/tar.ts';
import { matches } from '../../lib/validate.ts';
import { taskLimits } from '../limits.ts';
import { FileRef } from '../model/spec.ts';
import type { ProducedFile } from '../ports/attempt-directories.ts';
import { writeWithHoles } from './blob-store.ts';

/** The cost of visiting a directory entry, in character comparisons. */
const stepsPerEntry = 100;
/** Steps between yields to the event loop. They take a few milliseconds. */
const stepsPerTurn = 100_000;

/**
 * Lists the regular files under `root` that match a glob or are inside a matching directory. Files
 * that cannot be stored are included, with a `problem`.
 *
 * The daemon can read more than the task could, so symlinks must resolve inside `root`, and hard
 * links to other users' files are rejected. There is no race, because the task's processes have
 * exited.
 */
export async function collectFiles(
  root: string,
  globs: readonly string[],
  directoryBytesMax: number = taskLimits.outputDirectoryBytesMax,
): Promise<readonly ProducedFile[]> {
  const files: ProducedFile[] = [];
  const realRoot = await realpath(root);
  const { uid } = await lstat(realRoot);
  for await (const candidate of candidates(realRoot, globs, directoryBytesMax)) {
    const file = await inspect(realRoot, candidate, uid);
    if (!file) continue;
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
interface Candidate {
  readonly path: string;
  /** The path with symlinks resolved. */
  readonly realPath: string;
}

/** Yields the non-directory entries that match a glob or are inside a matching directory. */
async function* candidates(
  root: string,
  globs: readonly string[],
  directoryBytesMax: number,
): AsyncGenerator<Candidate> {
  const todo: PendingDirectory[] = [
    { directory: '', patternStates: startPatterns(globs), ancestors: [''] },
  ];
  const effort = { steps: 0 };
  let pauseAt = stepsPerTurn;
  for (let visit = todo.pop(); visit !== undefined; visit = todo.pop()) {
    const isAll = visit.patternStates.some(isFullyMatched);
    const realDirectory = visit.ancestors.at(-1) ?? '';
    const directory = localPath(root, realDirectory);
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
      if (effort.steps > pauseAt) {
        await nextTurn();
        pauseAt = effort.steps + stepsPerTurn;
      }
      if (patternStates.length === 0) continue;
      const path = join(visit.directory, name);
      const inside = join(realDirectory, name);
      const target = entry.isLink
        ? await followLink(root, inside)
        : { realPath: inside, isDirectory: entry.isDirectory };
      if (target === undefined) continue;
      if (entry.isLink && visit.ancestors.includes(target.realPath)) continue;
      const { realPath, isDirectory } = target;
      if (isDirectory)
        todo.push({ directory: path, patternStates, ancestors: [...visit.ancestors, realPath] });
      else if (patternStates.some(isFullyMatched)) yield { path, realPath };
    }
  }
}

/**
 * The working directory's path inside a sandbox. Tasks often create absolute symlinks that use it.
 */
const sandboxDirectory = '/work';
/** Maximum path components visited to resolve one symlink, including nested symlinks. */
const linkNamesMax = 200;

/** A symlink's resolved target, relative to the root. */
interface LinkTarget {
  readonly realPath: string;
  readonly isDirectory: boolean;
}

/**
 * Resolves a path under `root` as the task would have. Undefined if it is dangling or leaves
 * `root`.
 * @param root A path without symlinks.
 */
async function followLink(root: string, path: string): Promise<LinkTarget | undefined> {
  const target = await realpath(localPath(root, path), { encoding: 'buffer' }).catch(() => null);
  const inside = Buffer.from(`${root}/`);
  if (target?.equals(inside.subarray(0, -1))) return { realPath: '', isDirectory: true };
  if (!target?.subarray(0, inside.length).equals(inside)) return followInSandbox(root, path);
  const realPath = textOfName(target.subarray(inside.length));
  return { realPath, isDirectory: (await lstat(target)).isDirectory() };
}

async function followInSandbox(root: string, path: string): Promise<LinkTarget | undefined> {
  const remaining = path.split('/').reverse();
  const real: string[] = [];
  let isDirectory = true;
  for (let seen = 0; remaining.length > 0; seen++) {
    const name = remaining.pop() ?? '';
    if (seen > linkNamesMax || (name === '..' && real.length === 0)) return undefined;
    if (name === '..') real.pop();
    if (['', '.', '..'].includes(name)) continue;
    const place = localPath(root, [...real, name].join('/'));
    const found = await lstat(place).catch(() => undefined);
    if (!found) return undefined;
    if (found.isSymbolicLink()) {
      const target = textOfName(await readlink(place, { encoding: 'buffer' }));
      const isAbsolute = target.startsWith('/');
      if (isAbsolute && !`${target}/`.startsWith(`${sandboxDirectory}/`)) return undefined;
      if (isAbsolute) real.length = 0;
      remaining.push(
        ...target
          .slice(isAbsolute ? sandboxDirectory.length : 0)
          .split('/')
          .reverse(),
      );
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
async function* listEntries(directory: string | Buffer): AsyncGenerator<Entry> {
  // `opendir` accepts a Buffer at run time, although its type does not.
  const entries = await opendir(directory as string).catch(() => undefined);
  if (!entries) yield { name: '', isDirectory: false, isLink: false };
  let hasInvalidNames = false;
  for await (const entry of entries ?? []) {
    // U+FFFD replaces invalid UTF-8. Such names are read again below as bytes.
    if (entry.name.includes('\ufffd')) hasInvalidNames = true;
    else {
      const name = entry.name.replaceAll('\\', '\\x5C');
      yield { name, isDirectory: entry.isDirectory(), isLink: entry.isSymbolicLink() };
    }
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

async function inspect(
  root: string,
  { path, realPath: source }: Candidate,
  uid: number,
): Promise<ProducedFile | undefined> {
  const found = await lstat(localPath(root, source)).catch(() => undefined);
  const problem = problemOf(path, found, uid);
  if (problem !== undefined) return { path, source, sizeBytes: 0, mode: 0, problem };
  if (!found?.isFile()) return undefined;
  return { path, source, sizeBytes: found.size, mode: found.mode & 0o777 };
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
  // A daemon that is not root is subject to the owner's permission bits.
  if (process.geteuid?.() !== 0 && (found.mode & 0o400) === 0) return 'the file cannot be read';
  return matches(FileRef.properties.path, path) ? undefined : 'the path is too long';
}

/** Maximum directory entries to compare for a suggestion, and to list in the message. */
const namesMax = 1000;
const namesReportedMax = 5;
/** Maximum number of unmatched globs to report. */
const globsReportedMax = 10;

/** Returns a message for each of the first unmatched globs, with similar files that do exist. */
export async function missingOutputs(
  root: string,
  globs: readonly string[],
  paths: readonly string[],
): Promise<readonly string[]> {
  const unmatched = await withoutMatch(globs, paths);
  const messages: string[] = [];
  for (const glob of unmatched) {
    const hint = await describeMismatch(await realpath(root), glob);
    if (hint !== undefined) messages.push(`no output file matches ${glob}${hint}`);
  }
  return messages;
}

async function withoutMatch(globs: readonly string[], paths: readonly string[]): Promise<string[]> {
  const found: string[] = [];
  let steps = 0;
  let pauseAt = stepsPerTurn;
  for (const glob of globs) {
    let isMatched = false;
    for (const path of paths) {
      steps += glob.length * path.length;
      if (steps > taskLimits.outputSearchStepsMax) return found;
      if (steps > pauseAt) {
        await nextTurn();
        pauseAt = steps + stepsPerTurn;
      }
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
 * A message suffix that explains a missing match. Undefined for an empty directory, which is no
 * error.
 */
async function describeMismatch(root: string, glob: string): Promise<string | undefined> {
  let directory = '';
  let shown = '';
  for (const name of glob.split('/')) {
    const names = await namesIn(join(root, directory));
    if (!names.includes(name)) {
      const similar = mostSimilar(name, names);
      const near = similar === undefined ? names.slice(0, namesReportedMax) : [similar];
      if (near.length === 0) return '';
      return `; found ${near.map((one) => shown + one).join(', ')}`;
    }
    const next = await followLink(root, join(directory, name));
    // Do not reveal anything outside the working directory.
    if (!next) return ': the symlink is dangling or points outside the working directory';
    directory = next.realPath;
    shown += `${name}/`;
  }
  return (await lstat(join(root, directory))).isDirectory()
    ? undefined
    : ': it is not a regular file';
}

/** Bun's HTTP client sends larger chunks one at a time, which is five times slower. */
const chunkBytes = 64 << 10;

/** Writes the files to a tar archive, and resolves with its size in bytes. */
export async function packFiles(
  root: string,
  files: readonly ProducedFile[],
  target: string,
): Promise<number> {
  const { sizeBytes, content } = archiveOf(root, files);
  if (sizeBytes > taskLimits.blobBytesMax) throw tooLarge(sizeBytes);
  const archive = await open(target, 'w', 0o600);
  try {
    await writeWithHoles(archive, content);
  } finally {
    await archive.close();
  }
  return sizeBytes;
}

/**
 * Streams the files as a tar archive. Their sizes are stable, because the task's processes have
 * exited.
 */
export function archiveOf(root: string, files: readonly ProducedFile[]) {
  const sizes = files.map(({ path, sizeBytes, mode }) => {
    return tarHeader({ name: bytesOfPath(path), sizeBytes, mode }).length + paddedBytes(sizeBytes);
  });
  const sizeBytes = sizes.reduce((sum, size) => sum + size, tarEnd.length);
  return { sizeBytes, content: contentOf(root, files) };
}

function tooLarge(packedBytes: number): MusterError {
  return new MusterError('PAYLOAD_TOO_LARGE', 'the combined output files are too large', {
    details: `the archive would have ${packedBytes} bytes; the limit is ${taskLimits.blobBytesMax}`,
  });
}

/** Yields a file's content in chunks. */
export async function* fileChunks(
  root: string,
  { path, source }: ProducedFile,
): AsyncGenerator<Uint8Array> {
  await using file = await openUntrusted(localPath(root, source));
  if (!file)
    throw new MusterError('INTERNAL', 'an output file no longer exists', { details: path });
  for (;;) {
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(chunkBytes));
    if (bytesRead === 0) return;
    yield buffer.subarray(0, bytesRead);
  }
}

async function* contentOf(
  root: string,
  files: readonly ProducedFile[],
): AsyncGenerator<Uint8Array> {
  for (const file of files) {
    const { path, sizeBytes, mode } = file;
    yield tarHeader({ name: bytesOfPath(path), sizeBytes, mode });
    if (sizeBytes === 0) continue;
    yield* fileChunks(root, file);
    yield new Uint8Array(paddedBytes(sizeBytes) - sizeBytes);
  }
  yield tarEnd;
}
