/** Finds the files that a task wrote. This code is privileged, and reads only metadata. */
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { DirectoryHandle } from './attempt-storage.ts';
import { hasSyncTime } from './model/trees.ts';
import type { WrittenFiles } from './ports/attempt-directories.ts';

const listedMax = 1000;
const entriesPerTick = 500;

/**
 * Under an overlay, `work` is the upper layer, so the cost does not depend on the cached trees.
 * @param createdAt When the directory was created, on the file system's clock.
 * @param launchedAt When its inputs were complete. A file's time can lag this clock by a few milliseconds.
 */
export async function findWrittenFiles(
  root: DirectoryHandle,
  work: string,
  createdAt: number,
  launchedAt: number,
): Promise<WrittenFiles> {
  const found = { files: Array.of<WrittenFiles['files'][number]>(), count: 0, diskBytes: 0 };
  const directories = [''];
  let entries = 0;
  for (const directory of directories) {
    // One handle saves resolving the path for each entry.
    using parent = findDirectory(root, work + directory);
    for (const name of (await parent?.list().catch(() => [])) ?? []) {
      if (++entries % entriesPerTick === 0) await new Promise(setImmediate);
      // The rest may contain results, and may have any size.
      if (entries > taskLimits.syncEntriesMax + taskLimits.outputFilesMax)
        return { ...found, count: entries, diskBytes: 2 ** 50 };
      const path = `${directory}/${name}`;
      const stats = parent?.stat(name);
      found.diskBytes += 512 * (stats?.blocks ?? 0);
      if (stats?.isDirectory() && stats.size <= taskLimits.outputDirectoryBytesMax)
        directories.push(path);
      else if (stats?.isFile() || stats?.isDirectory() !== false) {
        // An entry that cannot be examined counts as written. A program such as tar backdates its files.
        const { mtimeMs = Infinity, birthtimeMs = 0 } = stats ?? {};
        const mayBeInput = Math.max(mtimeMs, birthtimeMs) <= launchedAt;
        if (mayBeInput && (mtimeMs < createdAt || hasSyncTime(mtimeMs))) continue;
        if (++found.count <= listedMax) found.files.push({ path: path.slice(1), mayBeInput });
      }
    }
  }
  return { ...found, isEmpty: entries === 0 };
}

function findDirectory(root: DirectoryHandle, path: string): DirectoryHandle | undefined {
  try {
    return root.openDirectory(path);
  } catch {
    return undefined;
  }
}
