/** The rules for the files that a task returns without declaring them, which `--output .` requests. */
import type { TaskSpec } from './spec.ts';

const isWholeDirectory = (pattern: string) => /^\.\/*$/.test(pattern);

/** Replaces `.` in `outputs` with `output_changes`, so that `outputs` holds only declared files. */
export function withOutputChanges(spec: TaskSpec): TaskSpec {
  if (!spec.outputs?.some(isWholeDirectory)) return spec;
  const { outputs, ...others } = spec;
  const declared = outputs.filter((pattern) => !isWholeDirectory(pattern));
  return { ...others, ...(declared.length > 0 && { outputs: declared }), output_changes: true };
}

/** The reverse of `withOutputChanges`. */
export function outputPatternsOf(spec: {
  readonly outputs?: readonly string[];
  readonly output_changes?: boolean;
}): readonly string[] {
  return [...(spec.outputs ?? []), ...(spec.output_changes ? ['.'] : [])];
}

/**
 * Whether a path is hidden or in Python's cache. Programs write such files as a side effect, and local
 * programs such as Git and shells execute hidden files, so these are results only if they are declared.
 */
export function isByProduct(path: string): boolean {
  return /(^|\/)(\.|__pycache__(\/|$))/.test(path);
}

/** Whether a directory has at least the access that `mkdir` gives under the umask of tasks. */
export const isOpenDirectory = (mode: number): boolean => (mode & 0o055) === 0o055;
