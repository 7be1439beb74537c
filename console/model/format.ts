/** Formats numbers and times for display, and sanitises untrusted strings. */

import { formatDuration } from '../../src/lib/duration.ts';
import { displayName } from '../../src/lib/principals.ts';

const dash = '–';
const textLengthMax = 200;
const sizeUnits = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'] as const;

/** Control characters, zero-width characters and bidirectional text controls. */
// oxlint-disable-next-line eslint/no-control-regex -- the pattern must match control characters
const invisible = /[\u0000-\u001f\u007f-\u009f\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff]/g;

/**
 * Sanitises untrusted text for display on one line: truncates it and replaces invisible characters.
 */
export function sanitise(text: string): string {
  const truncated = text.length > textLengthMax ? `${text.slice(0, textLengthMax)}…` : text;
  return truncated.replace(invisible, '\ufffd');
}

/**
 * Escapes invisible characters, for example as `\u202e`. Keeps newlines and tabs, and does not
 * truncate.
 */
export function escapeInvisible(text: string): string {
  return text.replace(invisible, (character) =>
    character === '\n' || character === '\t'
      ? character
      : `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/** Returns an owner's sanitised display name. */
export function ownerName(owner: string): string {
  return sanitise(displayName(owner));
}

/** Formats bytes, for example as `7.8 GiB`. */
export function size(bytes: number | null | undefined): string {
  if (bytes === null || bytes === undefined) return dash;
  let value = bytes;
  let unit = 0;
  while (value >= 1024 && unit < sizeUnits.length - 1) {
    value /= 1024;
    unit += 1;
  }
  return `${rounded(value)} ${sizeUnits[unit]}`;
}

/** Formats bytes as GiB without the unit, for columns that have it in their header. */
export function gibibytes(bytes: number | null | undefined): string {
  return bytes === null || bytes === undefined ? dash : (bytes / 2 ** 30).toFixed(1);
}

export function percent(value: number | null | undefined): string {
  return value === null || value === undefined ? dash : `${Math.round(value)} %`;
}

export function celsius(value: number | null | undefined): string {
  return value === null || value === undefined ? dash : `${Math.round(value)} °C`;
}

/** Formats a duration as the CLI does, but in whole seconds from 10 s: `1d 2h`, `3m 20s`, `4.2s`, `300ms`. */
export function duration(ms: number | null | undefined): string {
  if (ms === null || ms === undefined) return dash;
  return formatDuration(ms < 10_000 ? ms : ms - (ms % 1000));
}

/** Formats a past ISO 8601 time with one unit, such as `12m ago`. Future times (clock skew) become `now`. */
export function ago(time: string | null | undefined, nowMs: number): string {
  if (time === null || time === undefined) return 'never';
  const ms = nowMs - Date.parse(time);
  const unitMs = [86_400_000, 3_600_000, 60_000, 1000].find((unit) => ms >= unit);
  return unitMs === undefined ? 'now' : `${duration(ms - (ms % unitMs))} ago`;
}

/** Formats when a node was last seen. Null if that is unknown, as it can be after a controller restart. */
export function lastSeen({
  last_seen_at: time,
}: {
  readonly last_seen_at: string | null;
}): string | null {
  return time === null ? null : ago(time, Date.now());
}

/** Formats a future ISO 8601 time, for example as `in 9m 58s`. Past times become `expired`. */
export function until(time: string, nowMs: number): string {
  const leftMs = Date.parse(time) - nowMs;
  return leftMs <= 0 ? 'expired' : `in ${duration(Math.ceil(leftMs / 1000) * 1000)}`;
}

/**
 * Formats a network link speed as `100M`, `1G`, `2.5G`, or `?` if unknown. The CoreLink project
 * uses the same format.
 */
export function linkSpeed(mbps: number | null | undefined): string {
  if (mbps === null || mbps === undefined || mbps === 0) return '?';
  return mbps < 1000 ? `${mbps}M` : `${rounded(mbps / 1000)}G`;
}

/** Formats the rate of a disk, a network or a transfer, for example as `12 MiB/s`. */
export function byteRate(bytesPerSecond: number | null | undefined): string {
  if (bytesPerSecond === null || bytesPerSecond === undefined) return dash;
  return `${size(bytesPerSecond)}/s`;
}

/** Formats a count with thousands separators, for example as `1,902`. */
export function count(value: number): string {
  return value.toLocaleString('en-US');
}

/** Formats a count with its noun: `1 node`, `2 nodes`. */
export function plural(value: number, noun: string): string {
  return `${count(value)} ${noun}${value === 1 ? '' : 's'}`;
}

/** Formats labels, for example as `rack=2 ssd=yes`. */
export function labelsText(labels: Readonly<Record<string, string>>): string {
  return Object.entries(labels)
    .map((label) => label.join('='))
    .join(' ');
}

/** Rounds to one decimal below 100 and to an integer otherwise. Omits a trailing `.0`. */
function rounded(value: number): string {
  return value >= 100 ? value.toFixed(0) : value.toFixed(1).replace(/\.0$/, '');
}

/** Times have the browser's time zone, but one notation, because the text around them is English. */
const formatOf = (options: Intl.DateTimeFormatOptions) => {
  const format = new Intl.DateTimeFormat('en-GB', { hourCycle: 'h23', ...options });
  return (time: string | number): string => format.format(new Date(time));
};
const dayFields = { day: 'numeric', month: 'short' } as const;
const minuteFields = { hour: '2-digit', minute: '2-digit' } as const;

/** `20:21` */
export const hourAndMinute = formatOf(minuteFields);
/** `20:21:05` */
export const timeOfDay = formatOf({ ...minuteFields, second: '2-digit' });
/** `1 Jan` */
export const dayAndMonth = formatOf(dayFields);
/** `1 Jan 2027` */
export const calendarDate = formatOf({ ...dayFields, year: 'numeric' });

/** `1 Jan 2027, 20:21` */
export function dateAndTime(time: string | number): string {
  return `${calendarDate(time)}, ${hourAndMinute(time)}`;
}

/** `1 Jan 2027, 20:21:05` */
export function exactTime(time: string | number): string {
  return `${calendarDate(time)}, ${timeOfDay(time)}`;
}

/** Formats a time in another time zone, and names the zone: `Wed 6 Jan, 03:00 Asia/Tokyo`. */
export function timeInZone(time: string, timeZone: string): string {
  const day = formatOf({ ...dayFields, weekday: 'short', timeZone })(time).replace(',', '');
  return `${day}, ${formatOf({ ...minuteFields, timeZone })(time)} ${sanitise(timeZone)}`;
}

/** Formats a time to the second. The date is omitted if it is today. */
export function timestamp(time: string | number, nowMs: number): string {
  return calendarDate(time) === calendarDate(nowMs) ? timeOfDay(time) : exactTime(time);
}
