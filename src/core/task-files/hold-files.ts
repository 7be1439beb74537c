/**
 * Opens the files of a snapshot. This runs in the snapshot's process before it drops root, because the files
 * of a running task belong to that task. It reads no content and follows no symbolic link.
 */
import { closeSync, constants, fstatSync, type Stats } from 'node:fs';
import { isLog, isTemporaryName } from '../../domain/tasks/checkpoint.ts';
import { type Link } from '../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { bytesOfPath, textOfName } from '../../lib/byte-names.ts';
import { MusterError } from '../../lib/errors.ts';
import {
  followPatterns,
  isFullyMatched,
  literalNames,
  type PatternState,
  startPatterns,
} from '../../lib/glob.ts';
import type { Directory } from '../../lib/linux/directory.ts';
import { prepareWriterTest } from '../../lib/linux/open-for-writing.ts';
import type { SnapshotQuery } from './ports/attempt-directories.ts';
import type { Snapshot, SnapshotFile } from './ports/work-files.ts';

export interface HoldQuery extends SnapshotQuery {
  /** Whether the directory is an overlay, into which no host file can be linked. */
  readonly isOverlay: boolean;
}

export interface HeldFiles extends Omit<Snapshot, 'id'> {
  readonly files: readonly (SnapshotFile & { readonly fd: number })[];
}

interface Entry {
  readonly path: string;
  readonly stats: Stats;
}

/** The cost of visiting a directory entry, as in the search for outputs. */
const stepsPerEntry = 100;

/** Omits the change time, which a rename, a deletion or a new owner also updates. */
export function versionOf({ ino, size, birthtimeMs, mtimeMs }: Stats): string {
  return `${ino} ${size} ${birthtimeMs} ${mtimeMs}`;
}

/** Throws PAYLOAD_TOO_LARGE, or PERMISSION_DENIED for a file that the task could not read itself. */
export function holdFiles(work: Directory, query: HoldQuery): HeldFiles {
  const entries = findEntries(work, query);
  const owner = work.stat()?.uid;
  const files: HeldFiles['files'][number][] = [];
  const links: Link[] = [];
  const versions = new Map<string, string>();
  const hasWriter = query.isCheckpoint ? prepareWriterTest() : () => false;
  for (const entry of entries.filter(isFileOrLink)) {
    const { path } = entry;
    if (entry.stats.isSymbolicLink()) {
      const target = unlessReplaced(work, entry, () => work.readLink(bytesOfPath(path)));
      if (target !== undefined) links.push({ path, target: textOfName(target) });
      versions.set(path, target === undefined ? '' : versionOf(entry.stats));
      continue;
    }
    const open = () => work.openDescriptor(bytesOfPath(path), 'file', constants.O_RDONLY);
    const fd = unlessReplaced(work, entry, open);
    if (fd === undefined) continue;
    const stats = fstatSync(fd);
    // Some kernels let a task create a hard link to a file that it cannot read. Root owns `work` only for
    // a container, which has several users and cannot link to host files.
    const isForeign = owner !== 0 && stats.uid !== owner && !query.isOverlay;
    if (isForeign || (stats.mode & 0o400) === 0) {
      closeSync(fd);
      throw unreadable(path);
    }
    const { size: sizeBytes, birthtimeMs: createdAt, mtimeMs: modifiedAt } = stats;
    const version = versionOf(stats);
    files.push({
      path,
      fd,
      sizeBytes,
      mode: stats.mode & 0o777,
      version,
      createdAt,
      modifiedAt,
      isOpen: hasWriter(fd),
    });
    versions.set(path, version);
  }
  const directories = entries
    .filter(({ stats }) => stats.isDirectory())
    .map(({ path, stats }) => ({ path, modifiedAt: stats.mtimeMs }));
  const special = entries.filter((entry) => !isFileOrLink(entry) && !entry.stats.isDirectory());
  const held = { files, links, directories, special: special.map(({ path }) => path) };
  if (!query.isCheckpoint) return held;
  // Search again. The snapshot is consistent only if the finished files are exactly the same.
  const growing = new Set(files.flatMap(({ path, isOpen }) => (isOpen || isLog(path) ? path : [])));
  const again = findEntries(work, query).filter(isFileOrLink);
  const isSame = ({ path, stats }: Entry) =>
    growing.has(path) || versions.get(path) === versionOf(stats);
  if (again.length === versions.size && again.every(isSame)) return held;
  return { ...held, activity: 'the directory changed while it was being read' };
}

const isFileOrLink = ({ stats }: Entry) => stats.isFile() || stats.isSymbolicLink();

/** Returns the matching entries, sorted by path. */
function findEntries(work: Directory, { pattern, isCheckpoint }: SnapshotQuery): readonly Entry[] {
  const found: Entry[] = [];
  const counts = { files: 0, directories: 0 };
  const effort = { steps: 0 };
  const todo: (Entry & { readonly states: readonly PatternState[] })[] = [];
  const top = work.stat();
  if (top) todo.push({ path: '', stats: top, states: startPatterns([pattern]) });
  for (let visit = todo.pop(); visit !== undefined; visit = todo.pop()) {
    const isAll = visit.states.some(isFullyMatched);
    for (const name of (isAll ? undefined : literalNames(visit.states)) ?? namesIn(work, visit)) {
      effort.steps += stepsPerEntry;
      const states = isAll ? visit.states : followPatterns(visit.states, name, effort);
      if (effort.steps > taskLimits.outputSearchStepsMax) throw tooManyFiles();
      if (states.length === 0 || (isCheckpoint && isTemporaryName(name))) continue;
      const path = visit.path === '' ? name : `${visit.path}/${name}`;
      if (path.length > taskLimits.pathLengthMax)
        throw new MusterError(
          'PAYLOAD_TOO_LARGE',
          `a path is longer than ${taskLimits.pathLengthMax} characters`,
        );
      const stats = work.stat(bytesOfPath(path));
      if (stats?.isDirectory()) todo.push({ path, stats, states });
      if (!stats || !states.some(isFullyMatched)) continue;
      found.push({ path, stats });
      if (++counts[stats.isDirectory() ? 'directories' : 'files'] > taskLimits.snapshotFilesMax)
        throw tooManyFiles();
    }
  }
  return found.sort((a, b) => (a.path < b.path ? -1 : 1));
}

function namesIn(work: Directory, entry: Entry): readonly string[] {
  if (entry.stats.size > taskLimits.outputDirectoryBytesMax) throw tooManyFiles();
  const names = unlessReplaced(work, entry, () => work.listBytes(bytesOfPath(entry.path)));
  return (names ?? []).map((name) => textOfName(name));
}

/** Returns undefined if `use` fails because the task has deleted or replaced the entry. */
function unlessReplaced<Result>(
  work: Directory,
  { path, stats }: Entry,
  use: () => Result,
): Result | undefined {
  try {
    return use();
  } catch (error) {
    const now = work.stat(bytesOfPath(path));
    if (now === undefined || versionOf(now) !== versionOf(stats)) return undefined;
    throw unreadable(path, error);
  }
}

function unreadable(path: string, cause?: unknown): MusterError {
  return new MusterError(
    'PERMISSION_DENIED',
    `${path} cannot be read, or belongs to another user`,
    { cause },
  );
}

function tooManyFiles(): MusterError {
  return new MusterError(
    'PAYLOAD_TOO_LARGE',
    `there are more than ${taskLimits.snapshotFilesMax} files`,
    {
      suggestion: 'select fewer files, or pack them into an archive',
    },
  );
}
