/** Parses and formats durations such as `1h30m`. */
import { MusterError } from './errors.ts';

const dayMs = 86_400_000;
const hourMs = 3_600_000;
const minuteMs = 60_000;
/** Units from largest to smallest, in milliseconds. */
const units: readonly (readonly [name: string, ms: number])[] = [
  ['d', dayMs],
  ['h', hourMs],
  ['m', minuteMs],
  ['s', 1000],
  ['ms', 1],
];
/** Bounds the work of the regular expression. No realistic duration is longer. */
const textLengthMax = 64;

function invalid(text: string, details: string): MusterError {
  return new MusterError(
    'INVALID_ARGUMENT',
    `'${text.slice(0, textLengthMax)}' is not a duration`,
    {
      details,
      suggestion: 'write a number with a unit, e.g. 500ms, 60s, 5m, 1h30m or 2d',
    },
  );
}

/**
 * Parses a duration such as `60s`, `5m`, `1h30m`, `500ms`, `2d`, `1.5h` or `0` into whole
 * milliseconds.
 * @throws INVALID_ARGUMENT for anything else, including a missing, repeated or out-of-order unit.
 */
export function parseDuration(text: string): number {
  if (text === '0') return 0;
  if (text.length > textLengthMax) throw invalid(text, 'the duration is too long');
  if (/^\d+(\.\d+)?$/.test(text)) throw invalid(text, 'the unit is missing');
  const [, days = '0', hours, minutes, seconds] =
    /^(?:(\d+)-)?(\d+):(\d\d):(\d\d)$/.exec(text) ?? [];
  // Slurm's shorter forms are rejected, because 1:30 means minutes there, and hours to most people.
  if (hours !== undefined) return parseDuration(`${days}d${hours}h${minutes}m${seconds}s`);
  if (!/^(\d+(\.\d+)?(ms|[smhd]))+$/.test(text)) {
    throw invalid(text, 'only numbers and the units d, h, m, s and ms are allowed');
  }
  let total = 0;
  let longest = -1;
  for (const [, number, name] of text.matchAll(/(\d+(?:\.\d+)?)(ms|[smhd])/g)) {
    const rank = units.findIndex(([unit]) => unit === name);
    if (rank <= longest)
      throw invalid(text, 'units must appear once each, from largest to smallest');
    longest = rank;
    total += Number(number) * (units[rank]?.[1] ?? 0);
  }
  const rounded = Math.round(total);
  if (!Number.isSafeInteger(rounded)) throw invalid(text, 'the duration is too long');
  return rounded;
}

/**
 * Formats a duration for display with at most two units: `350ms`, `12.3s`, `5m 2s`, `3h 10m`, `4d
 * 2h`.
 */
export function formatDuration(durationMs: number): string {
  const ms = Math.max(0, Math.round(durationMs));
  if (ms < 1000) return `${ms}ms`;
  if (ms < minuteMs) return `${Math.floor(ms / 100) / 10}s`;
  const rank = units.findIndex(([, unitMs]) => ms >= unitMs);
  const [largeName = '', largeMs = 1] = units[rank] ?? [];
  const [smallName = '', smallMs = 1] = units[rank + 1] ?? [];
  const rest = Math.floor((ms % largeMs) / smallMs);
  const whole = `${Math.floor(ms / largeMs)}${largeName}`;
  return rest === 0 ? whole : `${whole} ${rest}${smallName}`;
}
