/** Decides which of a task's outputs a download covers. A node cannot make a client write any other file. */

import { posix } from 'node:path';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { withOutputChanges } from '../../domain/tasks/changed-files.ts';
import {
  destinationOf,
  resolveLinks,
  type StoredEntry,
  unchangedTest,
} from '../../domain/tasks/file-tree.ts';
import { matchesPatterns } from '../../lib/glob.ts';

export interface Selection {
  /** The files that the user has named. They are saved wherever they are. */
  readonly patterns: readonly string[];
  /** Also save the other files, where `refusalOf` permits that. */
  readonly takesChanges?: boolean;
  /** Also save any other file that does not exist yet, unless its top directory is hidden. */
  readonly takesNew?: boolean;
}

/** Normalises a glob to the form of output paths: `./out/` becomes `out`. */
export function normalizeGlob(glob: string): string {
  return posix.normalize(glob).replace(/\/$/, '');
}

/** @param patterns They may include `.`, which stands for the files that the task has changed. */
export function selectionOf(
  task: { readonly is_untrusted?: boolean },
  patterns: readonly string[],
): Selection {
  const requested = withOutputChanges({ command: [], outputs: patterns.map(normalizeGlob) });
  const { outputs = [], output_changes: wantsChanges = false } = requested;
  return { patterns: outputs, takesChanges: wantsChanges && !task.is_untrusted };
}

/**
 * Returns the outputs that match a glob or are in a matching directory, and the globs without a match.
 */
export function selectOutputs(
  outputs: readonly StoredEntry[],
  { patterns: globs, takesChanges = false }: Selection,
): { readonly files: readonly StoredEntry[]; readonly unmatched: readonly string[] } {
  // An archive of outputs may match any glob, because its contents are not known until it is
  // extracted.
  const mayMatch = (patterns: readonly string[]) => (file: StoredEntry) =>
    matchesPatterns(patterns, file.path) || (file.packed_files !== undefined && globs.length > 0);
  const entries = takesChanges
    ? outputs
    : outputs.flatMap((entry) => withTargetSelected(entry, outputs, globs));
  return {
    files: takesChanges ? entries : entries.filter(mayMatch(globs)),
    unmatched: globs.filter((glob) => !entries.some(mayMatch([glob]))),
  };
}

/** Returns the stored outputs that a download is likely to request, in that order. */
export function expectedOutputs(
  { outputs, output_metadata: metadata }: Pick<TaskView, 'outputs' | 'output_metadata'>,
  selection: Selection,
): readonly StoredEntry[] {
  const isUnchanged = unchangedTest(metadata?.unchanged);
  const changed = outputs.filter((file, at) => !file.packed_files && !isUnchanged(at));
  return selection.takesChanges
    ? changed
    : changed.filter(({ path }) => matchesPatterns(selection.patterns, path));
}

/** Replaces a link to an unselected target with the target's files, which the API serves at both paths. */
function withTargetSelected(
  entry: StoredEntry,
  all: readonly StoredEntry[],
  globs: readonly string[],
): readonly StoredEntry[] {
  const { path, link: target } = entry;
  if (target === undefined || matchesPatterns(globs, destinationOf({ path, target })))
    return [entry];
  if (!matchesPatterns(globs, path) && !globs.some((glob) => glob.startsWith(`${path}/`)))
    return [];
  const links = all.flatMap((one) => (one.link ? { path: one.path, target: one.link } : []));
  const source = resolveLinks(links, path);
  const copies = all
    .filter((one) => `${one.path}/`.startsWith(`${source}/`))
    .map((one) => ({ ...one, path: path + one.path.slice(source.length) }));
  return copies.length > 0 ? copies : [entry];
}
