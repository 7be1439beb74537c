/** Reads a cached tree that is small enough to travel with each item of a bundle, inside the file process. */
import * as fs from 'node:fs';
import { wholeMs } from '../../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { isPlainPath, type SmallFile } from '../../../execution/model/small-files.ts';
import { bytePath, walk } from './trees.ts';

/** Resolves with the entries, parents first, or with none unless all of them are few, small and plain. */
export async function readSmallTree(root: string): Promise<readonly SmallFile[]> {
  const files: SmallFile[] = [];
  let freeBytes: number = taskLimits.smallFilesBytesMax;
  let seenCount = 0;
  await walk(root, ({ path: bytes, stats }) => {
    const path = Buffer.from(bytes, 'latin1').toString();
    if (stats.isFile()) freeBytes -= stats.size;
    // New files in a hidden directory count as results only after a comparison with the tree.
    const isPlain = stats.isFile() || (stats.isDirectory() && !path.startsWith('.'));
    const isSmall = freeBytes >= 0 && seenCount < taskLimits.smallFilesMax;
    const hasOmitted = files.length < seenCount++;
    if (hasOmitted || !isPlain || !isSmall || !isPlainPath(path)) return false;
    const content = stats.isFile() && { base64: fs.readFileSync(bytePath(root, bytes), 'base64') };
    files.push({ path, mode: stats.mode & 0o777, modifiedAt: wholeMs(stats.mtimeMs), ...content });
    return true;
  });
  return files.length === seenCount ? files : [];
}
