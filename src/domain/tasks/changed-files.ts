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

/** Local programs such as Git and editors execute what is below these names, or use it as a cache. */
const protectedName =
  /(^|\/)\.(\.|git|hg|svn|jj|ssh|envrc|direnv|vscode|idea|venv|tox|nox|cache|\w+_cache|ipynb_checkpoints|muster(-\d+)?)(\/|$)/i;
const environmentName = /(^|\/)(__pycache__|node_modules)(\/|$)/;

/** Whether a path is in a repository, an environment or a cache. No project includes such files. */
export const isMachineLocal = (path: string): boolean =>
  protectedName.test(path) || environmentName.test(path);

/** Whether a file at this path could make a local program, such as Git or a shell, run a node's code. */
export const isProtected = (path: string): boolean =>
  path.startsWith('.') || protectedName.test(path);

/**
 * Whether programs write such a file as a side effect, so that it is a result only if it is declared.
 * That includes the hidden entries at the top of a task's directory, but not those further down.
 */
export const isByProduct = (path: string): boolean => path.startsWith('.') || isMachineLocal(path);

/** Tools create these in the home directory, which is a task's working directory. */
const homeName =
  /^\.(muster-.*|config|local|.*(history|hsts|hst)|viminfo|rnd|pki|gnupg|dbus|fontconfig|nv|npm|yarn|bun|deno|cargo|rustup|java|gradle|m2|conda|keras|triton|cupy|ipython|jupyter|matplotlib|parallel|texlive.*)$/;

/** Whether a task reports that it has omitted this by-product at the top of its directory. */
export const isNamedByProduct = (name: string): boolean =>
  isByProduct(name) && !name.includes('/') && !isMachineLocal(name) && !homeName.test(name);

export const hiddenOmission = 'hidden; name it with --output';

/** Whether a directory has at least the access that `mkdir` gives under the umask of tasks. */
export const isOpenDirectory = (mode: number): boolean => (mode & 0o055) === 0o055;

/** Whether a task has taken access away from a directory that it has received. */
export const isRestricted = (original: number, result: number): boolean =>
  isOpenDirectory(original) && !isOpenDirectory(result);
