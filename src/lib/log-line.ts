/** Daemon log lines: their schema, parsing, filtering and formatting. */
import { printable } from './printable.ts';
import { Time, Type, type Wire } from './schema.ts';
import { isoTime } from './wall-time.ts';

/** Log levels in ascending order of severity. */
export const logLevels = ['debug', 'info', 'warn', 'error'] as const;
export type LogLevel = (typeof logLevels)[number];

/** A daemon log line as the API returns it. */
export const LogLine = Type.Object({
  time: Time,
  level: Type.Enum([...logLevels]),
  message: Type.String(),
  fields: Type.Record(Type.String(), Type.Unknown()),
});
export type LogLineView = Wire<typeof LogLine>;

/** Selects lines from a daemon's log. */
export interface LogLinesQuery {
  /** The minimum level. */
  readonly level: LogLevel;
  /** The maximum age of a line, or null for no limit. */
  readonly sinceMs: number | null;
  /** The number of most recent lines to return. */
  readonly lines: number;
  /** Whether to stream new lines afterwards. */
  readonly follow: boolean;
  /** Selects only the lines of this API request. */
  readonly requestId?: string;
}

/** Fields with these names are redacted as a precaution. They are never logged deliberately. */
const secretNames = /^(key|secret|token|password|authorization|cookie)$/i;
const redacted = '[Redacted]';

/**
 * Builds a log line with secret fields redacted.
 * @param at Wall-clock milliseconds.
 */
export function logLineView(
  at: number,
  level: LogLevel,
  message: string,
  fields: Readonly<Record<string, unknown>>,
): LogLineView {
  const shown: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(fields)) {
    shown[name] = secretNames.test(name) ? redacted : value;
  }
  return { time: isoTime(at), level, message, fields: shown };
}

/** Parses a line from the log file or from `logLineJson`. Returns null for any other text. */
export function parseLogLine(text: string): LogLineView | null {
  const { time, level, msg, ...fields } = parsedObject(text);
  const known = logLevels.find((name) => name === level);
  if (known === undefined || typeof time !== 'string' || typeof msg !== 'string') return null;
  const at = Date.parse(time);
  return Number.isNaN(at) ? null : logLineView(at, known, msg, fields);
}

/** Serialises a line in the log file's format, without the trailing newline. */
export function logLineJson({ time, level, message, fields }: LogLineView): string {
  return JSON.stringify({ level, time, ...fields, msg: message });
}

export function matchesLogQuery(
  { time, level, fields }: LogLineView,
  { level: minLevel, sinceMs, requestId }: Pick<LogLinesQuery, 'level' | 'sinceMs' | 'requestId'>,
  wallMs: number,
): boolean {
  if (requestId !== undefined && fields['requestId'] !== requestId) return false;
  if (logLevels.indexOf(level) < logLevels.indexOf(minLevel)) return false;
  return sinceMs === null || Date.parse(time) >= wallMs - sinceMs;
}

/** Formats the fields as `name=value name="with spaces"`, escaping unprintable characters. */
export function logFieldsText({ fields }: Pick<LogLineView, 'fields'>): string {
  return Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${printable(name)}=${valueText(value)}`)
    .join(' ');
}

function valueText(value: unknown): string {
  const isPlain = typeof value === 'string' && /^[^\s"=]+$/.test(value);
  return printable(isPlain ? value : JSON.stringify(value));
}

function parsedObject(text: string): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(text);
    // The keys of a JSON object are always strings.
    return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {};
  } catch {
    return {};
  }
}
