/** Text for people, from numbers and from strings that other machines sent. */

const dash = '–';
const textLengthMax = 200;
const sizeUnits = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'] as const;

/** Control characters, and marks that turn the direction of the text around them. */
// oxlint-disable-next-line eslint/no-control-regex -- these are what it looks for
const invisible = /[\u0000-\u001f\u007f-\u009f\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff]/g;

/** A string from outside on one line: nothing invisible in it, no longer than fits a page. */
export function visible(text: string): string {
  const cut = text.length > textLengthMax ? `${text.slice(0, textLengthMax)}…` : text;
  return cut.replace(invisible, '\ufffd');
}

/** Text of several lines, whole; what is invisible in it is written out: `\u202e`. */
export function writtenOut(text: string): string {
  return text.replace(invisible, (character) =>
    character === '\n' || character === '\t'
      ? character
      : `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/** Whom an owner stands for: `anna` of `user:anna`; `key:ci` stays, since that is a program. */
export function person(owner: string): string {
  return owner.replace(/^(user|session):/, '');
}

/** `7.8 GiB` */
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

/** Bytes as GiB, without the unit: for columns whose header has it. */
export function gibibytes(bytes: number | null | undefined): string {
  return bytes === null || bytes === undefined ? dash : (bytes / 2 ** 30).toFixed(1);
}

export function percent(value: number | null | undefined): string {
  return value === null || value === undefined ? dash : `${Math.round(value)} %`;
}

export function celsius(value: number | null | undefined): string {
  return value === null || value === undefined ? dash : `${Math.round(value)} °C`;
}

/** The two largest units: `1d 2h`, `3m 20s`, `4.2 s`, `300 ms`. */
export function duration(ms: number | null | undefined): string {
  if (ms === null || ms === undefined) return dash;
  if (ms < 1000) return `${Math.max(0, Math.round(ms))} ms`;
  if (ms < 10_000) return `${(ms / 1000).toFixed(1)} s`;
  const seconds = Math.floor(ms / 1000);
  const parts = [
    [Math.floor(seconds / 86_400), 'd'],
    [Math.floor(seconds / 3600) % 24, 'h'],
    [Math.floor(seconds / 60) % 60, 'm'],
    [seconds % 60, 's'],
  ] as const;
  const first = parts.findIndex(([amount]) => amount > 0);
  const shown = parts.slice(first, first + 2).filter(([amount]) => amount > 0);
  return shown.map(([amount, unit]) => `${amount}${unit}`).join(' ');
}

/** `12s ago` for an ISO 8601 time; clocks may differ a little, so never in the future. */
export function ago(time: string | null | undefined, nowMs: number): string {
  if (time === null || time === undefined) return 'never';
  const seconds = Math.max(0, Math.floor((nowMs - Date.parse(time)) / 1000));
  return seconds === 0 ? 'now' : `${duration(seconds * 1000).replace('.0 s', 's')} ago`;
}

/** `in 9m 58s` for an ISO 8601 time; `over` when it has passed. */
export function until(time: string, nowMs: number): string {
  const leftMs = Date.parse(time) - nowMs;
  return leftMs <= 0
    ? 'over'
    : `in ${duration(Math.ceil(leftMs / 1000) * 1000).replace('.0 s', 's')}`;
}

/** The speed of a network link as CoreLink writes it: `100M`, `1G`, `2.5G`, `?` when not known. */
export function linkSpeed(mbps: number | null | undefined): string {
  if (mbps === null || mbps === undefined || mbps === 0) return '?';
  return mbps < 1000 ? `${mbps}M` : `${rounded(mbps / 1000)}G`;
}

/** Bytes per second as kilobits per second, the unit of the column. */
export function kilobits(bytesPerSecond: number | null | undefined): string {
  if (bytesPerSecond === null || bytesPerSecond === undefined) return dash;
  return ((bytesPerSecond * 8) / 1000).toFixed(2);
}

/** `1,902` */
export function count(value: number): string {
  return value.toLocaleString('en-US');
}

/** `1 node`, `2 nodes` */
export function plural(value: number, resource: string): string {
  return `${count(value)} ${resource}${value === 1 ? '' : 's'}`;
}

/** `rack=2 ssd=yes` */
export function labelsText(labels: Readonly<Record<string, string>>): string {
  return Object.entries(labels)
    .map((label) => label.join('='))
    .join(' ');
}

/** One decimal below 100, none when it is zero or above. */
function rounded(value: number): string {
  return value >= 100 ? value.toFixed(0) : value.toFixed(1).replace(/\.0$/, '');
}

/** When something happened: the time of the day, with the date unless that is today's. */
export function moment(iso: string, nowMs: number): string {
  const at = new Date(iso);
  const isToday = at.toDateString() === new Date(nowMs).toDateString();
  return isToday ? at.toLocaleTimeString() : at.toLocaleString();
}
