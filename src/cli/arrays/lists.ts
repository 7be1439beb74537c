/** Reads the lists of `muster map` and combines them into the values of each task, as GNU parallel does. */

import { taskLimits } from '../../domain/tasks/limits.ts';
import { MusterError } from '../../lib/errors.ts';
import { decodeExactly, decodeText } from '../../lib/text.ts';
import type { Cli } from '../cli.ts';
import { canPrompt, readFileArgument, readStdin } from '../prompt.ts';
import type { Header } from './column-names.ts';
import {
  checkShape,
  columnPattern,
  occursMoreThan,
  parseCsv,
  type Row,
  splitColumns,
} from './columns.ts';

type Words = readonly string[];

export interface ListOptions {
  readonly argFile?: Words;
  readonly null?: boolean;
  readonly colsep?: string;
  readonly csv?: boolean;
  readonly header?: boolean;
  readonly maxArgs?: number;
  readonly xapply?: boolean;
}

/** One list, given as arguments or as a file. A linked list is paired with the list before it. */
export type Source = { readonly isLinked: boolean } & (
  | { readonly words: Words }
  | { readonly file: string }
);

/** The values of each task, and with `--header` their names. */
export interface Table {
  readonly rows: readonly Words[];
  readonly header: Header;
}

/** The items of one list, each split into its columns. */
type List = readonly Words[];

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

/** Reads and combines the lists. Without sources, reads standard input. Throws INVALID_ARGUMENT. */
export async function readTable(
  cli: Cli,
  given: readonly Source[],
  options: ListOptions,
): Promise<Table> {
  const sources = given.length > 0 ? given : [{ isLinked: false, file: stdinName }];
  if (sources.filter((source) => 'file' in source && source.file === stdinName).length > 1) {
    throw invalid('only one list can be read from standard input', 'put the others in files');
  }
  const { colsep, csv, header, xapply } = options;
  const pattern = colsep === undefined || csv ? undefined : columnPattern(colsep);
  const lists: List[] = [];
  const names: string[] = [];
  const origins: string[] = [];
  for (const [at, source] of sources.entries()) {
    const name = 'file' in source ? nameOf(source.file) : `list ${at + 1}`;
    const isPaired = sources.length > 1 && (xapply || source.isLinked || sources[at + 1]?.isLinked);
    const items = await readList(cli, source, name, { ...options, isPaired });
    // As in GNU parallel, a header alone splits at tabs.
    const hasTabs = header && !csv && items[0]?.cells[0]?.includes('\t');
    const splitter = pattern ?? (hasTabs ? /\t/ : undefined);
    const rows = splitter ? splitColumns(items, splitter, name) : items;
    checkShape(rows, name, options);
    const [first] = rows;
    if (header && first) {
      names.push(...first.cells.slice(0, taskLimits.itemValuesMax));
      origins.push(`line ${first.line} of ${name}`);
    }
    lists.push(rows.slice(header ? 1 : 0).map(({ cells }) => cells));
  }
  const rows = combine(cli, lists, sources, options);
  return { rows, header: { names, origin: origins.join(' and ') } };
}

function combine(
  cli: Cli,
  lists: readonly List[],
  sources: readonly Source[],
  { maxArgs = 1, xapply = false }: ListOptions,
): readonly Words[] {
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
  if (maxArgs === 0) return rows.map(() => []);
  if (maxArgs === 1) return rows;
  return Array.from({ length: Math.ceil(rows.length / maxArgs) }, (_, at) =>
    rows.slice(at * maxArgs, (at + 1) * maxArgs).flat(),
  );
}

const nameOf = (file: string) => (file === stdinName ? 'standard input' : file);
const numbered = (items: Words) => items.map((item, at): Row => ({ line: at + 1, cells: [item] }));

async function readList(
  cli: Cli,
  source: Source,
  name: string,
  options: ListOptions & { readonly isPaired: boolean | undefined },
): Promise<readonly Row[]> {
  if ('words' in source) {
    // `::: $(cat list.txt)` leaves the CR of a Windows line end in each word.
    const items = source.words.flatMap((word) =>
      options.null ? [word] : word.replace(/\r$/, '').split(/\r?\n/),
    );
    return options.csv ? parseCsv(items.join('\n'), options.colsep, name) : numbered(items);
  }
  const bytes = await readBytes(cli, source.file);
  const [text, end] = options.null
    ? [decodeExactly(bytes, name), '\0']
    : [decodeText(bytes, name, 'save it as UTF-8; if NUL separates the items, add --null'), '\n'];
  // One more line may be the header.
  if (occursMoreThan(text, end, taskLimits.arrayElementsMax + (options.header ? 1 : 0))) {
    throw invalid(`${name} has more than ${taskLimits.arrayElementsMax} items`, 'split the list');
  }
  if (options.csv) return parseCsv(text, options.colsep, name);
  const rows = numbered(text.split(end));
  if (options.null) return rows.at(-1)?.cells[0] === '' ? rows.slice(0, -1) : rows;
  const isFilled = ({ cells: [item = ''] }: Row) => item.trim() !== '';
  // In a paired list, an empty line keeps the later lines with their partners.
  if (options.isPaired) return text === '' || text.endsWith(end) ? rows.slice(0, -1) : rows;
  const filled = rows.filter(isFilled);
  const skipped = rows.find((row) => !isFilled(row) && row.line < (filled.at(-1)?.line ?? 0));
  if (skipped) await cli.note(`muster: skipping empty lines, from line ${skipped.line} of ${name}`);
  return filled;
}

async function readBytes(cli: Cli, file: string): Promise<Uint8Array> {
  if (cli.remoteCaller !== null) {
    throw invalid('local files cannot be read', 'pass the items as arguments: COMMAND ::: a b c');
  }
  if (file !== stdinName) return await readFileArgument(file, file, taskLimits.arrayListsBytesMax);
  if (canPrompt(cli))
    await cli.note('enter one item per line, then press Ctrl-D; or pass the items after :::');
  return await readStdin(taskLimits.arrayListsBytesMax);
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

function cycledSize(lists: readonly List[]): Size {
  const count = Math.max(...lists.map((list) => list.length));
  const totals = lists.map((list) => bytesOf(list.flat()) * Math.ceil(count / list.length));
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
function link(lists: readonly List[], sources: readonly Source[]): readonly List[] {
  const axes: Words[][] = [];
  for (const [at, list] of lists.entries()) {
    const rows = sources[at]?.isLinked ? axes.pop() : undefined;
    axes.push(list.slice(0, rows?.length).map((item, row) => [...(rows?.[row] ?? []), ...item]));
  }
  return axes;
}

/** Returns every combination. The last axis varies fastest. */
function product(axes: readonly (readonly Words[])[]): readonly Words[] {
  return axes.reduce((rows, axis) => rows.flatMap((row) => axis.map((next) => row.concat(next))));
}

/** Pairs all lists, and repeats the shorter ones. */
function cycle(lists: readonly List[]): readonly Words[] {
  const length = Math.max(...lists.map((list) => list.length));
  return Array.from({ length }, (_, at) => lists.flatMap((list) => list[at % list.length] ?? []));
}

function invalid(message: string, suggestion: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', message, { suggestion });
}
