/** When a task's working directory needs the account's file process. */

import type { Assignment } from '../../../domain/tasks/assignment.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { withoutPackageInputs } from '../../../domain/tasks/packages.ts';
import type { TaskSpec, TreeEntry } from '../../../domain/tasks/spec.ts';
import { isPlainPath } from '../../../execution/model/small-files.ts';

/** Whether the node puts files into the working directory before the launch, other than volume seeds. */
export function startsWithFiles(spec: TaskSpec): boolean {
  const own = withoutPackageInputs(spec);
  const { inputs = [], files = [], sync, setup, checkpoint, memory_inputs: regions } = own;
  const trees = sync ?? own.input_directories ?? own.task_inputs;
  return (
    inputs.length + files.length > 0 || (trees ?? setup ?? checkpoint ?? regions) !== undefined
  );
}

/** Whether the node reads files from the working directory after the exit. */
export function endsWithFiles({ outputs = [], memory_outputs = [] }: TaskSpec): boolean {
  return outputs.length > 0 || memory_outputs.length > 0;
}

/** Whether the files that an attempt starts with, and that it is expected to write, are few and plain. */
export function filesTravelWithBundle({ bundle, spec, ownInputs = 0 }: Assignment): boolean {
  const { inputs = [], outputs = [], sync: _sync, ...others } = withoutPackageInputs(spec);
  if (
    bundle === undefined ||
    !mayHaveSmallTree(spec) ||
    spec.image !== undefined ||
    startsWithFiles(others) ||
    endsWithFiles(others)
  )
    return false;
  const totalBytes = inputs.reduce((sum, file) => sum + file.size_bytes, 0);
  const own = ownInputs > 0 ? (spec.inputs ?? []).slice(-ownInputs) : [];
  // Only its time shows whether such a file has changed, and a large one of all items is better mounted.
  const mayBePassed = (file: TreeEntry) =>
    (file.directory === true || file.modified_at_ms !== undefined) &&
    (file.size_bytes < taskLimits.mountedInputBytesMin || own.includes(file));
  const mayPassAll = () => totalBytes <= taskLimits.itemInputBytesMax && inputs.every(mayBePassed);
  return (
    inputs.length + outputs.length <= taskLimits.smallFilesMax &&
    (totalBytes <= taskLimits.smallFilesBytesMax || mayPassAll()) &&
    inputs.every((file) => file.link === undefined && isPlainPath(file.path)) &&
    outputs.every(isPlainPath)
  );
}

/** Whether the synced directory, if there is one, seems small. The inputs hook examines its files. */
function mayHaveSmallTree(spec: TaskSpec): boolean {
  if (spec.sync === undefined) return true;
  const { archives, times, files = Infinity } = spec.sync;
  const archivedBytes = archives.reduce((sum, archive) => sum + archive.size_bytes, 0);
  return (
    times !== undefined &&
    files < taskLimits.smallFilesMax &&
    archivedBytes <= 2 * taskLimits.smallFilesBytesMax
  );
}

/** Whether an attempt may get by without a directory. */
export function mayLackDirectory(assignment: Assignment): boolean {
  const { series, spec } = assignment;
  if (series === undefined || spec.image !== undefined) return false;
  return filesTravelWithBundle(assignment) || !(startsWithFiles(spec) || endsWithFiles(spec));
}
