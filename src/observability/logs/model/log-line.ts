import { printable } from '../../../lib/printable.ts';
import { Time, Type, type Wire } from '../../../lib/schema.ts';
import { isoTime } from '../../../lib/wall-time.ts';

/** How much a line of a daemon's log matters, the least first. */
export const logLevels = ['debug', 'info', 'warn', 'error'] as const;
export type LogLevel = (typeof logLevels)[number];

/** A line of a daemon's log, as it is shown. */
export const LogLine = Type.Object({
  time: Time,
  level: Type.Enum([...logLevels]),
  message: Type.String(),
  fields: Type.Record(Type.String(), Type.Unknown()),
});
export type LogLineView = Wire<typeof LogLine>;

/** Which lines of a daemon's log somebody wants. */
export interface LogLinesWanted {
  /** These and those that matter more. */
  readonly level: LogLevel;
  /** Only those of the last while; null: however old. */
  readonly sinceMs: number | null;
  /** So many of the past, the newest. */
  readonly lines: number;
  /** And those that come. */
  readonly follow: boolean;
}

/** Fields whose names say that they are secret are not shown; nothing of that name is logged on purpose. */
const secretNames = /^(key|secret|token|password|authorization|cookie)$/i;
const redacted = '[Redacted]';

/** @param at wall-clock ms */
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

/** A line as the daemon writes it to its file, or as `logLineJson` made it; null: it is neither. */
export function parseLogLine(text: string): LogLineView | null {
  const { time, level, msg, ...fields } = parsedObject(text);
  const known = logLevels.find((name) => name === level);
  if (known === undefined || typeof time !== 'string' || typeof msg !== 'string') return null;
  const at = Date.parse(time);
  return Number.isNaN(at) ? null : logLineView(at, known, msg, fields);
}

/** As the daemon writes it to its file, without the end of line. */
export function logLineJson({ time, level, message, fields }: LogLineView): string {
  return JSON.stringify({ level, time, ...fields, msg: message });
}

export function isLineWanted(
  { time, level }: LogLineView,
  { level: least, sinceMs }: Pick<LogLinesWanted, 'level' | 'sinceMs'>,
  wallMs: number,
): boolean {
  if (logLevels.indexOf(level) < logLevels.indexOf(least)) return false;
  return sinceMs === null || Date.parse(time) >= wallMs - sinceMs;
}

/** For people: `name=value name="with blanks"`, nothing unprintable in it. */
export function logFieldsText({ fields }: LogLineView): string {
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
    // A JSON object has no other keys than texts.
    return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {};
  } catch {
    return {};
  }
}
