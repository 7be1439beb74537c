import { formatDuration } from '../../lib/duration.ts';
import type { Tone } from '../output.ts';

export type Value = string | number | boolean | null;

/** One column of a list, or one field of a thing. */
export interface Column<Row> {
  /** Its name in CSV and TSV. */
  readonly key: string;
  /** Its name for people; default the key. Shown in capitals. */
  readonly title?: string;
  /** The exact value, for programs. */
  readonly value: (row: Row) => Value;
  /** What people see; by default the value, `-` for null. */
  readonly text?: (row: Row) => string;
  readonly tone?: (row: Row) => Tone;
  readonly align?: 'left' | 'right';
  /** May be cut where the terminal is narrow. */
  readonly mayShrink?: boolean;
  /** Left out of a table where the terminal is still too narrow; of several, the last one first. */
  readonly isExtra?: boolean;
}

/** How things of one kind are shown. */
export interface View<Row> {
  readonly columns: readonly Column<Row>[];
  /** What `--quiet` prints of each. */
  readonly id: (row: Row) => string;
}

/** How a field is shown: under its own name, with its own value, save what is said here. */
export interface Field<Row, Of> extends Partial<Omit<Column<Row>, 'key'>> {
  /** How people read it; default as it is. */
  readonly as?: (value: NonNullable<Of>) => string;
  /** What they read where there is none; default `-`. */
  readonly none?: string;
}

/** Whatever is no plain value says which one it shows, or which columns there are of it; `[]`: none. */
type Shown<Row, Of> =
  | readonly Column<Row>[]
  | ([Of] extends [Value | undefined | readonly (string | number)[]]
      ? Field<Row, Of>
      : Field<Row, Of> & Pick<Column<Row>, 'value'>);

/** All that a thing has, in the order in which it is shown: a field that is forgotten does not compile. */
export type Fields<Row> = { readonly [Key in keyof Row]-?: Shown<Row, Row[Key]> };

/** @param id the field that `--quiet` prints */
export function viewOf<Row extends object>(id: keyof Row, fields: Fields<Row>): View<Row> {
  return { id: (row) => String(row[id]), columns: columnsOf<Row>(fields) };
}

/** Columns of the fields that are named. */
export function columnsOf<Row extends object>(
  fields: Partial<Fields<Row>>,
): readonly Column<Row>[] {
  // Their names are those of the type, and nobody writes a field that is undefined.
  const entries = Object.entries(fields) as [keyof Row & string, Shown<Row, unknown>][];
  return entries.flatMap(([key, shown]) => {
    if (!('length' in shown)) return columnOf(key, shown);
    return shown;
  });
}

/** Columns of a part of a thing. */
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
  { as, none, ...own }: Field<Row, unknown>,
): Column<Row> {
  const value = (row: Row): Value => {
    const of = row[key] ?? null;
    // Who shows anything else says which value: see `Shown`.
    return Array.isArray(of) ? of.join(',') : (of as Value);
  };
  const text = (row: Row): string => {
    const of = row[key] ?? null;
    if (of === null) return none ?? '-';
    return as === undefined ? String(of) : as(of);
  };
  return { key, value, ...((as ?? none) !== undefined && { text }), ...own };
}

export function columnText<Row>(column: Column<Row>, row: Row): string {
  if (column.text) return column.text(row);
  const value = column.value(row);
  if (value === null || value === '') return '-';
  return typeof value === 'string' && isTime.test(value) ? localTime(value) : String(value);
}

const isTime = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/;

/** By the clock on the wall: `2026-12-24 18:00:05`. */
export function localTime(iso: string): string {
  // The form of that language is this one.
  return new Date(iso).toLocaleString('sv');
}

export function columnTitle<Row>(column: Column<Row>): string {
  return (column.title ?? column.key.replaceAll('_', ' ')).toUpperCase();
}

export const yesNo = (value: boolean): string => (value ? 'yes' : 'no');

/** How long ago, for people: `12.3s ago`; `-` when it has not happened. */
export function ago(iso: string | null, wallNow = Date.now()): string {
  return iso === null ? '-' : `${formatDuration(wallNow - Date.parse(iso))} ago`;
}

/** When it was, and how long ago that is. */
export function timeAndAge(iso: string): string {
  return `${localTime(iso)} (${ago(iso)})`;
}

/** How long from now, to the second; `expired` when it is past. */
export function fromNow(iso: string, wallNow = Date.now()): string {
  const remainingMs = Math.round((Date.parse(iso) - wallNow) / 1000) * 1000;
  return remainingMs <= 0 ? 'expired' : `in ${formatDuration(remainingMs)}`;
}
