/**
 * Finds the files that a task has created or changed, inside the confined process. The search follows no
 * symbolic link.
 */
import { lstat } from 'node:fs/promises';
import { join } from 'node:path/posix';
import {
  hiddenOmission,
  isByProduct,
  isMachineLocal,
  isNamedByProduct,
  isOpenDirectory,
} from '../../../domain/tasks/changed-files.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { localPath } from '../../../lib/byte-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { ProducedFile } from '../ports/work-files.ts';
import { inspect, keptLink, listEntries, type WorkTree } from './collect-files.ts';

/** The caller removes the listed inputs, and then applies the exact limit. */
const foundMax = taskLimits.changedFilesMax + taskLimits.filesPerTaskMax;
const visitedMax = 2 * taskLimits.syncEntriesMax + foundMax;

interface SnapshotTests {
  /** Whether an entry is as the node has placed it from a tree. */
  isPlaced(this: void, path: string): Promise<boolean>;
  /** Whether the task has received an entry with this name at the top of its directory. */
  isSent(this: void, name: string): boolean;
  /** Whether it is known that nothing below a directory has changed. */
  isUntouched(this: void, path: string): boolean;
}

/** See `WorkFiles.collectChanges`. */
export async function collectChanges(
  tree: WorkTree,
  skipped: ReadonlySet<string>,
  { isPlaced, isSent, isUntouched }: SnapshotTests,
): Promise<readonly ProducedFile[]> {
  const { uid } = await lstat(tree.root);
  const found: ProducedFile[] = [];
  const add = async (path: string, kind: Pick<ProducedFile, 'directory' | 'link' | 'omission'>) => {
    if (found.push(await inspect(tree.root, { path, realPath: path, ...kind }, uid)) > foundMax)
      throw tooManyFiles();
  };
  const directories = [''];
  let visited = 0;
  for (const directory of directories) {
    const local = localPath(tree.root, directory);
    const { size, mode } = await lstat(local);
    if (size > taskLimits.outputDirectoryBytesMax) throw tooManyFiles();
    const before = visited;
    for await (const { name, isDirectory, isLink } of listEntries(local)) {
      if (++visited > visitedMax) throw tooManyFiles();
      const path = join(directory, name);
      if (isMachineLocal(name) || skipped.has(path)) continue;
      if (directory === '' && isByProduct(name) && !isSent(name)) {
        if (isNamedByProduct(name)) await add(path, { omission: hiddenOmission });
        continue;
      }
      if (isDirectory && isUntouched(path)) continue;
      if (isDirectory) directories.push(path);
      else if (name !== '' && (await isPlaced(path))) continue;
      else await add(path, isLink ? await linkAt(tree, path) : {});
    }
    // Its files imply a directory, but not that it is private.
    const isImplied = visited > before && isOpenDirectory(mode);
    if (!isImplied && directory !== '' && !(await isPlaced(directory)))
      await add(directory, { directory: true });
  }
  return found;
}

async function linkAt(tree: WorkTree, path: string) {
  const link = await keptLink(tree, ['*'], path, { steps: 0 });
  return link === undefined ? { omission: 'a link that leads outside the outputs' } : { link };
}

function tooManyFiles(): MusterError {
  return new MusterError(
    'PAYLOAD_TOO_LARGE',
    `there are more than ${taskLimits.changedFilesMax} files`,
  );
}
