/** Splits a list of `muster map` into columns, for `--csv`, `--colsep` and `--header`. */

import { CsvError, parse } from 'csv-parse/sync';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { MusterError } from '../../lib/errors.ts';
import { invalidFlagValue } from '../command.ts';

type Words = readonly string[];

/** One item of a list. Lines are numbered from 1. */
export interface Row {
  readonly line: number;
  readonly cells: Words;
}

/** The separators that spreadsheets write. Excel uses a semicolon where the decimal mark is a comma. */
const csvSeparators: Words = [',', ';', '\t'];
/** The number of rows that decide between the separators. */
const sampleRows = 100;

/** Compiles the value of `--colsep`. Throws INVALID_ARGUMENT. */
export function columnPattern(text: string): RegExp {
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

/** Splits each item at `pattern`, and trims white space from the columns. Throws INVALID_ARGUMENT. */
export function splitColumns(rows: readonly Row[], pattern: RegExp, name: string): readonly Row[] {
  let total = 0;
  return rows.map(({ line, cells: [item = ''] }) => {
    // A capture group that did not match yields undefined.
    const parts: readonly (string | undefined)[] = item.split(
      pattern,
      taskLimits.listCellsMax + 1 - total,
    );
    total += parts.length;
    if (total > taskLimits.listCellsMax) throw tooManyCells(name);
    return { line, cells: parts.map((part = '') => part.trim()) };
  });
}

/**
 * Parses CSV (RFC 4180) whose lines end with LF. Rows without any value are left out, because spreadsheets
 * write them for formatted cells. Throws INVALID_ARGUMENT.
 */
export function parseCsv(text: string, colsep: string | undefined, name: string): readonly Row[] {
  // Excel's way to declare the separator.
  const declared = /^sep=(.)\n/.exec(text)?.[1];
  const body = declared === undefined ? text : text.slice(text.indexOf('\n'));
  const given = colsep?.replace(/^\\t$/, '\t').replace(/^\\(?=.$)/, '') ?? declared;
  if (given === '') throw invalid('--colsep is empty', 'use a separator such as ,');
  for (const one of given === undefined ? csvSeparators : [given]) {
    if (occursMoreThan(body, one, taskLimits.listCellsMax)) throw tooManyCells(name);
  }
  try {
    return csvRows(body, given ?? separatorOf(body, name));
  } catch (error) {
    if (!(error instanceof CsvError)) throw error;
    throw new MusterError('INVALID_ARGUMENT', `${name} is not valid CSV`, {
      details: error.message,
      suggestion: 'put a cell that contains a quote in quotes, and double its own: "5"" disk"',
    });
  }
}

function csvRows(text: string, delimiter: string, sampleSize?: number): readonly Row[] {
  const rows: Row[] = [];
  parse(text, {
    delimiter,
    record_delimiter: '\n',
    trim: true,
    relax_column_count: true,
    skip_records_with_empty_values: true,
    ...(sampleSize !== undefined && { to: sampleSize }),
    on_record: (cells: string[], { lines }) => {
      rows.push({ line: lines, cells });
      return null;
    },
  });
  return rows;
}

/** Returns the separator that splits the most rows. Throws if two of them split every row. */
function separatorOf(text: string, name: string): string {
  const shares = csvSeparators.map((separator) => splitShare(text, separator));
  const complete = csvSeparators.filter((_, at) => shares[at] === 1);
  if (complete.length > 1) {
    const flags = complete.map((one) => `--colsep '${one.replace('\t', String.raw`\t`)}'`);
    throw invalid(`the column separator of ${name} is ambiguous`, `add ${flags.join(' or ')}`);
  }
  const best = Math.max(...shares);
  return (best >= 0.5 && csvSeparators[shares.indexOf(best)]) || ',';
}

/** The share of the first rows that have several columns with this separator. */
function splitShare(text: string, separator: string): number {
  try {
    const rows = csvRows(text, separator, sampleRows);
    return rows.filter(({ cells }) => cells.length > 1).length / Math.max(1, rows.length);
  } catch {
    // With the wrong separator, quotes appear in the middle of cells.
    return 0;
  }
}

/** Counts without allocating, so that an oversized list is rejected before it is split. */
export function occursMoreThan(text: string, part: string, countMax: number): boolean {
  let count = 0;
  for (let at = text.indexOf(part); at >= 0; at = text.indexOf(part, at + 1)) {
    if (++count > countMax) return true;
  }
  return false;
}

/** Rejects a title above the table, and a row whose width differs from that of the first. */
export function checkShape(
  rows: readonly Row[],
  name: string,
  { csv, header }: { readonly csv?: boolean; readonly header?: boolean },
): void {
  const [first, second] = rows;
  if (!first || !second) return;
  const filled = ({ cells }: Row) => cells.filter((cell) => cell !== '').length;
  // A spreadsheet pads a title with empty cells, up to the width of the table.
  if (header && first.cells[0] !== '' && filled(first) === 1 && filled(second) > 1) {
    throw invalid(
      `line ${first.line} of ${name} has one column, but line ${second.line} has ${filled(second)}`,
      'remove any title above the header, and give every column a name',
    );
  }
  const other = rows.find(({ cells }) => cells.length !== first.cells.length);
  if (!other) return;
  const count = other.cells.length === 1 ? 'one column' : `${other.cells.length} columns`;
  throw invalid(
    `line ${other.line} of ${name} has ${count}, but line ${first.line} has ${first.cells.length}`,
    csv
      ? 'remove any title or note, quote cells that contain the separator, or choose it with --colsep'
      : 'give every line the same columns; if cells are in quotes, add --csv',
  );
}

function tooManyCells(name: string): MusterError {
  return invalid(`${name} has more than ${taskLimits.listCellsMax} cells`, 'split the list');
}

function invalid(message: string, suggestion: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', message, { suggestion });
}
