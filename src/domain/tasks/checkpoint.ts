/** The content of a checkpoint, and the rules that decide whether a directory may be saved as one. */
import { type Static, Type } from '../../lib/schema.ts';
import { isInnerLink, Link, TreeMetadata } from './file-tree.ts';
import { taskLimits } from './limits.ts';
import { FileRef } from './spec.ts';

export const defaultIntervalMs = 300_000;

/** The files and symbolic links of a checkpoint, sorted. Paths are relative to its directory. */
export const CheckpointContent = Type.Object({
  ...TreeMetadata.properties,
  files: Type.Array(FileRef, { maxItems: taskLimits.snapshotFilesMax }),
  links: Type.Array(Link, { maxItems: taskLimits.snapshotFilesMax }),
});
export type CheckpointContent = Static<typeof CheckpointContent>;

/** Whether a file or directory with this name is left out of checkpoints. */
export function isTemporaryName(name: string): boolean {
  return name.endsWith('.tmp');
}

const logName =
  /\.(log|out|err|wandb)$|tfevents[^/]*$|(^|[/_.-])(logs?|events|stdout|stderr)(([_-][\w-]*)?\.txt)?$/i;
const tableName = /\.(csv|tsv|jsonl|ndjson)$/i;

/**
 * Whether a program appends to this file, so that any prefix of it is valid.
 * @param hasShrunk A table that has shrunk is being rewritten instead.
 */
export function isLog(path: string, hasShrunk = false): boolean {
  return logName.test(path) || (tableName.test(path) && !hasShrunk);
}

/** Returns all directories, each after its parent. */
export function directoriesOf({
  files,
  links,
  directories = [],
}: CheckpointContent): readonly string[] {
  const inside = directories.map(({ path }) => ({ path: `${path}/` }));
  const all = [...files, ...links, ...inside].flatMap(({ path }) => {
    const names = path.split('/');
    return names.slice(1).map((_, at) => names.slice(0, at + 1).join('/'));
  });
  return [...new Set(all)];
}

/** Returns why this content could not be restored, or undefined if it can. */
export function contentProblem(content: CheckpointContent): string | undefined {
  const { files, links } = content;
  const outer = links.find((link) => !isInnerLink(link));
  if (outer)
    return `the symbolic link ${outer.path} points outside the checkpoint directory; remove it`;
  if (new TextEncoder().encode(JSON.stringify(content)).length > taskLimits.outputListBytesMax)
    return `the list of ${files.length} files is too large; pack them into an archive`;
  const paths = [...directoriesOf(content), ...[...files, ...links].map(({ path }) => path)];
  const isPlain = (path: string) => path.split('/').every((name) => name !== '' && name !== '.');
  if (new Set(paths).size === paths.length && paths.every(isPlain)) return undefined;
  return 'a path is malformed or occurs twice';
}

/** A file in the directory. Times are wall-clock ms on the node. */
export interface FileState {
  readonly path: string;
  readonly sizeBytes: number;
  readonly createdAt: number;
  readonly modifiedAt: number;
}

/** A file that was modified this shortly before its writer ended may be incomplete. */
const recentMs = 2000;

/**
 * Returns a file that the end of the process may have left incomplete, and that must not replace the stored
 * checkpoint. A file that has been renamed over an earlier one is never suspected.
 * @param since When the stored checkpoint was read or restored. A file that is older was written in place.
 */
export function findTornFile(
  files: readonly FileState[],
  stored: CheckpointContent,
  since: number,
  exit: { readonly exitCode: number | null; readonly signal?: string; readonly endedAt: number },
): FileState | undefined {
  if (exit.exitCode === 0 || stored.files.length === 0) return undefined;
  const sizes = new Map(stored.files.map(({ path, size_bytes: bytes }) => [path, bytes]));
  // SIGTERM and SIGINT do not count as a kill, because a signal handler usually finishes writing the
  // checkpoint.
  const wasKilled = exit.signal !== undefined && !['SIGTERM', 'SIGINT'].includes(exit.signal);
  return files.find(({ path, sizeBytes, createdAt, modifiedAt }) => {
    if (modifiedAt < Math.max(since, exit.endedAt - recentMs)) return false;
    const storedBytes = sizes.get(path);
    if (storedBytes === undefined) return wasKilled;
    // `since` has whole milliseconds, so a file of the same millisecond may be in the stored checkpoint.
    return Math.floor(createdAt) <= since && (wasKilled || sizeBytes < storedBytes);
  });
}
