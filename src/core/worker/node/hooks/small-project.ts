/** Lets a synced directory of a few small files travel with the items of a bundle, like their own inputs. */
import type { Assignment } from '../../../../domain/tasks/assignment.ts';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import type { TreeEntry } from '../../../../domain/tasks/spec.ts';
import type { SmallFile } from '../../../../execution/model/small-files.ts';
import type { WorkFiles } from '../../../task-files/ports/work-files.ts';

const cachedTreesMax = 16;
/** An item needs room for its results, or it ends like a task that has a directory. */
const resultsMin = 2;

/**
 * Returns a function that resolves with the entries of a tree that an item's inputs lack, or with undefined
 * if the tree must be mounted or copied.
 */
export function smallProjectReader(workFiles: Pick<WorkFiles, 'readSmallTree'>) {
  const trees = new Map<string, readonly SmallFile[]>();
  return async (assignment: Assignment, tree: string, inputs: readonly TreeEntry[]) => {
    const key = `${tree} ${assignment.account}`;
    const all = trees.get(key) ?? (await workFiles.readSmallTree(assignment, tree));
    if (!trees.has(key) && trees.size >= cachedTreesMax) trees.clear();
    trees.set(key, all);
    const isDirectory = ({ base64 }: SmallFile) => base64 === undefined;
    const isWithin = (path: string, top: string) => `${path}/`.startsWith(`${top}/`);
    const isHidden = (file: SmallFile) =>
      inputs.some(
        (input) =>
          (!input.directory && isWithin(file.path, input.path)) ||
          (!isDirectory(file) && isWithin(input.path, file.path)),
      );
    const files = all.filter(({ path }) => !inputs.some((input) => input.path === path));
    const fits = files.length + inputs.length + resultsMin <= taskLimits.smallFilesMax;
    return all.length > 0 && fits && !all.some(isHidden) ? files : undefined;
  };
}
