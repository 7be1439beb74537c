/** Filters and sorts the rows of a list, on the server and in the console. */
import { compareNames } from './compare-names.ts';
import { MusterError } from './errors.ts';
import { type Fields, type Filter, parseFilter, parseTerms } from './filter.ts';

export type Sortable = string | number | null;

/**
 * Sorts rows by a value. Null values come last in both directions.
 */
export function sortRows<Row>(
  rows: readonly Row[],
  valueOf: (row: Row) => Sortable,
  isDescending: boolean,
): readonly Row[] {
  const direction = isDescending ? -1 : 1;
  return rows
    .map((row) => ({ row, value: valueOf(row) }))
    .sort((left, right) => compare(left.value, right.value, direction))
    .map(({ row }) => row);
}

function compare(left: Sortable, right: Sortable, direction: number): number {
  if (left === null || right === null) return Number(left === null) - Number(right === null);
  if (typeof left === 'number' && typeof right === 'number') return direction * (left - right);
  return direction * compareNames(String(left).toLowerCase(), String(right).toLowerCase());
}

/** The value of each column of a list, by the key that filters and sort orders use. */
export type ColumnValues<Row> = Readonly<Record<string, (row: Row) => Sortable>>;

/** Limits the work per row, because a term without a field is compared with every column. */
const termsMax = 12;
export const filterLengthMax = 512;

/** Like `parseFilter`, but also enforces the limits of a filter that the server evaluates. */
export function parseListFilter<Row>(text: string, fields: Fields<Row>): Filter<Row> {
  if (text.length <= filterLengthMax && parseTerms(text).length <= termsMax)
    return parseFilter(text, fields);
  const problem = `a filter can have at most ${termsMax} terms and ${filterLengthMax} characters`;
  return { ok: false, problem };
}

/**
 * Compiles a filter and a sort order to a function that returns the matching rows in that order.
 * Rows with equal values keep their order.
 * @param query `sort` is the key of a column, with a leading `-` for descending order.
 * @throws INVALID_ARGUMENT if the filter or the sort order is invalid.
 */
export function compileListQuery<Row>(
  { filter: text = '', sort }: { readonly filter?: string; readonly sort?: string },
  columns: ColumnValues<Row>,
  fields: Fields<Row> = columns,
): (rows: readonly Row[]) => readonly Row[] {
  const filter = parseListFilter(text, fields);
  if (!filter.ok)
    throw new MusterError('INVALID_ARGUMENT', 'invalid filter', { details: filter.problem });
  if (sort === undefined) return (rows) => rows.filter(filter.matches);
  const key = sort.replace(/^-/, '');
  const valueOf = Object.hasOwn(columns, key) ? columns[key] : undefined;
  if (valueOf === undefined) {
    throw new MusterError('INVALID_ARGUMENT', `cannot sort by ${JSON.stringify(key)}`, {
      suggestion: `use one of ${Object.keys(columns).join(', ')}`,
    });
  }
  return (rows) => sortRows(rows.filter(filter.matches), valueOf, sort.startsWith('-'));
}
