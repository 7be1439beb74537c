/** Decides on which synced files the environment of a setup command depends. */
import { isDependencyFile } from '../../../domain/tasks/setup.ts';

/** Build tools read these for a package's metadata. */
const documentFile = /^(readme|licen[cs]e|copying|notice|authors|change(s|log))\b/i;

/** The directory of a relative path, with a final slash. That of the project is the empty string. */
export function directoryOf(path: string): string {
  return path.slice(0, path.lastIndexOf('/') + 1);
}

/** Like `directoryOf`, for all directories that contain the path. */
export function directoriesAbove(path: string): readonly string[] {
  return ['', ...Array.from(path.matchAll(/\//g), ({ index }) => path.slice(0, index + 1))];
}

/**
 * Returns whether an environment depends on the content of a path, only on its existence, or not at all.
 *
 * A command that lists a directory and opens its sources, as `pip install .` does, would also have used a new
 * one. Notes and results collect in the top directory, so a new file counts there only by its extension.
 *
 * @param opened The files that the command opened, and the directories in the form of `directoryOf`.
 */
export function dependencyRule(
  opened: readonly string[],
): (path: string) => 'content' | 'existence' | undefined {
  const paths = new Set(opened);
  const groupOf = (path: string) => directoryOf(path) || /(?<=.)\.[^.]+$/.exec(path)?.[0];
  const isSource = (path: string) =>
    path !== directoryOf(path) && !isDependencyFile(path) && !documentFile.test(path);
  const sources = opened.filter(isSource);
  const groups = new Set([
    ...sources.flatMap((path) => (paths.has(directoryOf(path)) && groupOf(path)) || []),
    // A new package may appear beside the directory of a source.
    ...sources.flatMap(directoriesAbove).filter((one) => one !== '' && paths.has(one)),
  ]);
  return (path) => {
    if (paths.has(path) || isDependencyFile(path)) return 'content';
    return groups.has(groupOf(path)) ? 'existence' : undefined;
  };
}

/** The paths that were added, removed or changed, given the digest of each path. */
export function changedPaths(
  before: ReadonlyMap<string, string>,
  now: ReadonlyMap<string, string>,
): readonly string[] {
  const all = new Set([...now.keys(), ...before.keys()]);
  return [...all].filter((path) => before.get(path) !== now.get(path));
}
