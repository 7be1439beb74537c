/** Slurm's formats for durations, times and sizes, and the `--format` strings of `squeue` and `sinfo`. */

import { invalid } from '../../apps/slurm/model/values.ts';
import { printable } from '../../lib/printable.ts';

/** `[D-]HH:MM:SS`. Null is an absent limit. */
export function duration(ms: number | null): string {
  if (ms === null) return 'UNLIMITED';
  const days = Math.floor(ms / 86_400_000);
  return `${days > 0 ? `${days}-` : ''}${new Date(ms).toISOString().slice(11, 19)}`;
}

export const shortDuration = (ms: number | null): string => duration(ms).replace(/^(00:)?0?/, '');

export function localTime(iso: string | null, absent: string): string {
  if (iso === null) return absent;
  const date = new Date(iso);
  return new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
}

/** The line above a long listing, as from ctime(3). */
export function dateLine(): string {
  const [weekday, month, day, year, time] = new Date(Date.now()).toString().split(' ');
  return `${weekday} ${month} ${day} ${time} ${year}\n`;
}

/** @param unit One of `KMGTP`. By default, the largest that divides the size. */
export function size(bytes: number, unit?: string): string {
  const kilobytes = Math.ceil(bytes / 1024);
  if (unit) return (kilobytes / 1024 ** 'KMGTP'.indexOf(unit)).toFixed(2).replace('.00', '') + unit;
  const power = [3, 2, 1].find((one) => kilobytes % 1024 ** one === 0) ?? 0;
  return bytes === 0 ? '0' : `${kilobytes / 1024 ** power}${'KMGT'.charAt(power)}`;
}

/** The letter is for `--format`, and the name for `--Format`. */
export type Field<Row> = readonly [
  letter: string,
  name: string,
  title: string,
  value: (row: Row) => string | number,
];

export interface Column<Row> {
  readonly field: Field<Row>;
  /** 0 for the length of the value. */
  readonly width: number;
  readonly isRight: boolean;
  readonly prefix: string;
  readonly suffix: string;
}

export function parseFormat<Row>(
  fields: readonly Field<Row>[],
  format: string,
  longFormat?: string,
): readonly Column<Row>[] {
  const find = (at: 0 | 1, key: string) => {
    const field = fields.find((one) => key !== '' && one[at] === key);
    if (field) return field;
    throw invalid(
      `Muster does not support the format field "${key}"`,
      `use: ${fields.flatMap((one) => one[at] || []).join(' ')}`,
    );
  };
  if (longFormat !== undefined) {
    return longFormat.split(',').map((part) => {
      const [, name = '', dot, width = '20', suffix = ''] =
        /^([^:]*)(?::(\.?)(\d{0,4})(.*))?$/.exec(part) ?? [];
      return {
        field: find(1, name.toLowerCase()),
        width: Number(width),
        isRight: dot === '.',
        prefix: '',
        suffix,
      };
    });
  }
  return [...format.matchAll(/([^%]*)%(\.?)(\d{0,4})(all$|.?)([^%]*)/g)].map(
    ([, prefix = '', dot, width, letter = '', suffix = '']) => ({
      field: find(0, letter),
      width: Number(width),
      isRight: dot === '.',
      prefix,
      suffix,
    }),
  );
}

export function render<Row>(
  columns: readonly Column<Row>[],
  rows: readonly Row[],
  hasHeader: boolean,
): string {
  const line = (valueOf: (field: Field<Row>) => string | number) => {
    const cells = columns.map(({ field, width, isRight, prefix, suffix }) => {
      const text = printable(String(valueOf(field))).slice(0, width || undefined);
      return prefix + (isRight ? text.padStart(width) : text.padEnd(width)) + suffix;
    });
    return `${cells.join('')}\n`;
  };
  return (
    (hasHeader ? line((field) => field[2]) : '') +
    rows.map((row) => line((field) => field[3](row))).join('')
  );
}
