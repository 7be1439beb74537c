/** The flags that all `logs` commands share. */
import { Option } from 'commander';
import { parseDuration } from '../../lib/duration.ts';
import { invalidFlagValue, type MusterCommand, parseNumber, withFlagName } from '../command.ts';

export type LineCount = number | 'all';

interface LineOptions {
  readonly lines?: LineCount;
  readonly tail?: LineCount;
}

export function withLogFlags(command: MusterCommand, linesDescription: string): MusterCommand {
  return command
    .option('-f, --follow', 'stream new lines')
    .addOption(sinceOption('show only lines since a time or for a duration, with their times'))
    .option('-t, --timestamps', 'start each line with its time')
    .option('--no-timestamps', 'omit the times, also with --since')
    .addOption(linesOption('-n, --lines <n>', linesDescription))
    .addOption(linesOption('--tail <n>', 'same as --lines, as in Docker').hideHelp());
}

function linesOption(flags: string, description: string): Option {
  const range = { min: 0, max: Number.MAX_SAFE_INTEGER };
  const parse = (text: string): LineCount => (text === 'all' ? text : parseNumber(text, range));
  return new Option(flags, description).argParser(withFlagName(flags, parse));
}

/** Returns how many of the last lines to show, or undefined for all. */
export function linesOf({ tail, lines = tail }: LineOptions): number | undefined {
  return lines === 'all' ? undefined : lines;
}

/**
 * Like `linesOf`, for a log that cannot be read whole. Throws INVALID_ARGUMENT for `all` or more than
 * `max`.
 */
export function boundedLinesOf(
  { tail, lines = tail }: LineOptions,
  max: number,
): number | undefined {
  if (lines === undefined || (lines !== 'all' && lines <= max)) return lines;
  throw invalidFlagValue('--lines', String(lines), {
    suggestion: `this log shows at most ${max} lines; use --lines ${max}`,
  });
}

export function sinceOption(description: string): Option {
  const parse = (text: string) => parseSince(text, Date.now());
  return new Option('--since <time>', description).argParser(withFlagName('--since', parse));
}

/** Parses a duration before `now`, Unix seconds, or an ISO 8601 time, which is local if it has no zone. */
export function parseSince(text: string, now: number): Date {
  if (/^\d{9,10}(\.\d+)?$/.test(text)) return new Date(Number(text) * 1000);
  if (!/^\d{4}-/.test(text)) return new Date(Math.max(0, now - parseDuration(text)));
  const [, day = '', time = '00:00', zone = ''] =
    /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?))?(Z|[+-]\d\d:\d\d)?$/.exec(text) ??
    [];
  const at = Date.parse(`${day}T${time}${zone}`);
  // `Date` turns 30 February into a day in March.
  if (!Number.isNaN(at) && new Date(day).toISOString().startsWith(day))
    return new Date(Math.max(0, at));
  throw invalidFlagValue(null, text, {
    suggestion: 'use a duration such as 1h, or a time such as 2026-01-31T14:30',
  });
}
