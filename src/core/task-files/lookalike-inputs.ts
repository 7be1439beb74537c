/** Selects the listed inputs that a task may have changed without a sign in their metadata. */
import { isRegularFile } from '../../domain/tasks/file-tree.ts';
import type { TaskSpec, TreeEntry } from '../../domain/tasks/spec.ts';
import { keepsState } from '../../domain/tasks/storage-spec.ts';
import type { ProducedFile } from './ports/work-files.ts';

export interface ListedInput {
  readonly path: string;
  readonly sha256: string;
  /** Another input has the same name and size, so a renamed directory may have brought that one here. */
  readonly hasTwin: boolean;
}

/** The inputs at whose paths the working directory has a file with their size and modification time. */
export function lookalikeInputs(spec: TaskSpec, files: readonly ProducedFile[]): ListedInput[] {
  const inputs = spec.inputs?.filter(isRegularFile) ?? [];
  const byPath = new Map(files.filter(isRegularFile).map((file) => [file.path, file]));
  const looksUnchanged = ({ path, size_bytes: sizeBytes, modified_at_ms: time }: TreeEntry) => {
    const file = byPath.get(path);
    if (file?.sizeBytes !== sizeBytes || file.source !== path) return false;
    // Otherwise the input got the time at which it was placed.
    const keepsTime = time !== undefined && !keepsState(spec);
    return !keepsTime || time === file.modifiedAt;
  };
  const groups = Map.groupBy(inputs, (it) => `${it.size_bytes} ${it.path.split('/').at(-1)}`);
  return [...groups.values()].flatMap((group) =>
    group
      .filter(looksUnchanged)
      .map(({ path, sha256 }) => ({ path, sha256, hasTwin: group.length > 1 })),
  );
}
