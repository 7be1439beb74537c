import { stringify } from 'csv-stringify/sync';
import { printable } from '../../lib/printable.ts';
import type { Column, Value } from './column.ts';

/** Text stays on its line; numbers stay numbers, so that a minus is not taken for a formula. */
function cell(value: Value): string | number {
  if (typeof value === 'number') return value;
  return value === null ? '' : printable(String(value));
}

function records<Row>(columns: readonly Column<Row>[], rows: readonly Row[]) {
  return [
    columns.map(({ key }) => key),
    ...rows.map((row) => columns.map((column) => cell(column.value(row)))),
  ];
}

/**
 * CSV with a header (RFC 4180, lines end in LF). A text that a spreadsheet would take for a formula gets
 * an apostrophe in front; control characters are written as escapes, as in tables.
 */
export function renderCsv<Row>(columns: readonly Column<Row>[], rows: readonly Row[]): string {
  return stringify(records(columns, rows), { escape_formulas: true });
}

/** Tab-separated values with a header. A tab or line break in a value is written as an escape. */
export function renderTsv<Row>(columns: readonly Column<Row>[], rows: readonly Row[]): string {
  return records(columns, rows)
    .map((record) => `${record.join('\t')}\n`)
    .join('');
}
