/** The handler of `muster map`, which implements a subset of GNU parallel and rejects the rest. */

import { readFileSync, statSync } from 'node:fs';
import { basename } from 'node:path';
import {
  type Element,
  fillArgument,
  fillPath,
  hasPlaceholder,
  parseScript,
  placeholdersOf,
  positionOf,
  quoteWord,
  scriptText,
  shells,
} from '../../core/tasks/arrays/model/placeholders.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Cli } from '../cli.ts';
import { parseVariables } from '../tasks/env-file.ts';
import type { RunOptions } from '../tasks/spec.ts';
import { runJobArray } from './actions.ts';
import { runBatch } from './batch.ts';
import { withPositions } from './column-names.ts';
import { type ListOptions, readTable, splitArguments } from './lists.ts';
import type { ShareOptions } from './share/submit.ts';
import { usedExports, withFunctions } from './shell-exports.ts';

type Words = readonly string[];

interface MapOptions extends Omit<RunOptions, 'tag'>, ListOptions, ShareOptions {
  readonly tag?: boolean;
  readonly quote?: boolean;
  readonly shell?: string;
  readonly dryRun?: boolean;
}

/** Runs one task for each item of a list, or for each combination of the items of several lists. */
export async function map(cli: Cli, words: Words, given: MapOptions): Promise<number> {
  const { typed, mapOptions, sources, table } = await resolveColumnNames(cli, words, given);
  const { command, ...implied } = mapOptions.quote ? { command: typed } : withWholeScript(typed);
  const { tag: isTagged = false, ...options }: MapOptions = { ...mapOptions, ...implied };
  const { input = [], output = [], maxArgs = 1 } = options;
  rejectUnsupportedFlags(options);
  if (options.share === undefined) rejectShareFlags(options);
  rejectUnsupportedSyntax([...command, command.join(' '), ...input, ...output]);
  if (options.array !== undefined) {
    if (sources.length > 0) throw invalid('--array cannot be used with a list of items');
    return await mapIndexes(cli, command, options);
  }
  const isShell = !options.quote || command.length === 0;
  const isComplete = command.some(hasPlaceholder) || (maxArgs === 0 && !isShell);
  const template = isComplete ? command : [...command, '{}'];
  const script = template.join(' ');
  if (isShell) rejectEscapedPlaceholders(script);
  const commandOf = async () =>
    isShell ? await inShell(cli, script, options) : { command: template };
  if (options.share !== undefined) {
    const { command: taskCommand, ...variables } = await commandOf();
    const call = { command: taskCommand, isShell, script, sources, isTagged };
    const { mapShare } = await import('./share/submit.ts');
    return await mapShare(cli, call, { ...options, ...variables });
  }

  const { rows } = table ?? (await readTable(cli, sources, options));
  if (rows.length === 0) {
    await cli.note('muster: the list is empty; nothing to do');
    return 0;
  }
  const elements = rows.map((values, at) => ({ values, index: at + 1 }));
  checkPositions([...template, ...input, ...output], rows, maxArgs * Math.max(1, sources.length));
  checkOutputNames(output, elements);
  const tagOf = (index: number) => (isTagged ? `${rows[index - 1]?.join(' ') ?? ''}\t` : '');
  if (options.dryRun) {
    const parsed = parseScript(script);
    for (const element of elements) {
      const line = isShell ? scriptText(parsed, element) : commandLine(template, element);
      await cli.out.writeTaskOutput(Buffer.from(`${tagOf(element.index)}${line}\n`));
    }
    return 0;
  }

  const { command: taskCommand, ...variables } = await commandOf();
  const call = { words, script, elements, readsStdin: sources.length === 0 };
  return await runBatch(
    cli,
    { command: taskCommand, isShell, call, tagOf },
    { ...options, ...variables },
  );
}

/** With `--header`, reads the lists, because the command and the paths cannot be interpreted without them. */
async function resolveColumnNames(cli: Cli, words: Words, options: MapOptions) {
  const { command, sources } = splitArguments(words, options);
  if (!options.header) return { typed: command, mapOptions: options, sources };
  const table = await readTable(cli, sources, options);
  const resolve = (templates: Words = []) =>
    templates.map((one) =>
      table.header.names.length > 0 ? withPositions(one, table.header) : one,
    );
  const { input, output } = options;
  const paths = {
    ...(input && { input: resolve(input) }),
    ...(output && { output: resolve(output) }),
  };
  return { typed: resolve(command), mapOptions: { ...options, ...paths }, sources, table };
}

/**
 * Keeps the script of `sh -c SCRIPT` or `python3 -c SCRIPT` in one piece. GNU parallel joins the words, which
 * passes only the script's first word to the interpreter, unless the script has a second pair of quotes.
 */
function withWholeScript(command: Words): { command: Words } & Pick<MapOptions, 'shell' | 'quote'> {
  const [program = '', flag = '', script = ''] = command;
  const name = basename(program);
  const isShell = shells.includes(name);
  const takesScript =
    isShell || /^python[\d.]*$/.test(name)
      ? /^-[a-z]*c$/.test(flag)
      : /^(perl|ruby|node|Rscript)$/.test(name) && /^-[a-z]*e$/.test(flag);
  if (!takesScript || /^['"]/.test(script) || !/[\s(]/.test(script)) return { command };
  if (!isShell || !hasPlaceholder(script)) return { command, quote: true };
  // Only `map`'s own shell receives the items as data.
  if (command.length === 3 && /^-[eux]*c$/.test(flag))
    return {
      command: [flag === '-c' ? script : `set ${flag.slice(0, -1)}; ${script}`],
      shell: name,
    };
  throw invalid(
    `a placeholder in the script of ${name} ${flag} would run the items as code`,
    'write "$1" in the script, and pass _ {} after it',
  );
}

function commandLine(template: Words, element: Element): string {
  const words = template.flatMap((word) => fillArgument(word, element));
  return words.map(quoteWord).join(' ');
}

async function mapIndexes(
  cli: Cli,
  words: Words,
  options: Omit<MapOptions, 'tag'>,
): Promise<number> {
  const { input = [], output = [] } = options;
  if (words.length === 0 || [...words, ...input, ...output].some(hasPlaceholder)) {
    throw invalid(
      '--array requires a command without {} placeholders',
      "use $MUSTER_INDEX instead: muster map --array 1-9 'echo $MUSTER_INDEX'",
    );
  }
  const { command, ...variables } = options.quote
    ? { command: words }
    : await inShell(cli, words.join(' '), options);
  return await runJobArray(cli, command, { ...options, ...variables });
}

/** Returns the command and the `--env` flags for a script, and warns about the exports that it lacks. */
async function inShell(cli: Cli, script: string, options: Omit<MapOptions, 'tag'>) {
  const { env = [], secret = [], envFrom = [] } = options;
  const fromFiles = cli.remoteCaller ? [] : envFrom.flatMap(namesInFile);
  const passed = [...env, ...secret, ...fromFiles].map((flag) => flag.replace(/=.*/s, ''));
  const missing = usedExports(script, cli.env).filter((name) => !passed.includes(name));
  if (missing.length > 0)
    await cli.note(
      `muster: warning: tasks do not inherit what your shell exports; add ${missing.map((name) => `--env ${name}`).join(' ')}`,
    );
  const { flags, prelude } = withFunctions(env, cli.env);
  if (prelude !== '' && parseScript(script).isCode)
    throw invalid(
      'a function cannot be passed to items that are commands',
      "use the command 'eval {}'",
    );
  const shell = prelude === '' ? await shellOf(cli, options) : 'bash';
  return { command: [shell, '-c', prelude + script], env: flags };
}

/** Skips a pipe, which can be read only once. */
function namesInFile(path: string): Words {
  if (!statSync(path, { throwIfNoEntry: false })?.isFile()) return [];
  return Object.keys(parseVariables(readFileSync(path), path));
}

/** Returns the shell's name without a directory, because its path can differ between nodes. */
async function shellOf(
  cli: Cli,
  { shell, image }: Pick<MapOptions, 'shell' | 'image'>,
): Promise<string> {
  if (shell !== undefined) return shell;
  // Use `sh` with an image, because many images contain no other shell.
  if (image !== undefined) return 'sh';
  const name = basename(cli.env.PARALLEL_SHELL || cli.env.SHELL || 'sh');
  if (shells.includes(name)) return name;
  await cli.note(`muster: the shell ${name} is not supported; using sh (choose one with --shell)`);
  return 'sh';
}

/** Rejects the values that only make sense with GNU parallel's meaning of a flag. */
function rejectUnsupportedFlags(options: Omit<MapOptions, 'tag'>): void {
  const { link, workdir, outputDir, resume, checkpoint } = options;
  if (resume !== undefined && checkpoint === undefined) {
    throw invalid(
      '--resume continues from a checkpoint, and requires --checkpoint',
      'to skip finished items as --resume does in GNU parallel, use --reuse',
    );
  }
  const notService = link?.find((value) => !/^[^\s:]+:\d/.test(value));
  if (notService !== undefined) {
    throw invalid(
      `--link takes a service and a port, such as db:5432, but got '${notService}'`,
      'to pair lists as --link does in GNU parallel, use --xapply or :::+',
    );
  }
  if (workdir === '...' || [workdir ?? '', outputDir ?? ''].some(hasPlaceholder)) {
    throw invalid(
      '--workdir and --output-dir take a fixed path, without placeholders or ...',
      "change the directory in the command: muster map 'cd {} && make'",
    );
  }
}

/** Rejects the flags that need a batch which runs without this command. */
function rejectShareFlags(options: Omit<MapOptions, 'tag'>): void {
  const { every, overlap, missed, outputShare, outputDir, detach } = options;
  if ((every ?? overlap ?? missed) !== undefined)
    throw invalid(
      'a scheduled batch requires --share, because it runs without this machine',
      "share the directory with muster shares create, and run: muster map --share NAME --every … ::: '**/*.jpg'",
    );
  if (outputShare !== undefined) throw invalid('--output-share requires --share');
  if (outputDir !== undefined && detach)
    throw invalid(
      '--output-dir cannot be used with --detach',
      'download the files later with: muster fetch ID --into DIRECTORY',
    );
}

const useShell = 'compute the value in the shell instead';
/** Syntax that GNU parallel interprets and Muster does not, with the alternative. */
const unsupportedSyntax: readonly (readonly [RegExp, string])[] = [
  [
    /\{(-?\d+)?%\}|\bPARALLEL_JOBSLOT\b/,
    'there are no job slots; use {#}, or --gpus to assign GPUs',
  ],
  [/\{(-?\d+)?=.{0,1000}=\}/s, `Perl expressions are not evaluated; ${useShell}`],
  [/\{(-?\d+)?(\+\/|\+\.{1,3}|\/?\.{2,3}|##)\}/, `--plus is not implemented; ${useShell}`],
  [/\{-?\d+#\}|\bPARALLEL_SEQ\b/, 'use {#} for the number of the task'],
  [/\{-?0\d*(\.|\/|\/\/|\/\.)?\}/, 'positions start at {1} and have no leading zeros'],
  [/\$\{-?\d+(\.|\/|\/\/|\/\.)?\}/, 'write $1 for a shell parameter, or {1} for a value'],
];

function rejectUnsupportedSyntax(templates: Words): void {
  for (const [pattern, suggestion] of unsupportedSyntax) {
    const found = templates.map((template) => pattern.exec(template)?.[0]).find(Boolean);
    if (found) throw invalid(`unsupported GNU parallel syntax: ${found}`, suggestion);
  }
}

/** GNU parallel would apply the `$` or `\` to the value, which Muster does not let the shell parse. */
function rejectEscapedPlaceholders(script: string): void {
  for (const { before, word, opener } of parseScript(script).slots) {
    const last = opener === "'" ? '' : before.replace(/\\./gs, '_').slice(-1);
    if (last !== '$' && last !== '\\') continue;
    throw invalid(
      `unsupported GNU parallel syntax: ${last}${word}`,
      `remove the ${last}, or write \\${last} for a literal one`,
    );
  }
}

/**
 * Rejects a position that no task has a value for, which GNU parallel would replace with nothing.
 * @param batchWidth The number of values in a full batch. The lists may be too short to fill one.
 */
function checkPositions(templates: Words, rows: readonly Words[], batchWidth: number): void {
  const widest = rows.reduce((most, row) => Math.max(most, row.length), 0);
  if (widest > taskLimits.itemValuesMax) {
    throw invalid(
      `a task would have ${widest} values; the limit is ${taskLimits.itemValuesMax}`,
      'use a smaller --max-args, or fewer columns',
    );
  }
  const width = Math.max(widest, batchWidth);
  const word = templates
    .flatMap(placeholdersOf)
    .find((it) => Math.abs(positionOf(it) ?? 0) > width);
  if (word === undefined) return;
  throw invalid(
    `${word} has no value: the highest position is ${width}`,
    'add a list, --csv or --colsep; in a regular expression, write {3,3} instead of {3}',
  );
}

/** Outputs that all have placeholders are downloaded to one directory, so their names must differ. */
function checkOutputNames(templates: Words, elements: readonly Element[]): void {
  if (!templates.every(hasPlaceholder)) return;
  const names = templates.filter((template) => !/[*?[]/.test(template));
  const writers = new Map<string, number>();
  for (const element of elements) {
    for (const path of names.flatMap((name) => fillPath(name, element))) {
      const first = writers.get(path) ?? element.index;
      writers.set(path, first);
      if (first === element.index) continue;
      throw invalid(
        `tasks ${first} and ${element.index} would both download '${path}'`,
        'use {#}, or the position of every list, in the name of the output',
      );
    }
  }
}

function invalid(message: string, suggestion?: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', message, { suggestion });
}
