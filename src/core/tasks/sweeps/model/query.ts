/** Filters and sorts the runs of a sweep by its columns. Every function throws INVALID_ARGUMENT. */

import { parseDuration } from '../../../../lib/duration.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { parseSize } from '../../../../lib/size.ts';
import { sweepLimits } from '../limits.ts';
import type { Cell, Column, Run } from './table.ts';

/** A name can be in the capitals of a table's heading, and can lack its unit, as `cpu` does for `cpu_ms`. */
function findColumn(columns: readonly Column[], name: string): Column {
  const found =
    columns.find((it) => it.name === name) ??
    columns.find((it) => it.name.toLowerCase() === name.toLowerCase()) ??
    columns.find((it) => it.unit !== undefined && it.name.startsWith(`${name.toLowerCase()}_`));
  if (found) return found;
  throw new MusterError('INVALID_ARGUMENT', `the table has no column '${name}'`, {
    details: `its columns are: ${columns.map((it) => it.name).join(', ')}`,
  });
}

type Key = string | number;

/** A column of text can still have numbers, such as `0.10` beside `none`. */
function keyOf(cell: Key): Key {
  const number = cell === '' ? Number.NaN : Number(cell);
  return Number.isFinite(number) ? number : cell;
}

const isLongInteger = (cell: Key): boolean =>
  typeof cell === 'string' && /^-?[1-9]\d{15,}$/.test(cell);

/** Puts `g9.2` before `g9.10`. */
const collator = new Intl.Collator('en', { numeric: true });

function compare(a: Key, b: Key): number {
  if (typeof a === 'number') return typeof b === 'number' ? a - b : -1;
  return typeof b === 'number' ? 1 : collator.compare(a, b);
}

/** @param sort Comma-separated names of columns. A leading `-` means descending. Empty cells come last. */
export function sorted(
  runs: readonly Run[],
  columns: readonly Column[],
  sort: string,
): readonly Run[] {
  return sort.split(',').reduceRight((inOrder, text) => {
    const sign = text.startsWith('-') ? -1 : 1;
    const { cellOf } = findColumn(columns, text.replace(/^[-+]/, '').trim());
    const filled = inOrder.flatMap((run) => {
      const cell = cellOf(run);
      return cell === null ? [] : { run, key: keyOf(cell) };
    });
    filled.sort((a, b) => sign * compare(a.key, b.key));
    return [...filled.map(({ run }) => run), ...inOrder.filter((run) => cellOf(run) === null)];
  }, runs);
}

function operandOf({ unit }: Column, text: string): Key {
  const key = keyOf(text);
  if (typeof key === 'number') return key;
  if (unit === 'ms') return parseDuration(text);
  return unit === 'bytes' ? parseSize(text) : text;
}

function testOf(column: Column, operator: string, text: string): (cell: Cell) => boolean {
  if (operator === '~') return (cell) => cell !== null && String(cell).includes(text);
  const operand = operandOf(column, text);
  if (column.kind === 'figure' && typeof operand !== 'number')
    throw new MusterError('INVALID_ARGUMENT', `${column.name} has numbers, but '${text}' is none`);
  // Several long integers round to the same number.
  const isEqual = (cell: Cell): boolean =>
    cell === text || (cell !== null && keyOf(cell) === operand && !isLongInteger(cell));
  if (operator === '!=') return (cell) => !isEqual(cell);
  if (operator.startsWith('=')) return isEqual;
  const sign = operator.startsWith('>') ? 1 : -1;
  return (cell) => {
    const key = cell === null ? null : keyOf(cell);
    if (key === null || typeof key !== typeof operand) return false;
    return sign * compare(key, operand) > 0 || (operator.endsWith('=') && isEqual(cell));
  };
}

/** @param filter Conditions such as `auc>0.8`, separated by commas. A run must meet all of them. */
export function filtered(
  runs: readonly Run[],
  columns: readonly Column[],
  filter: string,
): readonly Run[] {
  const conditions = filter.split(/,(?=[^,<>=!~]+[<>=!~])/);
  if (conditions.length > sweepLimits.conditionsMax)
    throw new MusterError(
      'INVALID_ARGUMENT',
      `a filter has at most ${sweepLimits.conditionsMax} conditions`,
    );
  return conditions.reduce((matching, condition) => {
    const [, name, operator = '', text = ''] =
      /^([^<>=!~]+)([<>=]=?|!=|~)(.*)$/s.exec(condition) ?? [];
    if (name === undefined)
      throw new MusterError('INVALID_ARGUMENT', `'${condition}' is not a condition`, {
        suggestion:
          "write a column, one of = != < <= > >= ~, and a value, in quotes for a shell: 'auc>0.8'",
      });
    const column = findColumn(columns, name.trim());
    const test = testOf(column, operator, text.trim());
    return matching.filter((run) => test(column.cellOf(run)));
  }, runs);
}
