/**
 * Column and view definitions that drive table, CSV and TSV output, and helpers to format values.
 */
import { formatDuration } from '../../lib/duration.ts';
import type { Tone } from '../output.ts';

export type Value = string | number | boolean | null;

/** A column of a list, or a field of a single item. */
export interface Column<Row> {
  /** Header in CSV and TSV output. */
  readonly key: string;
  /** Header in table output, shown in upper case. Defaults to the key. */
  readonly title?: string;
  /** The exact value, for CSV and TSV. */
  readonly value: (row: Row) => Value;
  /** The text shown in a table. Defaults to the value, or `-` for null. */
  readonly text?: (row: Row) => string;
  readonly tone?: (row: Row) => Tone;
  readonly align?: 'left' | 'right';
  /** The column may be truncated on a narrow terminal. */
  readonly mayShrink?: boolean;
  /** The column is dropped if the table still does not fit, starting with the last such column. */
  readonly isDroppable?: boolean;
}

/** Describes how to display one kind of item. */
export interface View<Row> {
  readonly columns: readonly Column<Row>[];
  /** The text that `--quiet` prints for each row. */
  readonly id: (row: Row) => string;
  /** The table of a single item omits fields without a value. Other formats keep them. */
  readonly omitsEmptyFields?: boolean;
}

/** Overrides for a field's column, which by default shows the field's name and value. */
export interface Field<Row, Of> extends Partial<Omit<Column<Row>, 'key'>> {
  /** Formats the value for a table. Defaults to `String`. */
  readonly as?: (value: NonNullable<Of>) => string;
  /** Text shown for a null value. Defaults to `-`. */
  readonly none?: string;
}

/**
 * How to display one field. A non-scalar field must define `value` or supply its own columns. `[]`
 * hides a field.
 */
type FieldSpec<Row, Of> =
  | readonly Column<Row>[]
  | ([Of] extends [Value | undefined | readonly (string | number)[]]
      ? Field<Row, Of>
      : Field<Row, Of> & Pick<Column<Row>, 'value'>);

/** Every field of `Row`, in display order. Omitting a field is a compile error. */
export type Fields<Row> = { readonly [Key in keyof Row]-?: FieldSpec<Row, Row[Key]> };

/**
 * Builds a view from field definitions.
 * @param id The field that `--quiet` prints.
 */
export function viewOf<Row extends object>(id: keyof Row, fields: Fields<Row>): View<Row> {
  return { id: (row) => String(row[id]), columns: columnsOf<Row>(fields) };
}

/** Like `viewOf`, for items in which most optional fields are usually empty. */
export function sparseViewOf<Row extends object>(id: keyof Row, fields: Fields<Row>): View<Row> {
  return { ...viewOf(id, fields), omitsEmptyFields: true };
}

/** Builds columns for the given fields. */
export function columnsOf<Row extends object>(
  fields: Partial<Fields<Row>>,
): readonly Column<Row>[] {
  // The keys are those of `Row`, and no caller passes an undefined field.
  const entries = Object.entries(fields) as [keyof Row & string, FieldSpec<Row, unknown>][];
  return entries.flatMap(([key, shown]) => {
    if (!('length' in shown)) return columnOf(key, shown);
    return shown;
  });
}

/** Adapts the columns of a nested object to the enclosing row. */
export function columnsWithin<Row, Part>(
  part: (row: Row) => Part,
  columns: readonly Column<Part>[],
): readonly Column<Row>[] {
  return columns.map(({ tone, ...column }) => ({
    ...column,
    value: (row) => column.value(part(row)),
    text: (row) => columnText(column, part(row)),
    ...(tone && { tone: (row: Row) => tone(part(row)) }),
  }));
}

function columnOf<Row>(
  key: keyof Row & string,
  { as, none, ...overrides }: Field<Row, unknown>,
): Column<Row> {
  const value = (row: Row): Value => {
    const of = row[key] ?? null;
    // `FieldSpec` requires non-scalar fields to override `value`.
    return Array.isArray(of) ? of.join(',') : (of as Value);
  };
  const text = (row: Row): string => {
    const of = row[key] ?? null;
    if (of === null) return none ?? '-';
    return as === undefined ? String(of) : as(of);
  };
  return { key, value, ...((as ?? none) !== undefined && { text }), ...overrides };
}

export function columnText<Row>(column: Column<Row>, row: Row): string {
  if (column.text) return column.text(row);
  const value = column.value(row);
  if (value === null || value === '') return '-';
  return typeof value === 'string' && isTime.test(value) ? localTime(value) : String(value);
}

const isTime = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/;

/** Formats a timestamp in local time: `2026-12-24 18:00:05`. */
export function localTime(iso: string): string {
  // Use the Swedish locale, because its date format is `YYYY-MM-DD hh:mm:ss`.
  return new Date(iso).toLocaleString('sv');
}

export function columnTitle<Row>(column: Column<Row>): string {
  return nameOf(column).toUpperCase();
}

function nameOf<Row>({ title, key }: Column<Row>): string {
  return title ?? key.replaceAll('_', ' ');
}

/** Formats some fields of an item for a sentence, such as `weight: 2, max CPUs: all`. */
export function fieldsText<Row>({ columns }: View<Row>, row: Row, keys: readonly string[]): string {
  return columns
    .filter(({ key }) => keys.includes(key))
    .map((column) => `${nameOf(column)}: ${columnText(column, row)}`)
    .join(', ');
}

export const yesNo = (value: boolean): string => (value ? 'yes' : 'no');

/** Formats an age, such as `12.3s ago`, or `-` for null. */
export function ago(iso: string | null, wallNow = Date.now()): string {
  return iso === null ? '-' : `${formatDuration(wallNow - Date.parse(iso))} ago`;
}

/** Formats a timestamp as local time followed by its age. */
export function timeAndAge(iso: string): string {
  return `${localTime(iso)} (${ago(iso)})`;
}

/** Formats the time remaining, rounded to seconds, or `expired`. */
export function fromNow(iso: string, wallNow = Date.now()): string {
  const remainingMs = Math.round((Date.parse(iso) - wallNow) / 1000) * 1000;
  return remainingMs <= 0 ? 'expired' : `in ${formatDuration(remainingMs)}`;
}
