import type {
  LogLevel,
  LogLinesWanted,
  LogLineView,
} from '../../observability/logs/model/log-line.ts';

/** Fields of a log line: plain values. Never a secret. */
export type LogFields = Readonly<Record<string, unknown>>;

export type { LogLevel };

/** One line, before anything formats it. */
export interface LogLine {
  readonly level: LogLevel;
  /** Wall-clock ms. */
  readonly at: number;
  readonly message: string;
  readonly fields: LogFields;
}

/** A log that can be watched while it is written. */
export interface LogTap {
  /** The last lines, oldest first. */
  recent(): readonly LogLine[];
  /** Calls back with every line of any level. Returns how to stop. */
  follow(listener: (line: LogLine) => void): () => void;
}

/**
 * A log. Messages are constant sentences, what varies goes into fields. `info`: a state changed;
 * `warn`: worth looking at; `error`: something is broken.
 */
export interface Log {
  debug(message: string, fields?: LogFields): void;
  info(message: string, fields?: LogFields): void;
  warn(message: string, fields?: LogFields): void;
  error(message: string, fields?: LogFields): void;
}

/** What this daemon has logged, and logs. */
export interface NodeLog {
  /**
   * The lines wanted, oldest first; following, until the signal aborts. A reader that is too slow for what
   * is logged misses the oldest lines.
   */
  read(wanted: LogLinesWanted, signal: AbortSignal): AsyncIterable<LogLineView>;
}
