import type { Stats } from 'node:fs';
import { lstat, open, opendir, readdir, readlink, realpath } from 'node:fs/promises';
import { join } from 'node:path';
import { bytesOfPath, localPath, textOfName } from '../../lib/byte-names.ts';
import { mostSimilar } from '../../lib/compare-names.ts';
import { MusterError } from '../../lib/errors.ts';
import {
  followPatterns,
  isReached,
  matchesPatterns,
  type PatternPlace,
  plainNames,
  startPatterns,
} from '../../lib/glob.ts';
import { limits } from '../../lib/limits.ts';
import { nextTurn } from '../../lib/system/clock.ts';
import { paddedBytes, tarEnd, tarHeader } from '../../lib/tar.ts';
import { matches } from '../../lib/validate.ts';
import { FileRef } from '../model/spec.ts';
import type { ProducedFile } from '../ports/attempt-directories.ts';
import { writeWithHoles } from './blob-store.ts';
import { openUntrusted } from './open-untrusted.ts';

/** What it costs to look at a file, in comparisons of letters. */
const stepsPerEntry = 100;
/** Comparisons in one go: a few milliseconds, in which nothing else happens in this process. */
const stepsPerTurn = 100_000;

/**
 * Regular files below `root` that match, or stand in a folder that does; also those that cannot be stored,
 * with the reason. The daemon may read more than the task could, so a link is followed only to what is
 * inside for real, and a file must not be another's under a second name. Nothing changes underneath: the
 * process tree is gone.
 */
export async function collectFiles(
  root: string,
  globs: readonly string[],
  directoryBytesMax: number = limits.outputDirectoryBytesMax,
): Promise<readonly ProducedFile[]> {
  const files: ProducedFile[] = [];
  const realRoot = await realpath(root);
  const { uid } = await lstat(realRoot);
  for await (const candidate of candidates(realRoot, globs, directoryBytesMax)) {
    const file = await inspect(realRoot, candidate, uid);
    if (!file) continue;
    files.push(file);
    if (files.length > limits.outputFilesMax) {
      throw new MusterError('PAYLOAD_TOO_LARGE', 'the task produced too many output files', {
        details: `more than ${limits.outputFilesMax} files match ${globs.join(' ')}`,
        suggestion: 'pack them into one archive, or name fewer',
      });
    }
  }
  return files.sort((a, b) => (a.path < b.path ? -1 : 1));
}

/** A folder to look through. */
interface AccessRecord {
  /** Relative to the root; empty: the root itself. */
  readonly directory: string;
  readonly places: readonly PatternPlace[];
  /**
   * Where it really is below the root, behind the folders that it was come through: links may go round in
   * circles.
   */
  readonly way: readonly string[];
}

/** Both relative to the root. */
interface Candidate {
  readonly path: string;
  /** The same without links. */
  readonly realPath: string;
}

/** Paths, relative to `root`, of what matches and is no folder, and of what is below a folder that does. */
async function* candidates(
  root: string,
  globs: readonly string[],
  directoryBytesMax: number,
): AsyncGenerator<Candidate> {
  const todo: AccessRecord[] = [{ directory: '', places: startPatterns(globs), way: [''] }];
  const effort = { steps: 0 };
  let pauseAt = stepsPerTurn;
  for (let visit = todo.pop(); visit !== undefined; visit = todo.pop()) {
    const isAll = visit.places.some(isReached);
    const realDirectory = visit.way.at(-1) ?? '';
    const directory = localPath(root, realDirectory);
    const names = plainNames(visit.places);
    // A folder is listed as a whole, in one go.
    const found = names ? undefined : await lstat(directory).catch(() => undefined);
    if (found && found.size > directoryBytesMax) throw tooMuch(globs);
    for await (const entry of names ? named(directory, names) : listed(directory)) {
      const { name } = entry;
      effort.steps += stepsPerEntry;
      const places = isAll ? visit.places : followPatterns(visit.places, name, effort);
      if (effort.steps > limits.outputSearchStepsMax) throw tooMuch(globs);
      if (effort.steps > pauseAt) {
        await nextTurn();
        pauseAt = effort.steps + stepsPerTurn;
      }
      if (places.length === 0) continue;
      const path = join(visit.directory, name);
      const inside = join(realDirectory, name);
      const target = entry.isLink
        ? await followLink(root, inside)
        : { realPath: inside, isDirectory: entry.isDirectory };
      if (target === undefined) continue;
      if (entry.isLink && visit.way.includes(target.realPath)) continue;
      const { realPath, isDirectory } = target;
      if (isDirectory) todo.push({ directory: path, places, way: [...visit.way, realPath] });
      else if (places.some(isReached)) yield { path, realPath };
    }
  }
}

/** Where a sandbox has shown the work folder. Links that a task makes often have its whole path. */
const sandboxDirectory = '/work';
/** Names looked at for one link, those of the links on its way too. */
const linkNamesMax = 200;

/** What is behind a link: its place below the root, without links. */
interface LinkTarget {
  readonly realPath: string;
  readonly isDirectory: boolean;
}

/**
 * Follows a path below `root` as the task would have. Undefined: it leads to nothing, or out.
 * @param root a real path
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
  const left = path.split('/').reverse();
  const real: string[] = [];
  let isDirectory = true;
  for (let seen = 0; left.length > 0; seen++) {
    const name = left.pop() ?? '';
    if (seen > linkNamesMax || (name === '..' && real.length === 0)) return undefined;
    if (name === '..') real.pop();
    if (['', '.', '..'].includes(name)) continue;
    const place = localPath(root, [...real, name].join('/'));
    const found = await lstat(place).catch(() => undefined);
    if (!found) return undefined;
    if (found.isSymbolicLink()) {
      const target = textOfName(await readlink(place, { encoding: 'buffer' }));
      const isWhole = target.startsWith('/');
      if (isWhole && !`${target}/`.startsWith(`${sandboxDirectory}/`)) return undefined;
      if (isWhole) real.length = 0;
      left.push(
        ...target
          .slice(isWhole ? sandboxDirectory.length : 0)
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

function below(directory: string | Buffer, name: string): string | Buffer {
  if (typeof directory === 'string') return localPath(directory, name);
  return Buffer.concat([directory, Buffer.from('/'), bytesOfPath(name)]);
}

/** Those of these names that are there. */
async function* named(directory: string | Buffer, names: Iterable<string>): AsyncGenerator<Entry> {
  for (const name of names) {
    const found = await lstat(below(directory, name)).catch(() => undefined);
    if (found) yield { name, isDirectory: found.isDirectory(), isLink: found.isSymbolicLink() };
  }
}

/** Everything in the folder; the folder itself when it cannot be read. */
async function* listed(directory: string | Buffer): AsyncGenerator<Entry> {
  // Its type knows no bytes, but it takes them like all others.
  const entries = await opendir(directory as string).catch(() => undefined);
  if (!entries) yield { name: '', isDirectory: false, isLink: false };
  let hasOthers = false;
  for await (const entry of entries ?? []) {
    // Stands for what was no UTF-8.
    if (entry.name.includes('\ufffd')) hasOthers = true;
    else {
      const name = entry.name.replaceAll('\\', '\\x5C');
      yield { name, isDirectory: entry.isDirectory(), isLink: entry.isSymbolicLink() };
    }
  }
  if (!hasOthers) return;
  const names = await readdir(directory, { encoding: 'buffer' });
  yield* named(directory, names.filter((name) => String(name).includes('\ufffd')).map(textOfName));
}

interface Entry {
  readonly name: string;
  readonly isDirectory: boolean;
  readonly isLink: boolean;
}

function tooMuch(globs: readonly string[]): MusterError {
  return new MusterError('PAYLOAD_TOO_LARGE', 'the search for output files took too long', {
    details: `there are too many files for ${globs.join(' ').slice(0, 1000)}`,
    suggestion: 'name files or folders without * or ?, or pack them into one archive',
  });
}

async function inspect(
  root: string,
  { path, realPath }: Candidate,
  uid: number,
): Promise<ProducedFile | undefined> {
  const absolutePath = localPath(root, realPath);
  const found = await lstat(absolutePath).catch(() => undefined);
  const problem = problemOf(path, found, uid);
  if (problem !== undefined) return { path, absolutePath, sizeBytes: 0, mode: 0, problem };
  if (!found?.isFile()) return undefined;
  return { path, absolutePath, sizeBytes: found.size, mode: found.mode & 0o777 };
}

/**
 * @param found undefined: there is nothing of that name, though it was listed
 * @param uid of all that the task made
 */
function problemOf(path: string, found: Stats | undefined, uid: number): string | undefined {
  if (found === undefined || found.isDirectory()) return 'it cannot be read';
  if (!found.isFile()) return undefined;
  // Where the kernel allows it, a second name can be given to a file that only its owner may read.
  if (found.uid !== uid) return 'it belongs to another user';
  // Without the rights of root, its own user is who closes it to this daemon.
  if (process.geteuid?.() !== 0 && (found.mode & 0o400) === 0) return 'it cannot be read';
  return matches(FileRef.properties.path, path) ? undefined : 'its path is too long';
}

/** Names of a folder that are compared, and that are told. */
const namesMax = 1000;
const namesTold = 5;
/** Globs that are told to match nothing. */
const globsTold = 10;

/** For the first globs that none of the paths matches, what there is instead of them. */
export async function missingOutputs(
  root: string,
  globs: readonly string[],
  paths: readonly string[],
): Promise<readonly string[]> {
  const unmatched = await withoutMatch(globs, paths);
  const told: string[] = [];
  for (const glob of unmatched) {
    const instead = await whatIsThere(await realpath(root), glob);
    if (instead !== undefined) told.push(`no output file matches ${glob}${instead}`);
  }
  return told;
}

async function withoutMatch(globs: readonly string[], paths: readonly string[]): Promise<string[]> {
  const found: string[] = [];
  let steps = 0;
  let pauseAt = stepsPerTurn;
  for (const glob of globs) {
    let isMatched = false;
    for (const path of paths) {
      steps += glob.length * path.length;
      if (steps > limits.outputSearchStepsMax) return found;
      if (steps > pauseAt) {
        await nextTurn();
        pauseAt = steps + stepsPerTurn;
      }
      isMatched = matchesPatterns([glob], path);
      if (isMatched) break;
    }
    if (!isMatched) found.push(glob);
    if (found.length === globsTold) break;
  }
  return found;
}

/** Some of them, where there are very many. */
async function namesIn(directory: string): Promise<readonly string[]> {
  const names: string[] = [];
  for await (const { name } of (await opendir(directory).catch(() => undefined)) ?? []) {
    names.push(name);
    if (names.length === namesMax) break;
  }
  return names.toSorted();
}

/** Undefined: a folder of that name, which is empty, and may well be. */
async function whatIsThere(root: string, glob: string): Promise<string | undefined> {
  let directory = '';
  let shown = '';
  for (const name of glob.split('/')) {
    const names = await namesIn(join(root, directory));
    if (!names.includes(name)) {
      const similar = mostSimilar(name, names);
      const near = similar === undefined ? names.slice(0, namesTold) : [similar];
      if (near.length === 0) return '';
      return `, but there is ${near.map((one) => shown + one).join(', ')}`;
    }
    const next = await followLink(root, join(directory, name));
    // What is outside is nobody's business.
    if (!next) return ': it is a link to nothing, or out of the work folder';
    directory = next.realPath;
    shown += `${name}/`;
  }
  return (await lstat(join(root, directory))).isDirectory() ? undefined : ': it is no regular file';
}

/** Bun's client of HTTP takes larger pieces one at a time, and is five times as slow with them. */
const pieceBytes = 64 << 10;

/** Writes one archive of these files. Resolves with its size. */
export async function packFiles(files: readonly ProducedFile[], target: string): Promise<number> {
  const { sizeBytes, content } = archiveOf(files);
  if (sizeBytes > limits.blobBytesMax) throw tooLarge(sizeBytes);
  const archive = await open(target, 'w', 0o600);
  try {
    await writeWithHoles(archive, content);
  } finally {
    await archive.close();
  }
  return sizeBytes;
}

/** One archive of these files. Nothing changes underneath: their process tree is gone. */
export function archiveOf(files: readonly ProducedFile[]) {
  const sizes = files.map(({ path, sizeBytes, mode }) => {
    return tarHeader({ name: bytesOfPath(path), sizeBytes, mode }).length + paddedBytes(sizeBytes);
  });
  const sizeBytes = sizes.reduce((sum, size) => sum + size, tarEnd.length);
  return { sizeBytes, content: contentOf(files) };
}

function tooLarge(packedBytes: number): MusterError {
  return new MusterError('PAYLOAD_TOO_LARGE', 'the output files are too large together', {
    details: `as one archive they have ${packedBytes} bytes; at most ${limits.blobBytesMax} are taken`,
  });
}

/** The bytes of one of them. */
export async function* piecesOf({ path, absolutePath }: ProducedFile): AsyncGenerator<Uint8Array> {
  await using file = await openUntrusted(absolutePath);
  if (!file) throw new MusterError('INTERNAL', 'an output file is gone', { details: path });
  for (;;) {
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(pieceBytes));
    if (bytesRead === 0) return;
    yield buffer.subarray(0, bytesRead);
  }
}

async function* contentOf(files: readonly ProducedFile[]): AsyncGenerator<Uint8Array> {
  for (const file of files) {
    const { path, sizeBytes, mode } = file;
    yield tarHeader({ name: bytesOfPath(path), sizeBytes, mode });
    if (sizeBytes === 0) continue;
    yield* piecesOf(file);
    yield new Uint8Array(paddedBytes(sizeBytes) - sizeBytes);
  }
  yield tarEnd;
}
