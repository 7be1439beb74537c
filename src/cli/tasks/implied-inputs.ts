/** Helpers for the local paths that a command expects in its directory, although no flag names them. */
import { existsSync, lstatSync, readFileSync, type Stats, statSync } from 'node:fs';
import { posix } from 'node:path';
import { noContent } from '../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { TaskSpec, TreeEntry } from '../../domain/tasks/spec.ts';
import { textOfPath } from '../../lib/byte-names.ts';
import { splitInput } from './inputs.ts';
import type { SimpleCommand } from './shell-commands.ts';
import type { RunOptions } from './spec.ts';

type Words = readonly string[];
type Placement = Pick<RunOptions, 'input' | 'mount' | 'volume' | 'workdir' | 'checkpoint'>;

const interpreter = /^(python[\d.]*|(ba|da|z)?sh|Rscript|julia|node|perl|ruby|source|\.)$/;
/** More earlier results than this are not sent again, unless the command names them. */
export const earlierResultsMax = 200;
const scriptBytesMax = 256 << 10;

/** Returns the normalised path of a command's program, or of the script that its interpreter runs. */
export function programOf([first = '', ...args]: Words): string {
  if (!interpreter.test(first)) return posix.normalize(first);
  // These options are followed by code or a module, and not by a script.
  const word = args.find((it) => !it.startsWith('-') || /^-[a-z]*[cem]$/.test(it)) ?? '';
  return posix.normalize(word);
}

/** Returns the normalised path, unless it leaves the current directory or is that directory. */
export function innerPath(text: string): string | undefined {
  if (text.length > taskLimits.pathLengthMax || /^\/|(^|\/)\.\.(\/|$)/.test(text)) return undefined;
  const path = posix.normalize(text).replace(/\/$/, '');
  return path === '.' ? undefined : path;
}

/** Returns undefined if the path cannot be examined. */
export function statOf(path: string, followsLink = true): Stats | undefined {
  try {
    return (followsLink ? statSync : lstatSync)(path, { throwIfNoEntry: false });
  } catch {
    return undefined;
  }
}

export const isFile = (path: string): boolean => statOf(path)?.isFile() ?? false;

export const isWithin = (path: string, top: string): boolean =>
  top === '.' || path === top || path.startsWith(`${top}/`);

/** Returns a function that tests whether the task gets a relative path from an input or a mount. */
export function providedTest({
  input = [],
  mount = [],
  volume = [],
  workdir,
  checkpoint,
}: Placement) {
  const targets = [...mount, ...volume].flatMap((flag) => /:\/work\/([^:]+)/.exec(flag)?.[1] ?? []);
  const destinations = input.map((flag) => {
    const { local, path } = splitInput(flag, existsSync);
    return /(^\.|\/)$/.test(path) && isFile(local) ? `${path}/${posix.basename(local)}` : path;
  });
  const tops = [...targets, ...destinations, ...(checkpoint ? [checkpoint] : [])].map((it) =>
    posix.normalize(it).replace(/\/$/, ''),
  );
  // In another directory, a relative path does not mean the local file.
  return (path: string): boolean =>
    workdir !== undefined || tops.some((top) => isWithin(path, top));
}

/** The commands up to the first one that changes the meaning of relative paths. */
export function beforeMove(commands: readonly SimpleCommand[]): readonly SimpleCommand[] {
  const end = commands.findIndex(({ words: [program] }) => program === 'cd' || program === 'pushd');
  return end < 0 ? commands : commands.slice(0, end);
}

/**
 * Returns the relative programs such as `./s.sh`, and the scripts in `python3 s.py`, that exist locally.
 */
export function localPrograms(commands: readonly SimpleCommand[]): Words {
  const paths = beforeMove(commands).flatMap(({ words }) => {
    const [first = ''] = words;
    const isPath = interpreter.test(first) || first.includes('/');
    return (isPath && innerPath(programOf(words))) || [];
  });
  return [...new Set(paths)].filter(isFile);
}

/** Returns the paths that the commands append to, with `>>` or `tee -a`. */
export function appendedPaths(commands: readonly SimpleCommand[]): Words {
  return beforeMove(commands)
    .flatMap(({ words: [program, ...args], redirections }) => [
      ...redirections.flatMap(({ operator, path }) => (operator === '>>' ? path : [])),
      ...(program === 'tee' && args.some((it) => /^(-a|--append)$/.test(it)) ? args : []),
    ])
    .flatMap((path) => innerPath(path) ?? []);
}

/** Returns the text of a local script, or nothing for a binary, large or unreadable file. */
export function scriptTextOf(path: string): string {
  if ((statOf(path)?.size ?? Infinity) > scriptBytesMax) return '';
  try {
    const bytes = readFileSync(path);
    return bytes.includes(0) ? '' : bytes.toString();
  } catch {
    // The upload reports the error.
    return '';
  }
}

/** Escapes a local path as in byte-names.ts. On Windows, a backslash is not part of a name. */
export const escapedPath = (path: string): string =>
  process.platform === 'win32' || /^[ -[\]-~]*$/.test(path) ? path : textOfPath(path);

export function withInputs<Holder extends Pick<TaskSpec, 'inputs'>>(
  holder: Holder,
  entries: readonly TreeEntry[],
): Holder {
  return entries.length === 0
    ? holder
    : { ...holder, inputs: [...(holder.inputs ?? []), ...entries] };
}

/** Returns the entries that create the directories which the inputs do not imply already. */
export function directoryEntries(
  directories: Iterable<string>,
  { inputs = [], input_directories: archived = [] }: Pick<TaskSpec, 'inputs' | 'input_directories'>,
): readonly TreeEntry[] {
  const room = taskLimits.filesPerTaskMax - inputs.length;
  const isImplied = (path: string) =>
    inputs.some((it) => isWithin(it.path, path) || (!it.directory && isWithin(path, it.path))) ||
    archived.some((it) => isWithin(path, it.path) || isWithin(it.path, path));
  return [...new Set(directories)]
    .map(textOfPath)
    .filter((path) => !isImplied(path))
    .slice(0, Math.max(0, room))
    .map((path) => ({ path, directory: true, ...noContent }));
}
