/** Selects the entries of a retained working directory that a download contains. */
import type { TreeEntry } from '../../domain/tasks/spec.ts';
import type { ProducedFile } from './ports/work-files.ts';

/** Removes the unchanged inputs, unless `named` is their path, and the directories that hold nothing else. */
export function withoutInputs(
  found: readonly ProducedFile[],
  inputs: readonly TreeEntry[],
  named: string,
): readonly ProducedFile[] {
  const byPath = new Map(inputs.map((input) => [input.path, input]));
  const parents = parentsOf(found);
  const leaves = found.filter(
    (file) =>
      !parents.has(file.path) && (file.path === named || !isUnchanged(file, byPath.get(file.path))),
  );
  const kept = parentsOf(leaves);
  for (const { path } of leaves) kept.add(path);
  return found.filter(({ path }) => kept.has(path));
}

function isUnchanged(file: ProducedFile, input: TreeEntry | undefined): boolean {
  if (input === undefined || file.isAltered || input.link !== file.link) return false;
  if (input.link !== undefined || (input.directory && file.directory)) return true;
  const { size_bytes: sizeBytes, modified_at_ms: modifiedAt = file.modifiedAt } = input;
  return sizeBytes === file.sizeBytes && modifiedAt === file.modifiedAt;
}

function parentsOf(entries: readonly ProducedFile[]): Set<string> {
  const parents = new Set<string>();
  for (const { path } of entries) {
    let end = path.lastIndexOf('/');
    for (; end > 0 && !parents.has(path.slice(0, end)); end = path.lastIndexOf('/', end - 1))
      parents.add(path.slice(0, end));
  }
  return parents;
}
