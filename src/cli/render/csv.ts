/** CSV and TSV output. */
import { stringify } from 'csv-stringify/sync';
import { printable } from '../../lib/printable.ts';
import type { Column, Value } from './column.ts';

/**
 * Escapes control characters. Numbers stay numeric so that a minus sign is not escaped as a
 * formula.
 */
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
 * Renders CSV with a header (RFC 4180, but with LF line endings). Text that a spreadsheet would
 * evaluate as a formula is prefixed with an apostrophe, and control characters are escaped.
 */
export function renderCsv<Row>(columns: readonly Column<Row>[], rows: readonly Row[]): string {
  return stringify(records(columns, rows), { escape_formulas: true });
}

/** Renders tab-separated values with a header. Tabs, newlines and formulas in values are escaped. */
export function renderTsv<Row>(columns: readonly Column<Row>[], rows: readonly Row[]): string {
  return stringify(records(columns, rows), {
    delimiter: '\t',
    quote: false,
    escape_formulas: true,
  });
}
