/**
 * Finds what a command expects in its directory, although no flag names it: its own scripts, the files that
 * it appends to, and the directories that it writes into.
 */
import { existsSync, lstatSync, opendirSync, readFileSync, type Stats, statSync } from 'node:fs';
import { posix } from 'node:path';
import { noContent } from '../../domain/tasks/file-tree.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { TaskSpec, TreeEntry } from '../../domain/tasks/spec.ts';
import { textOfPath } from '../../lib/byte-names.ts';
import { splitInput } from './inputs.ts';
import type { SimpleCommand } from './shell-commands.ts';
import type { RunOptions } from './spec.ts';

type Words = readonly string[];
type Placement = Pick<RunOptions, 'input' | 'mount' | 'volume' | 'workdir'>;

const interpreter = /^(python[\d.]*|(ba|da|z)?sh|Rscript|julia|node|perl|ruby|source|\.)$/;
const scriptBytesMax = 256 << 10;
const directoriesMax = 64;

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

/** Follows links. Returns undefined if the path cannot be examined. */
export function statOf(path: string): Stats | undefined {
  try {
    return statSync(path, { throwIfNoEntry: false });
  } catch {
    return undefined;
  }
}

export const isFile = (path: string): boolean => statOf(path)?.isFile() ?? false;

export const isWithin = (path: string, top: string): boolean =>
  top === '.' || path === top || path.startsWith(`${top}/`);

/** Returns a function that tests whether the task gets a relative path from an input or a mount. */
export function providedTest({ input = [], mount = [], volume = [], workdir }: Placement) {
  const targets = [...mount, ...volume].flatMap((flag) => /:\/work\/([^:]+)/.exec(flag)?.[1] ?? []);
  const destinations = input.map((flag) => {
    const { local, path } = splitInput(flag, existsSync);
    return /(^\.|\/)$/.test(path) && isFile(local) ? `${path}/${posix.basename(local)}` : path;
  });
  const tops = [...targets, ...destinations].map((it) => posix.normalize(it).replace(/\/$/, ''));
  // In another directory, a relative path does not mean the local file.
  return (path: string): boolean =>
    workdir !== undefined || tops.some((top) => isWithin(path, top));
}

/** The commands up to the first one that changes the meaning of relative paths. */
function beforeMove(commands: readonly SimpleCommand[]): readonly SimpleCommand[] {
  const end = commands.findIndex(({ words: [program] }) => program === 'cd' || program === 'pushd');
  return end < 0 ? commands : commands.slice(0, end);
}

/**
 * Returns the relative programs such as `./s.sh`, and the scripts in `python3 s.py`, that exist locally. A
 * task starts in an empty directory, so the user must mean the local files.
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

/** Returns the local files that the commands append to, whose result would otherwise lack their content. */
export function appendedFiles(commands: readonly SimpleCommand[]): Words {
  return appendedPaths(commands).filter(isFile);
}

/** Returns the text of a local script, or nothing for a binary or a large file. */
export function scriptTextOf(path: string): string {
  if ((statOf(path)?.size ?? Infinity) > scriptBytesMax) return '';
  const text = readFileSync(path, 'latin1');
  return text.includes('\0') ? '' : Buffer.from(text, 'latin1').toString();
}

/** A word that may name a directory or a file in one. */
export interface PathWord {
  readonly text: string;
  /** Whether a directory of this name would be written to, judging by the word's position. */
  readonly isDestination: boolean;
  /** Whether the word only appears somewhere in a script, which may as well read the directory. */
  readonly isInScript?: boolean;
}

const destinationFlag = /^(-o|-path|--?(out|dest|target)[\w-]*)$/i;
const copyingProgram = /^(cp|mv|rsync|install)$/;
/** The start of a relative path in a script, up to a substitution. */
const pathInScript = /(?<![\w./$}-])(?:\.\/)?((?:\w[\w.-]*\/)+)/g;

export function pathWordsOf(
  commands: readonly SimpleCommand[],
  scripts: Words,
): readonly PathWord[] {
  const typed = beforeMove(commands).flatMap(({ words, redirections }) => [
    ...words.slice(1).map((word, at) => {
      const [, flag = words[at] ?? '', text = word] = /^([\w-]+)=(.*)$/s.exec(word) ?? [];
      const [program = ''] = words;
      const isCopyTarget = copyingProgram.test(program) && at === words.length - 2;
      const isArchiveTarget = ['unzip -d', 'tar -C'].includes(`${program} ${flag}`);
      const isDestination = destinationFlag.test(flag) || isCopyTarget || isArchiveTarget;
      return { text, isDestination };
    }),
    ...redirections.flatMap(({ operator, path }) =>
      operator.startsWith('>') ? { text: path, isDestination: false } : [],
    ),
  ]);
  const mentioned = scripts.flatMap((script) => [...script.matchAll(pathInScript)]);
  return [
    ...typed.filter(({ text }) => !/[*?]/.test(text)),
    ...mentioned.map(([, text = '']) => ({ text, isDestination: false, isInScript: true })),
  ];
}

/** Finds the local directories that a command writes into. It remembers what it has found on the disk. */
export class DirectoryFinder {
  readonly #isDirectory = new Map<string, boolean>();
  readonly #isEmpty = new Map<string, boolean>();
  readonly #creations: Words;
  readonly #hasOwnResults: (directory: string) => boolean;

  /**
   * @param texts The command and its scripts.
   * @param hasOwnResults Whether an earlier run of the same command has written into a directory.
   */
  constructor(texts: Words, hasOwnResults: (directory: string) => boolean = () => false) {
    const creations = texts.flatMap((text) => text.match(/\b(mkdir|makedirs)\b[^;&|\n]*/g) ?? []);
    this.#creations = creations.filter((it) => !/ -\w*p\b|--parents|exist_ok/.test(it));
    this.#hasOwnResults = hasOwnResults;
  }

  /** Returns the directory that the task needs for a word without placeholders, if there is one. */
  find({ text, isDestination, isInScript }: PathWord): string | undefined {
    const path = innerPath(text);
    if (path === undefined) return undefined;
    let directory = path;
    while (directory !== '.' && !this.#exists(directory)) directory = posix.dirname(directory);
    if (directory === '.') return undefined;
    // An empty copy of a directory that the command reads would give a wrong result instead of an error.
    const mayBeRead = isInScript || (directory === path && !isDestination);
    if (mayBeRead && !this.#hasOwnResults(directory) && !this.#hasNoFiles(directory))
      return undefined;
    // The command would fail to create a directory that exists.
    const [top = ''] = directory.split('/');
    return this.#creations.some((it) => it.includes(top)) ? undefined : directory;
  }

  #exists(path: string): boolean {
    const known = this.#isDirectory.get(path) ?? statOf(path)?.isDirectory() ?? false;
    this.#isDirectory.set(path, known);
    return known;
  }

  #hasNoFiles(path: string): boolean {
    const known = this.#isEmpty.get(path) ?? hasOnlyHiddenFiles(path);
    this.#isEmpty.set(path, known);
    return known;
  }
}

/** A project keeps an empty directory in Git with a file such as `.gitkeep`. */
function hasOnlyHiddenFiles(path: string): boolean {
  try {
    using directory = opendirSync(path);
    for (let entry = directory.readSync(); entry; entry = directory.readSync())
      if (!entry.name.startsWith('.')) return false;
    return true;
  } catch {
    return false;
  }
}

/** Returns the entries that create the directories which the inputs do not imply already. */
export function directoryEntries(
  directories: Iterable<string>,
  { inputs = [], input_directories: archived = [] }: Pick<TaskSpec, 'inputs' | 'input_directories'>,
): readonly TreeEntry[] {
  const room = Math.min(directoriesMax, taskLimits.filesPerTaskMax - inputs.length);
  const isImplied = (path: string) =>
    inputs.some((it) => isWithin(it.path, path) || (!it.directory && isWithin(path, it.path))) ||
    archived.some((it) => isWithin(path, it.path) || isWithin(it.path, path));
  return [...new Set(directories)]
    .map(textOfPath)
    .filter((path) => !isImplied(path))
    .slice(0, Math.max(0, room))
    .map((path) => ({ path, directory: true, ...noContent }));
}

/** Returns a function that tests whether a task of this spec should get an empty local directory. */
export async function directoryTest(
  spec: TaskSpec,
  options: Placement,
): Promise<(path: string) => boolean> {
  // A container without inputs starts in the directory of its image, and other tasks may send any path.
  if ((spec.image && !spec.inputs) || spec.task_inputs) return () => false;
  const isProvided = providedTest({ ...options, input: [] });
  if (!spec.sync) return (path) => !isProvided(path);
  const { ignoredPartFinder } = await import('../../client/sync/scan.ts');
  let ignoredPartOf: ReturnType<typeof ignoredPartFinder> | undefined;
  const known = new Map<string, boolean>();
  return (path) => {
    ignoredPartOf ??= ignoredPartFinder('.');
    const isWanted =
      known.get(path) ??
      (!isProvided(path) && ignoredPartOf(path) !== undefined && lstatSync(path).isDirectory());
    known.set(path, isWanted);
    return isWanted;
  };
}
