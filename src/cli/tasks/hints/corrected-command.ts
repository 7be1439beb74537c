/** Finds the packages and inputs that a failed command lacks, and prints it with them. */
import { existsSync, readdirSync } from 'node:fs';
import { posix } from 'node:path';
import { hasSecretName, ignoredPartFinder } from '../../../client/sync/scan.ts';
import {
  type Element,
  fillPath,
  hasPlaceholder,
} from '../../../core/tasks/arrays/model/placeholders.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { printable } from '../../../lib/printable.ts';
import { type Cli, commandName } from '../../cli.ts';
import { innerPath, isFile } from '../implied-inputs.ts';
import { forgottenFiles } from '../notices.ts';
import { commandsOfScript } from '../shell-commands.ts';
import { type LocalCode, readLocal, readLocalCode } from './local-code.ts';
import { missingPackages, type Spec } from './missing-packages.ts';

type Words = readonly string[];

/** What the user has typed. */
export interface Call {
  /** The positional arguments of `map`, which end the command line: the command, and then the lists. */
  readonly words: Words;
  /** The command with its placeholders. */
  readonly script: string;
  /** Empty for a single task. */
  readonly elements: readonly Element[];
  readonly readsStdin: boolean;
}

export interface Failure {
  readonly spec: Spec;
  /** Paths of the task's inputs and outputs in the work directory. Undefined if it may have had any file. */
  readonly known: Words | undefined;
  /** The end of the task's stderr. */
  readonly errorText: string;
  /** Whether the command's first program was not found. */
  readonly neverStarted: boolean;
}

export interface Correction {
  readonly hint: string;
  readonly addsPackages: boolean;
}

/** The number of items whose files are looked for. */
const checkedItemsMax = 1000;
/** The number of items that are printed from a list that no glob describes. */
const printedItemsMax = 50;
/** With more files than this, the whole directory is sent. */
const listedFilesMax = 6;

const outputFlag = /^(-o|--out[\w-]*)$/;
/** The last argument of these programs is their result, even if an earlier run has left that file. */
const writesLastArgument = /^(ffmpeg|convert|magick|sox|cp|pdftotext|gdal_translate|gdalwarp)$/;
const fileNotFound =
  /no such file|not found|cannot (open|find)|does not exist|ENOENT|No module named|No rule/i;
/** Directories that hold an environment of this machine, which would not work on a node. */
const localEnvironment = /(^|\/)(\.?venv|env|node_modules|__pycache__)(\/|$)/;

const unknownPackageHint =
  'muster: hint: --packages installs programs and libraries on the nodes, by their names on conda-forge or as pip:NAME';

/**
 * Returns undefined if the command lacks nothing that is known.
 * @param purpose What the line is for, if the command has worked on some nodes.
 */
export function correctedCommand(
  cli: Pick<Cli, 'argv' | 'env'>,
  call: Call,
  failure: Failure,
  purpose?: string,
): Correction | undefined {
  const { spec, known } = failure;
  const local = readLocalCode([spec.setup ?? [], call.script].flat().join('\n'));
  const evidence = { ...failure, code: local.code, readFile: readLocal };
  const advice = spec.image === undefined ? missingPackages(spec, evidence) : undefined;
  const { packages = [], setup } = advice ?? {};
  const addsPackages = packages.length > 0 || setup !== undefined;

  const isPlainName = advice && !call.script.startsWith('.') && !call.script.startsWith('/');
  const unknown =
    isPlainName && !purpose ? { hint: unknownPackageHint, addsPackages: true } : undefined;
  // A line without the program would fail in the same way.
  if (!addsPackages && failure.neverStarted && unknown) return unknown;

  const templates = templatesOf(call);
  const outside = known && templates.read.flatMap(templates.pathsOf).find(isOutside);
  const moved = outside === undefined ? undefined : outsideHint(cli, outside);
  if (moved !== undefined) return { hint: moved, addsPackages: false };
  const { errorText } = failure;
  const suspectsFiles = addsPackages || fileNotFound.test(errorText);
  const needsSync = setup !== undefined;
  const inputs =
    known && missingInputs(call, { spec, known, local, errorText, suspectsFiles, needsSync });
  if (!addsPackages && !inputs?.cause) return unknown;

  const flags = [
    ...(packages.length > 0 ? ['--packages', packages.join(',')] : []),
    ...(setup ? ['--setup', setup] : []),
    ...(inputs?.flags ?? []),
  ];
  const cause = addsPackages
    ? `the command needs packages (${packages.join(', ') || 'package.json'})`
    : inputs?.cause;
  const lead = printable(purpose ? `${purpose},` : `${cause};`);
  const line = commandLine(cli, flags, call.words);
  const list = call.readsStdin ? ', with the same list on standard input' : '';
  const remedy =
    line === undefined
      ? `add these flags: ${printable(flags.map(quoted).join(' '))}`
      : `run this instead${list}:\n  ${line}`;
  return { hint: `muster: hint: ${lead} ${remedy}`, addsPackages };
}

/** Sorts the words that are paths into those whose placeholders name local files, and those written. */
function templatesOf({ script, elements: all }: Call) {
  const elements = all.slice(0, checkedItemsMax);
  const pathsOf = (text: string) =>
    elements.flatMap((it) => fillPath(text, it)).map((it) => posix.normalize(it));
  const commands = commandsOfScript(script);
  const written = commands.flatMap(({ words, redirections }) => [
    ...redirections.flatMap(({ operator, path }) => (/^>[|&]?$/.test(operator) ? path : [])),
    ...words.filter((_, at) => outputFlag.test(words[at - 1] ?? '')),
    ...(writesLastArgument.test(words[0] ?? '') && words.length > 2 ? words.slice(-1) : []),
  ]);
  const read = commands
    .flatMap(({ words, redirections }) => [...words, ...redirections.map(({ path }) => path)])
    .map((word) => word.replace(/^[\w-]+=/, ''))
    .filter((text) => hasPlaceholder(text) && !/^-|[:$`*?\\%]/.test(text))
    .filter((text) => !written.includes(text) && areLocal(pathsOf(text)));
  return { pathsOf, read: [...new Set(read)], written: written.map((it) => posix.normalize(it)) };
}

interface InputEvidence {
  readonly spec: Spec;
  readonly known: Words;
  readonly local: LocalCode;
  readonly errorText: string;
  /** Whether the files that only the scripts name may be the cause, or would be that of the next failure. */
  readonly suspectsFiles: boolean;
  readonly needsSync: boolean;
}

/** Returns the flags that send the missing files, and the reason if any is missing. */
function missingInputs(
  call: Call,
  { spec, known, local, errorText, suspectsFiles, needsSync }: InputEvidence,
) {
  const { pathsOf, read, written } = templatesOf(call);
  const directories = (spec.input_directories ?? []).map(({ path }) => `${path}/`);
  const isInput = (path: string) =>
    known.includes(path) || directories.some((top) => top === './' || `${path}/`.startsWith(top));
  const scripts = local.code.flatMap(({ path }) => path || []);
  const typed = forgottenFiles([call.script], known, isFile).filter(
    (path) => !written.includes(path),
  );
  const suspects = [...scripts, ...local.named, ...searchedDirectories(call, errorText)];
  const files = [...new Set([...typed, ...(suspectsFiles ? suspects : [])])].filter(
    (path) => !isInput(path) && !hasSecretName(path) && !localEnvironment.test(path),
  );
  // The task that has failed can be that of any item.
  const isSent = (text: string) =>
    call.elements.some((it) => fillPath(text, it).some((path) => isInput(posix.normalize(path))));
  // Such files may as well be the results of other items.
  const isSuspect = (text: string) =>
    suspectsFiles || pathsOf(text).some((path) => errorText.includes(path));
  const templates = read.filter(
    (text) => !isSent(text) && isSuspect(text) && !pathsOf(text).some(isOutside),
  );

  const isProject = needsSync || files.length > listedFilesMax || files.includes('Makefile');
  if (!spec.sync && !isProject) {
    const [first] = [...templates.flatMap(pathsOf), ...files];
    const flags = [...templates, ...files.map(inputValue)].flatMap((it) => ['--input', it]);
    return { flags, cause: first && `${first} was not uploaded` };
  }

  const ignoredPartOf = ignoredPartFinder('.');
  const ignoredTemplates = templates.filter((text) =>
    pathsOf(text).slice(0, 10).some(ignoredPartOf),
  );
  const ignored = [...new Set(files.flatMap((path) => ignoredPartOf(path) ?? []))];
  const flags = [...ignoredTemplates, ...ignored.map(inputValue)].flatMap((it) => ['--input', it]);
  if (!spec.sync) return { flags: ['--sync', ...flags], cause: 'the project was not uploaded' };
  const [first] = [...ignoredTemplates.flatMap(pathsOf), ...ignored];
  return {
    flags,
    cause: first && `--sync left out ${first}, which .gitignore or .musterignore excludes`,
  };
}

/** Returns the local directories in words such as `-Iinclude` that have a file which the error names. */
function searchedDirectories({ script }: Call, errorText: string): Words {
  const mentioned = new Set(errorText.match(/[\w-]+\.\w+/g));
  return commandsOfScript(script)
    .flatMap(({ words }) => words.slice(1))
    .flatMap((word) => innerPath(word.replace(/^(-[IL]|[\w-]+=)/, '')) ?? [])
    .filter((path) => namesIn(path).some((name) => mentioned.has(name)));
}

/** Without a destination, an input keeps only its base name. */
const inputValue = (path: string) => (path.includes('/') ? `${path}:${path}` : path);

function areLocal(paths: Words): boolean {
  return paths.length > 0 && paths.every((path) => !/^\.\/?$/.test(path) && existsSync(path));
}

const isOutside = (path: string) => /^(\/|\.\.(\/|$))/.test(path);

/** An item cannot be sent to such a path. Nodes have their own copies of system directories. */
function outsideHint({ env }: Pick<Cli, 'env'>, path: string): string | undefined {
  const isOwn = [env['HOME'], process.cwd(), '..'].some((top) => path.startsWith(`${top}/`));
  if (!isOwn) return undefined;
  return printable(
    `muster: hint: ${path} was not uploaded; change to its directory, and list the files by relative paths`,
  );
}

/** Returns undefined if the line would be too long, or could not be copied from a terminal. */
export function commandLine(
  { argv, env }: Pick<Cli, 'argv' | 'env'>,
  flags: Words,
  words: Words,
): string | undefined {
  // `--env NAME` has the same effect as a value from the shell, which can be a secret.
  const typed = argv.slice(0, argv.length - words.length).map((word, at) => {
    const [name = ''] = word.split('=');
    return /^(-e|--env)$/.test(argv[at - 1] ?? '') && word === `${name}=${env[name]}` ? name : word;
  });
  const start = typed.toSpliced(
    typed.findIndex((word) => word === 'map' || word === 'run') + 1,
    0,
    ...flags,
  );
  const marks = [...words.keys()].filter((at) => /^::::?\+?$/.test(words[at] ?? ''));
  const lists = marks.flatMap((at, number) => [
    words[at],
    listText(words.slice(at + 1, marks[number + 1])),
  ]);
  const line = [
    commandName(),
    ...[...start, ...words.slice(0, marks[0])].map(quoted),
    ...lists,
  ].join(' ');
  const visible = line.replace(/[\n\t]/g, '');
  return lists.includes(undefined) || printable(visible) !== visible ? undefined : line;
}

/** Shells leave placeholders alone, unless they contain a comma or a range. */
function quoted(word: string): string {
  return /^[\w{][\w{}./#-]*$/.test(word) && !word.includes('..') ? word : shellWords([word]);
}

/** Restores a glob such as `*.mov`, which the shell has expanded. */
function listText(items: Words): string | undefined {
  const [, directory = '', extension] =
    /^((?:\w[\w.-]*\/)*)[^/]*(\.\w+)$/.exec(items[0] ?? '') ?? [];
  if (extension !== undefined && items.length > 1) {
    const matches = namesIn(directory).filter(
      (it) => it.endsWith(extension) && !it.startsWith('.'),
    );
    // The order of a glob depends on the locale, and `{#}` on the order.
    const isSorted = (compare?: (a: string, b: string) => number) =>
      matches.toSorted(compare).every((name, at) => items[at] === directory + name);
    const collator = new Intl.Collator('en', { ignorePunctuation: true });
    if (matches.length === items.length && (isSorted() || isSorted(collator.compare)))
      return `${directory}*${extension}`;
  }
  return items.length > printedItemsMax ? undefined : shellWords(items);
}

function namesIn(directory: string): Words {
  try {
    return readdirSync(directory || '.');
  } catch {
    return [];
  }
}
