/** Parses the values of Slurm's options: counts, sizes, times, host lists, job ids and dependencies. */

import {
  type IndexRange,
  parseArraySelection,
} from '../../../core/tasks/arrays/model/index-ranges.ts';
import type { DependencyCondition } from '../../../domain/tasks/spec.ts';
import { MusterError } from '../../../lib/errors.ts';

export function invalid(message: string, suggestion?: string): MusterError {
  return new MusterError(
    'INVALID_ARGUMENT',
    message,
    suggestion === undefined ? {} : { suggestion },
  );
}

export function parseCount(option: string, text: string): number {
  if (/^[1-9]\d{0,5}$/.test(text)) return Number(text);
  throw invalid(`Invalid numeric value "${text}" for --${option}.`);
}

/** Returns MiB, which is also the default unit. */
export function parseMegabytes(option: string, text: string): number {
  const [, digits, unit = 'm'] = /^(\d{1,12})(?:([kmgt])b?)?$/.exec(text.toLowerCase()) ?? [];
  if (digits === undefined)
    throw invalid(`Invalid --${option} specification`, 'use a size such as 500M or 4G');
  return Math.ceil(Number(digits) * 1024 ** ('kmgt'.indexOf(unit) - 1));
}

/** Returns seconds, rounded up to whole minutes as in Slurm. 0 means no limit. */
export function parseTimeLimit(text: string): number {
  if (/^(infinite|unlimited|-1)$/i.test(text)) return 0;
  const [, days, clock] = /^(?:(\d+)-)?(\d+(?::\d+){0,2})$/.exec(text) ?? [];
  if (clock === undefined)
    throw invalid('Invalid --time specification', 'use MINUTES, HH:MM:SS or DAYS-HH:MM:SS');
  const parts = clock.split(':').map(Number);
  const [hours = 0, minutes = 0, seconds = 0] =
    days !== undefined || parts.length === 3 ? parts : [0, ...parts];
  return ((Number(days ?? 0) * 24 + hours) * 60 + minutes + Math.ceil(seconds / 60)) * 60;
}

const unitSeconds: Readonly<Record<string, number>> = {
  second: 1,
  minute: 60,
  hour: 3600,
  day: 86_400,
  week: 604_800,
};

/**
 * Parses a local time such as `now+1hour`, `16:00` or `2026-01-31T12:00` to ms since 1970.
 * @param isFuture A time of day that has passed means tomorrow.
 */
export function parseMoment(text: string, nowMs: number, isFuture = false): number {
  const [isRelative, count = '0', unit = 'second'] =
    /^now(?:([+-]\d{1,7})(?:(second|minute|hour|day|week)s?)?)?$/.exec(text) ?? [];
  if (isRelative) return nowMs + Number(count) * (unitSeconds[unit] ?? 1) * 1000;
  const day = new Date(nowMs);
  if (text === 'today' || text === 'tomorrow')
    return day.setHours(text === 'today' ? 0 : 24, 0, 0, 0);
  const clock = text.replace(/^midnight$/, '0:00').replace(/^noon$/, '12:00');
  if (/^([01]?\d|2[0-3])(:[0-5]\d){1,2}$/.test(clock)) {
    const [hours = 0, minutes = 0, seconds = 0] = clock.split(':').map(Number);
    const at = day.setHours(hours, minutes, seconds, 0);
    return isFuture && at < nowMs ? day.setDate(day.getDate() + 1) : at;
  }
  const [, date, time = 'T00:00'] = /^(\d{4}-\d\d-\d\d)(T\d\d(?::\d\d){1,2})?$/.exec(text) ?? [];
  const at = date === undefined ? Number.NaN : Date.parse(date + time);
  if (!Number.isNaN(at)) return at;
  throw invalid(`Invalid time specification: ${text}`, 'use now+1hour, HH:MM or YYYY-MM-DDTHH:MM');
}

/** Splits a list at the commas that are outside brackets. */
export const splitList = (text: string): readonly string[] =>
  text.match(/(?:\[[^[\]]*\]|[^,])+/g) ?? [];

/** Expands a host list such as `nas,gpu[01-03,7]`. */
export function expandHosts(text: string): readonly string[] {
  return splitList(text).flatMap((host) => {
    const [, prefix, ranges, suffix] =
      /^([\w.-]+)(?:\[((?:\d{1,5}(?:-\d{1,5})?(?:,|(?=\])))+)\]([\w.-]*))?$/.exec(host) ?? [];
    if (prefix === undefined) throw invalid(`Invalid node name specified: ${host}`);
    return (
      ranges?.split(',').flatMap((range) => {
        const [first = '', last = first] = range.split('-');
        const length = Number(last) - Number(first) + 1;
        return Array.from(
          { length },
          (_, at) => `${prefix}${String(Number(first) + at).padStart(first.length, '0')}${suffix}`,
        );
      }) ?? prefix
    );
  });
}

/** Formats ascending numbers as `1-3,7`. */
export function formatRanges(numbers: readonly (number | string)[]): string {
  const follows = (at: number) => Number(numbers[at]) === Number(numbers[at - 1]) + 1;
  const parts = numbers.map((number, at) => {
    if (!follows(at)) return `,${number}`;
    return follows(at + 1) ? '' : `-${number}`;
  });
  return parts.join('').slice(1);
}

/** The inverse of `expandHosts`, for sorted names. */
export function formatHosts(names: readonly string[]): string {
  const groups = Map.groupBy(names, (name) => name.replace(/\d{1,5}$/, '['));
  return [...groups]
    .map(([prefix, members]) =>
      members.length === 1
        ? members[0]
        : `${prefix}${formatRanges(members.map((name) => name.slice(prefix.length - 1)))}]`,
    )
    .join(',');
}

export interface JobReference {
  readonly id: number;
  /** The selected elements of a job array. Default: all. */
  readonly ranges?: readonly IndexRange[] | undefined;
}

/** Parses `12`, `12_3` or `12_[1-5,9]`. */
export function parseJobId(text: string): JobReference {
  const [, id, index, list = index] = /^(\d{1,15})(?:_(?:(\d+)|\[(.+)\]|\*))?$/.exec(text) ?? [];
  const ranges = list === undefined ? undefined : parseArraySelection(list)?.ranges;
  if (id === undefined || (list !== undefined && !ranges))
    throw invalid(`Invalid job id ${text.slice(0, 40)}`);
  return { id: Number(id), ranges };
}

type Condition = DependencyCondition | 'started' | 'corresponding';

const conditions = new Map<string, Condition>([
  ['after', 'started'],
  ['aftercorr', 'corresponding'],
  ['afterok', 'ok'],
  ['afterany', 'any'],
  ['afternotok', 'not_ok'],
]);

/** Returns pairs of a job id, or the word `singleton`, and its required outcome. */
export function parseDependency(text: string): readonly (readonly [string, Condition])[] {
  return splitList(text).flatMap((part) => {
    if (/^(singleton|\d+)$/.test(part)) return [[part, 'any'] as const];
    const [kind = '', ...ids] = part.split(':');
    const condition = conditions.get(kind);
    if (condition && ids.length > 0 && ids.every((id) => /^\d+(_\d+)?$/.test(id)))
      return ids.map((id) => [id, condition] as const);
    throw invalid(
      `Job dependency problem: ${part.slice(0, 64)} is not supported`,
      'use after:ID, afterok:ID, afterany:ID, afternotok:ID, aftercorr:ID or singleton, separated by commas',
    );
  });
}
