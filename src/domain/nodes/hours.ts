/** Parses and evaluates weekly lending hours, such as `mon-fri 19:00-07:00, sat-sun`. */
import { MusterError } from '../../lib/errors.ts';
import { isoTime } from '../../lib/wall-time.ts';
import { clusterLimits } from '../cluster/limits.ts';

const dayMinutes = 24 * 60;
const weekMinutes = 7 * dayMinutes;
const minuteMs = 60_000;
/** A quarter of an hour. Time zone transitions always fall on quarter-hour boundaries. */
const quarterMs = 15 * minuteMs;
const dayNames = ['mon', 'tue', 'wed', 'thu', 'fri', 'sat', 'sun'] as const;

/** Returns the local UTC offset in minutes at a given time (Unix ms). */
export type ZoneOffset = (wallMs: number) => number;

/** An interval in minutes from Monday 00:00. `end` may fall in the following week. */
interface Span {
  readonly start: number;
  readonly end: number;
}

/** A weekly schedule in the machine's local time. */
export class Hours {
  readonly #spans: readonly Span[];

  private constructor(spans: readonly Span[]) {
    this.#spans = spans;
  }

  /**
   * Parses text such as `mon-fri 19:00-07:00, sat-sun`. Each part has days, a time range or both. A
   * range whose end is before its start ends on the next day. Throws INVALID_ARGUMENT.
   */
  static parse(text: string): Hours {
    if (text.length > clusterLimits.lendingHoursLengthMax) {
      throw invalid(
        text,
        `the value is longer than ${clusterLimits.lendingHoursLengthMax} characters`,
      );
    }
    return new Hours(text.split(',').flatMap((part) => spansOf(part.trim().toLowerCase(), text)));
  }

  allow(wallMs: number, zone: ZoneOffset): boolean {
    return this.#includes(minuteOfWeek(wallMs, zone));
  }

  /** Whether this schedule allows every time that the other one allows. */
  covers(other: Hours): boolean {
    for (let minute = 0; minute < weekMinutes; minute++)
      if (other.#includes(minute) && !this.#includes(minute)) return false;
    return true;
  }

  #includes(minute: number): boolean {
    return this.#spans.some(({ start, end }) => {
      // A span that wraps into the next week also covers the start of this week.
      return (minute >= start && minute < end) || minute + weekMinutes < end;
    });
  }

  /** Returns the time at which `allow` next changes, or null if it never does. */
  nextChange(wallMs: number, zone: ZoneOffset): number | null {
    const isAllowed = this.allow(wallMs, zone);
    const endMs = wallMs + (weekMinutes + dayMinutes) * minuteMs;
    for (let atMs = wallMs; atMs < endMs;) {
      // Stop at each quarter hour, so that a step never skips a daylight saving transition.
      atMs = Math.min(this.#nextEdge(atMs, zone), (Math.floor(atMs / quarterMs) + 1) * quarterMs);
      if (this.allow(atMs, zone) !== isAllowed) return atMs;
    }
    return null;
  }

  /** Returns the next start or end of a span, assuming that the UTC offset does not change. */
  #nextEdge(wallMs: number, zone: ZoneOffset): number {
    const minute = minuteOfWeek(wallMs, zone);
    const waits = this.#spans.flatMap(({ start, end }) =>
      [start, end].map((edge) => (edge - minute - 1 + 2 * weekMinutes) % weekMinutes),
    );
    return (Math.floor(wallMs / minuteMs) + 1 + Math.min(...waits)) * minuteMs;
  }
}

function minuteOfWeek(wallMs: number, zone: ZoneOffset): number {
  const minutes = Math.floor(wallMs / minuteMs) + zone(wallMs);
  // 1 January 1970 was a Thursday.
  return (((minutes + 3 * dayMinutes) % weekMinutes) + weekMinutes) % weekMinutes;
}

/**
 * Formats a future local time: `19:00` within a day, `mon 19:00` within a week, otherwise the date.
 */
export function momentText(wallMs: number, nowMs: number, zone: ZoneOffset): string {
  const waitMinutes = (wallMs - nowMs) / minuteMs;
  if (waitMinutes >= weekMinutes) return isoTime(wallMs).slice(0, 10);
  const minute = minuteOfWeek(wallMs, zone);
  const two = (number: number) => String(number).padStart(2, '0');
  const time = `${two(Math.floor((minute % dayMinutes) / 60))}:${two(minute % 60)}`;
  return waitMinutes < dayMinutes ? time : `${dayNames[Math.floor(minute / dayMinutes)]} ${time}`;
}

function spansOf(part: string, text: string): Span[] {
  const match = /^([a-z]+)?(?:-([a-z]+))?\s*(?:([\d:]+)\s*-\s*([\d:]+))?$/.exec(part);
  const [, firstDay, lastDay = firstDay, from, to] = match ?? [];
  if (part === '' || match === null || (firstDay === undefined && lastDay !== undefined)) {
    throw invalid(
      text,
      part === '' ? 'the list has an empty entry' : `cannot parse '${part.slice(0, 40)}'`,
    );
  }
  const start = from === undefined ? 0 : minuteOfDay(from, text);
  const end = to === undefined ? dayMinutes : minuteOfDay(to, text);
  if (start === end)
    throw invalid(text, `${from}-${to} is an empty range; omit the times for the whole day`);
  return daysOf(firstDay, lastDay, text).map((day) => ({
    start: day * dayMinutes + start,
    end: day * dayMinutes + end + (end < start ? dayMinutes : 0),
  }));
}

function daysOf(first: string | undefined, last: string | undefined, text: string): number[] {
  if (first === undefined || last === undefined) return dayNames.map((_, day) => day);
  const from = dayNumber(first, text);
  const to = dayNumber(last, text);
  return Array.from({ length: ((to - from + 7) % 7) + 1 }, (_, index) => (from + index) % 7);
}

function dayNumber(name: string, text: string): number {
  const day = dayNames.findIndex((known) => known === name);
  if (day < 0) throw invalid(text, `'${name.slice(0, 40)}' is not one of ${dayNames.join(', ')}`);
  return day;
}

function minuteOfDay(time: string, text: string): number {
  const [, hours = '', minutes = '0'] = /^(\d{1,2})(?::(\d{2}))?$/.exec(time) ?? [];
  const minute = Number(hours) * 60 + Number(minutes);
  const isTime = hours !== '' && Number(minutes) < 60 && minute <= dayMinutes;
  if (!isTime) throw invalid(text, `'${time.slice(0, 40)}' is not a time from 00:00 to 24:00`);
  return minute;
}

function invalid(text: string, details: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', `invalid lending hours '${text.slice(0, 64)}'`, {
    details,
    suggestion: "use a value such as '19:00-07:00' or 'mon-fri 19:00-07:00, sat-sun'",
  });
}
