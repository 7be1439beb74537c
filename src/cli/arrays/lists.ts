/** Reads the lists of `muster map` and combines them into the values of each task, as GNU parallel does. */

import { taskLimits } from '../../domain/tasks/limits.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Cli } from '../cli.ts';
import { invalidFlagValue } from '../command.ts';
import { canPrompt, readFileArgument, readStdin } from '../prompt.ts';

type Words = readonly string[];

export interface ListOptions {
  readonly argFile?: Words;
  readonly null?: boolean;
  readonly colsep?: string;
  readonly maxArgs?: number;
  readonly xapply?: boolean;
}

/** One list, given as arguments or as a file. A linked list is paired with the list before it. */
export type Source = { readonly isLinked: boolean } & (
  | { readonly words: Words }
  | { readonly file: string }
);

const separator = /^::::?\+?$/;
const stdinName = '-';

/** Splits the arguments at `:::`, `:::+`, `::::` and `::::+`. The files of `--arg-file` come first. */
export function splitArguments(
  words: Words,
  { argFile = [] }: ListOptions,
): { readonly command: Words; readonly sources: readonly Source[] } {
  const marks = [...words.keys()].filter((at) => separator.test(words[at] ?? ''));
  const given = marks.flatMap((at, number): Source[] => {
    const [mark = '', ...rest] = words.slice(at, marks[number + 1]);
    const isLinked = mark.endsWith('+');
    if (isLinked && number === 0) {
      throw invalid(`${mark} must follow another list`, `start the first list with ::: or ::::`);
    }
    if (!mark.startsWith('::::')) return [{ isLinked, words: rest }];
    if (rest.length === 0) throw invalid(`${mark} requires a file`, 'use - for standard input');
    return rest.map((file) => ({ isLinked, file }));
  });
  const files = argFile.map((file) => ({ isLinked: false, file }));
  return { command: words.slice(0, marks[0]), sources: [...files, ...given] };
}

/** Returns the values of each task. Without sources, reads standard input. Throws INVALID_ARGUMENT. */
export async function readRows(
  cli: Cli,
  given: readonly Source[],
  options: ListOptions,
): Promise<readonly Words[]> {
  const { colsep, maxArgs = 1, xapply = false } = options;
  const pattern = colsep === undefined ? undefined : columnSeparator(colsep);
  const sources = given.length > 0 ? given : [{ isLinked: false, file: stdinName }];
  if (sources.filter((source) => 'file' in source && source.file === stdinName).length > 1) {
    throw invalid('only one list can be read from standard input', 'put the others in files');
  }
  const lists: Words[] = [];
  for (const source of sources) lists.push(await readList(cli, source, options.null ? '\0' : '\n'));
  if (lists.every((list) => list.length === 0)) return [];
  const empty = lists.findIndex((list) => list.length === 0);
  if (empty >= 0) {
    throw invalid(
      `list ${empty + 1} of ${lists.length} is empty`,
      'add an item, or remove the list',
    );
  }
  const axes = xapply ? [] : link(lists, sources);
  if (lists.length > 1) checkSize(cli, xapply ? cycledSize(lists) : productSize(axes));
  const rows = xapply ? cycle(lists) : product(axes);
  const split = pattern ? rows.map((row) => row.flatMap((item) => columns(item, pattern))) : rows;
  if (maxArgs === 0) return split.map(() => []);
  return Array.from({ length: Math.ceil(split.length / maxArgs) }, (_, at) =>
    split.slice(at * maxArgs, (at + 1) * maxArgs).flat(),
  );
}

async function readList(cli: Cli, source: Source, delimiter: string): Promise<Words> {
  if ('words' in source) return source.words.flatMap((word) => word.split(delimiter));
  if (cli.remoteCaller !== null) {
    throw invalid('local files cannot be read', 'pass the items as arguments: COMMAND ::: a b c');
  }
  const isStdin = source.file === stdinName;
  if (isStdin && canPrompt(cli)) {
    await cli.note('enter one item per line, then press Ctrl-D; or pass the items after :::');
  }
  const text = utf8(await (isStdin ? readStdin() : readFileArgument(source.file)));
  if (delimiter !== '\0' && text.includes('\0')) {
    throw invalid('the list contains NUL characters', 'if they separate the items, add --null');
  }
  return text === '' ? [] : (text.endsWith(delimiter) ? text.slice(0, -1) : text).split(delimiter);
}

function utf8(bytes: Uint8Array): string {
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch {
    throw invalid('the list is not valid UTF-8', 'convert the list: iconv -f LATIN1 -t UTF-8 FILE');
  }
}

/** The number of combinations, and an upper bound on their mean size. */
interface Size {
  readonly count: number;
  readonly rowBytes: number;
}

const bytesOf = (items: readonly unknown[]) => JSON.stringify(items).length;

/** Every row of an axis occurs equally often. Items that pairing has dropped do not count. */
function productSize(axes: readonly (readonly Words[])[]): Size {
  return {
    count: axes.reduce((total, { length }) => total * length, 1),
    rowBytes: axes.reduce((sum, axis) => sum + bytesOf(axis.flat()) / axis.length, 0),
  };
}

function cycledSize(lists: readonly Words[]): Size {
  const count = Math.max(...lists.map((list) => list.length));
  const totals = lists.map((list) => bytesOf(list) * Math.ceil(count / list.length));
  return { count, rowBytes: totals.reduce((sum, bytes) => sum + bytes, 0) / count };
}

/** Rejects combinations that would exhaust memory, before they are built. */
function checkSize(cli: Cli, { count, rowBytes }: Size): void {
  const { arrayElementsMax, arrayListsBytesMax, remoteCombinationsBytesMax } = taskLimits;
  const bytesMax = cli.remoteCaller === null ? arrayListsBytesMax : remoteCombinationsBytesMax;
  const countMax = Math.min(arrayElementsMax, Math.floor(bytesMax / rowBytes));
  if (count <= countMax) return;
  throw invalid(
    `the lists have ${count} combinations; the limit for items of this size is ${countMax}`,
    'shorten the lists, or pair them with :::+',
  );
}

/** Pairs each linked list with the list before it, up to the end of the shorter one. */
function link(lists: readonly Words[], sources: readonly Source[]): readonly (readonly Words[])[] {
  const axes: Words[][] = [];
  for (const [at, list] of lists.entries()) {
    const rows = sources[at]?.isLinked ? axes.pop() : undefined;
    axes.push(list.slice(0, rows?.length).map((item, row) => [...(rows?.[row] ?? []), item]));
  }
  return axes;
}

/** Returns every combination. The last axis varies fastest. */
function product(axes: readonly (readonly Words[])[]): readonly Words[] {
  return axes.reduce((rows, axis) => rows.flatMap((row) => axis.map((next) => row.concat(next))));
}

/** Pairs all lists, and repeats the shorter ones. */
function cycle(lists: readonly Words[]): readonly Words[] {
  const length = Math.max(...lists.map((list) => list.length));
  return Array.from({ length }, (_, at) => lists.map((list) => list[at % list.length] ?? ''));
}

function columnSeparator(text: string): RegExp {
  const rejected = (details: string) =>
    invalidFlagValue('--colsep', text, {
      details,
      suggestion: String.raw`use a JavaScript regular expression, such as , or '\t' or '\|' or ' +'`,
    });
  let pattern: RegExp;
  try {
    // Unicode mode rejects the escapes and classes that only Perl has, instead of matching them literally.
    pattern = new RegExp(text, 'u');
  } catch {
    throw rejected('the regular expression is invalid');
  }
  if (pattern.test('')) throw rejected('the regular expression matches the empty string');
  return pattern;
}

/** Splits an item into columns, and trims ASCII white space from each. */
function columns(item: string, pattern: RegExp): Words {
  // A capture group that did not match yields undefined.
  const parts: readonly (string | undefined)[] = item.split(pattern);
  return parts.map((part = '') => part.replace(/^[ \t-\r]+|[ \t-\r]+$/g, ''));
}

function invalid(message: string, suggestion: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', message, { suggestion });
}
