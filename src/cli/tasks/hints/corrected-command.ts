/** Finds the packages, inputs and outputs that a failed command lacks, and prints it with them. */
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
import { forgottenFiles } from '../notices.ts';
import { isFile } from '../prepare-spec.ts';
import { type LocalCode, readLocal, readLocalCode } from './local-code.ts';
import { missingPackages, type Spec } from './missing-packages.ts';

type Words = readonly string[];

/** What the user has typed. */
export interface Call {
  /** The positional arguments of `map`, which end the command line: the command, and then the lists. */
  readonly words: Words;
  /** The command with its placeholders. */
  readonly script: string;
  /** The shell runs the words as they were typed, so another command can precede them. */
  readonly isTypedScript: boolean;
  /** Empty for a single task. */
  readonly elements: readonly Element[];
  readonly hasOutputs: boolean;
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

/** A word of a script, and the redirection or flag before it if that makes it a file to write. */
const scriptWord = /(>\s*|(?<=\s)(?:-o|--out[\w-]*)[\s=]+)?['"]?([^\s;&|<>()'"=]+)/g;
/** The last argument of these programs is their result, even if an earlier local run has left that file. */
const writesLastArgument =
  /^(ffmpeg|convert|magick|sox|cp|pdftotext|gdal_translate|gdalwarp)\s[^;&|<>]*$/;
/** tesseract adds the extension of its format to the second argument. */
const tesseractCall =
  /^tesseract \S+ (?!-|stdout)([^\s;&|<>]+)(?:[^;&|<>]* (pdf|hocr|tsv))?[^;&|<>]*$/;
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

  const templates = templatesOf(call);
  const outside = known && templates.read.flatMap(templates.pathsOf).find(isOutside);
  const moved = outside === undefined ? undefined : outsideHint(cli, outside);
  if (moved !== undefined) return { hint: moved, addsPackages: false };
  const suspectsFiles = addsPackages || fileNotFound.test(failure.errorText);
  const inputs =
    known &&
    missingInputs(call, { spec, known, local, suspectsFiles, needsSync: setup !== undefined });
  if (!addsPackages && !inputs?.cause) {
    const isPlainName = advice && !call.script.startsWith('.') && !call.script.startsWith('/');
    return isPlainName && !purpose ? { hint: unknownPackageHint, addsPackages: true } : undefined;
  }

  const results = [templates.result ?? [], local.written].flat();
  const flags = [
    ...(packages.length > 0 ? ['--packages', packages.join(',')] : []),
    ...(setup ? ['--setup', setup] : []),
    ...(inputs?.flags ?? []),
    ...(call.hasOutputs || purpose ? [] : outputFlags(call, results)),
  ];
  const line = commandLine(cli, flags, withDirectory(call, templates.result));
  const list = call.readsStdin ? ', with the same list on standard input' : '';
  const cause = addsPackages
    ? `the command needs packages (${packages.join(', ') || 'package.json'})`
    : inputs?.cause;
  const lead = printable(purpose ? `${purpose},` : `${cause};`);
  return {
    hint: `muster: hint: ${lead} run this instead${list}:\n  ${printable(line)}`,
    addsPackages,
  };
}

/** The items of an array would overwrite each other's files, unless their names have a placeholder. */
function outputFlags({ elements }: Call, results: Words): Words {
  const distinct = results.filter((path) => elements.length === 0 || hasPlaceholder(path));
  return [...new Set(distinct)].flatMap((path) => ['--output', path]);
}

/**
 * Sorts the words that are paths: those with placeholders that name local files, and the command's result.
 */
function templatesOf({ script, elements: all }: Call) {
  const elements = all.slice(0, checkedItemsMax);
  const pathsOf = (text: string) =>
    (elements.length === 0 ? [text] : elements.flatMap((it) => fillPath(text, it))).map((it) =>
      posix.normalize(it),
    );
  const matched = [...script.matchAll(scriptWord)];
  const resultAt = writesLastArgument.test(script) ? matched.length - 1 : -1;
  const words = matched
    .map(([, mark, text = ''], at) => ({ text, isWritten: mark !== undefined || at === resultAt }))
    .filter(({ text }) => !/^-|^\d$|[:$`*?\\%]/.test(text));
  const varying = words.filter(({ text }) => elements.length > 0 && hasPlaceholder(text));
  const read = varying
    .filter(({ text, isWritten }) => !isWritten && areLocal(pathsOf(text)))
    .map(({ text }) => text);
  // Earlier files may be temporary. Any that remain get a notice of their own.
  const last =
    elements.length === 0
      ? words.findLast(({ text, isWritten }) => isWritten && /\.\w+$/.test(text))
      : varying.findLast(
          ({ text, isWritten }) => !read.includes(text) && (isWritten || /\.\w+$/.test(text)),
        );
  const [, stem, format = 'txt'] = tesseractCall.exec(script) ?? [];
  const result = stem === undefined ? last?.text : `${stem}.${format}`;
  return { pathsOf, read, result: result && !pathsOf(result).some(isOutside) ? result : undefined };
}

interface InputEvidence {
  readonly spec: Spec;
  readonly known: Words;
  readonly local: LocalCode;
  /** Whether the files that only the scripts name may be the cause, or would be that of the next failure. */
  readonly suspectsFiles: boolean;
  readonly needsSync: boolean;
}

/** Returns the flags that send the missing files, and the reason if any is missing. */
function missingInputs(
  call: Call,
  { spec, known, local, suspectsFiles, needsSync }: InputEvidence,
) {
  const { pathsOf, read, result } = templatesOf(call);
  const directories = (spec.input_directories ?? []).map(({ path }) => `${path}/`);
  const isInput = (path: string) =>
    known.includes(path) || directories.some((top) => top === './' || `${path}/`.startsWith(top));
  const scripts = local.code.flatMap(({ path }) => path || []);
  const typed = forgottenFiles([call.script], known, isFile).filter((path) => path !== result);
  const files = [
    ...new Set([...typed, ...(suspectsFiles ? [...scripts, ...local.named] : [])]),
  ].filter((path) => !isInput(path) && !hasSecretName(path) && !localEnvironment.test(path));
  // The task that has failed can be that of any item.
  const isSent = (text: string) =>
    call.elements.some((it) => fillPath(text, it).some((path) => isInput(posix.normalize(path))));
  const templates = read.filter((text) => !isSent(text) && !pathsOf(text).some(isOutside));

  const isProject = needsSync || files.length > listedFilesMax || files.includes('Makefile');
  if (!spec.sync && !isProject) {
    const [first] = [...templates.flatMap(pathsOf), ...files];
    const values = [...templates, ...files.map(inputValue)];
    // With such inputs, the command's own script is no longer uploaded implicitly.
    const implicit = files.every((it) => inputValue(it) === it && isFile(it))
      ? []
      : scripts.slice(0, 1);
    const flags = [...new Set([...implicit.map(inputValue), ...values])].flatMap((it) => [
      '--input',
      it,
    ]);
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

/** Without a destination, an input keeps only its base name. */
const inputValue = (path: string) => (path.includes('/') ? `${path}:${path}` : path);

function areLocal(paths: Words): boolean {
  return paths.length > 0 && paths.every((path) => !/^\.\/?$/.test(path) && existsSync(path));
}

const isOutside = (path: string) => /^(\/|\.\.(\/|$))/.test(path);

/** `--input {}` cannot send such a path. Nodes have their own copies of system directories. */
function outsideHint({ env }: Pick<Cli, 'env'>, path: string): string | undefined {
  const isOwn = [env['HOME'], process.cwd(), '..'].some((top) => path.startsWith(`${top}/`));
  if (!isOwn) return undefined;
  return printable(
    `muster: hint: ${path} was not uploaded; change to its directory, list the files by relative paths, and add --input {}`,
  );
}

/** A task starts in an empty directory, so it must create the directory of its result. */
function withDirectory({ words, script, isTypedScript }: Call, result = ''): Words {
  const directory = /^\w[\w./-]*(?=\/)/.exec(result)?.[0];
  const isCreated = /\bmkdir\b/.test(script) || script.startsWith('{');
  if (directory === undefined || !isTypedScript || isCreated) return words;
  return words.with(0, `mkdir -p ${directory}; ${words[0]}`);
}

function commandLine({ argv, env }: Pick<Cli, 'argv' | 'env'>, flags: Words, words: Words): string {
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
  const lists = marks.map(
    (at, number) => `${words[at]} ${listText(words.slice(at + 1, marks[number + 1]))}`,
  );
  return [commandName(), ...[...start, ...words.slice(0, marks[0])].map(quoted), ...lists].join(
    ' ',
  );
}

/** Shells leave placeholders alone, unless they contain a comma or a range. */
function quoted(word: string): string {
  return /^[\w{][\w{}./#-]*$/.test(word) && !word.includes('..') ? word : shellWords([word]);
}

/** Restores a glob such as `*.mov`, which the shell has expanded. */
function listText(items: Words): string {
  const [, directory = '', extension] =
    /^((?:\w[\w.-]*\/)*)[^/]*(\.\w+)$/.exec(items[0] ?? '') ?? [];
  if (extension !== undefined && items.length > 1) {
    const matches = namesIn(directory).filter(
      (it) => it.endsWith(extension) && !it.startsWith('.'),
    );
    const listed = new Set(items);
    if (matches.length === items.length && matches.every((name) => listed.has(directory + name)))
      return `${directory}*${extension}`;
  }
  return items.length > printedItemsMax ? 'SAME_ITEMS' : shellWords(items);
}

function namesIn(directory: string): Words {
  try {
    return readdirSync(directory || '.');
  } catch {
    return [];
  }
}
