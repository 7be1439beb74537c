/** Finds the `--input` and `--output` flags that a failed `muster map` lacks, and prints it with them. */
import { existsSync, readdirSync } from 'node:fs';
import { posix } from 'node:path';
import {
  type Element,
  fillPath,
  hasPlaceholder,
} from '../../core/tasks/arrays/model/placeholders.ts';
import { shellWords } from '../../lib/command-text.ts';
import { printable } from '../../lib/printable.ts';
import { type Cli, commandName } from '../cli.ts';
import { forgottenFiles } from '../tasks/notices.ts';
import { isFile } from '../tasks/prepare-spec.ts';

type Words = readonly string[];

export interface MapCall {
  /** The positional arguments, which end the command line: the command, and then the lists. */
  readonly words: Words;
  /** The command with its placeholders. */
  readonly script: string;
  /** The shell runs the words as they were typed, so another command can precede them. */
  readonly isTypedScript: boolean;
  readonly elements: readonly Element[];
  readonly hasOutputs: boolean;
  readonly readsStdin: boolean;
}

/** The number of items whose files are looked for. */
const checkedItemsMax = 1000;
/** The number of items that are printed from a list that no glob describes. */
const printedItemsMax = 50;

/** A word of a script, and the redirection or flag before it if that makes it a file to write. */
const scriptWord = /(>\s*|(?<=\s)(?:-o|--out[\w-]*)[\s=]+)?['"]?([^\s;&|<>()'"=]+)/g;
/** The last argument of these programs is their result, even if an earlier local run has left that file. */
const writesLastArgument = /^(ffmpeg|convert|magick|sox|cp)\s[^;&|<>]*$/;

/** Returns the hint, or undefined if the command mentions no local file outside `known`. */
export function correctedMap(
  cli: Pick<Cli, 'argv' | 'env'>,
  call: MapCall,
  known: Words,
): string | undefined {
  const elements = call.elements.slice(0, checkedItemsMax);
  const pathsOf = (template: string) =>
    elements.flatMap((element) => fillPath(template, element)).map((it) => posix.normalize(it));
  const templates = templatesOf(call.script);
  const local = templates
    .filter(({ text, isWritten }) => !isWritten && areLocal(pathsOf(text)))
    .map(({ text }) => text);
  // The task that has failed can be that of any item.
  const isSent = (text: string) =>
    call.elements.some((element) =>
      fillPath(text, element).some((path) => known.includes(posix.normalize(path))),
    );
  const missing = local.filter((text) => !isSent(text));
  const outside = missing.flatMap(pathsOf).find(isOutside);
  if (outside !== undefined) return outsideHint(cli, outside);
  const inputs = [...new Set([...missing, ...forgottenFiles([call.script], known, isFile)])];
  const [first] = inputs.flatMap(pathsOf);
  if (first === undefined) return undefined;

  // Earlier files may be temporary. Any that remain get a notice of their own.
  const result = templates.findLast(
    ({ text, isWritten }) =>
      !local.includes(text) && (isWritten || /\.\w+$/.test(text)) && !pathsOf(text).some(isOutside),
  )?.text;
  const flags = inputs.flatMap((input) => ['--input', input]);
  if (result !== undefined && !call.hasOutputs) flags.push('--output', result);
  const line = commandLine(cli, flags, withDirectory(call, result));
  const list = call.readsStdin ? ', with the same list on standard input' : '';
  return `muster: hint: ${printable(first)} was not uploaded; run this instead${list}:\n  ${printable(line)}`;
}

/** Returns the words with placeholders that can be paths. */
function templatesOf(script: string) {
  const words = [...script.matchAll(scriptWord)];
  const resultAt = writesLastArgument.test(script) ? words.length - 1 : -1;
  return words
    .map(([, mark, text = ''], at) => ({ text, isWritten: mark !== undefined || at === resultAt }))
    .filter(({ text }) => hasPlaceholder(text) && !/^-|[:$`*?\\]/.test(text));
}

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
function withDirectory({ words, script, isTypedScript }: MapCall, result = ''): Words {
  const directory = /^\w[\w./-]*(?=\/)/.exec(result)?.[0];
  const isCreated = /\bmkdir\b/.test(script) || script.startsWith('{');
  if (directory === undefined || !isTypedScript || isCreated) return words;
  return words.with(0, `mkdir -p ${directory}; ${words[0]}`);
}

function commandLine({ argv, env }: Pick<Cli, 'argv' | 'env'>, flags: Words, words: Words): string {
  // `--env NAME` has the same effect as a value from the shell, which can be a secret.
  const typed = argv.slice(0, -words.length).map((word, at) => {
    const [name = ''] = word.split('=');
    return /^(-e|--env)$/.test(argv[at - 1] ?? '') && word === `${name}=${env[name]}` ? name : word;
  });
  const start = typed.toSpliced(typed.indexOf('map') + 1, 0, ...flags);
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
