/** Sorting and CSV export of table rows. */

type Sortable = string | number | null;

const collator = new Intl.Collator('en', { numeric: true, sensitivity: 'base' });

/**
 * Sorts rows by a value. Null values come last in both directions. Rows of a group stay together,
 * and groups are ordered by their first row after sorting.
 */
export function sortRows<Row>(
  rows: readonly Row[],
  valueOf: (row: Row) => Sortable,
  isDescending: boolean,
  groupOf?: (row: Row) => string,
): readonly Row[] {
  const direction = isDescending ? -1 : 1;
  const sorted = rows
    .map((row) => ({ row, value: valueOf(row) }))
    .sort((left, right) => compare(left.value, right.value, direction))
    .map(({ row }) => row);
  if (groupOf === undefined) return sorted;
  return [...Map.groupBy(sorted, groupOf).values()].flat();
}

function compare(left: Sortable, right: Sortable, direction: number): number {
  if (left === null || right === null) return Number(left === null) - Number(right === null);
  if (typeof left === 'number' && typeof right === 'number') return direction * (left - right);
  return direction * collator.compare(String(left), String(right));
}

/** Formats a table as CSV (RFC 4180), with cells escaped against formula injection. */
export function toCsv(
  header: readonly string[],
  rows: readonly (readonly (string | number | null)[])[],
): string {
  return [header, ...rows].map((row) => `${row.map(field).join(',')}\r\n`).join('');
}

function field(value: string | number | null): string {
  if (value === null) return '';
  if (typeof value === 'number') return String(value);
  // Spreadsheets interpret cells that start with these characters as formulas.
  const text = /^[\s]*[=+\-@\t\r|%]/.test(value) ? `'${value}` : value;
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}
