/** Interfaces for writing and reading the daemon's structured log. */
import type { LogLevel, LogLinesQuery, LogLineView } from '../log-line.ts';

/** The structured fields of a log line. Use plain values, and never include secrets. */
export type LogFields = Readonly<Record<string, unknown>>;

export type { LogLevel };

/** A log line before formatting. */
export interface LogLine {
  readonly level: LogLevel;
  /** Time in ms since 1970. */
  readonly at: number;
  readonly message: string;
  readonly fields: LogFields;
}

/** Gives access to recent and live log lines. */
export interface LogTap {
  /** Returns the most recent lines, oldest first. */
  recent(): readonly LogLine[];
  /** Calls the listener with every new line at any level. Returns a function that unsubscribes. */
  follow(listener: (line: LogLine) => void): () => void;
}

/**
 * A structured logger. Messages are constant strings, and variable data goes in fields. Use `info`
 * for a state change, `warn` for something that needs attention, and `error` when something is
 * broken.
 */
export interface Log {
  debug(message: string, fields?: LogFields): void;
  info(message: string, fields?: LogFields): void;
  warn(message: string, fields?: LogFields): void;
  error(message: string, fields?: LogFields): void;
}

/** Reads this daemon's past and live log. */
export interface NodeLog {
  /**
   * Yields the matching lines, oldest first. In follow mode, continues until the signal aborts. A
   * reader that falls behind misses the oldest lines.
   */
  read(query: LogLinesQuery, signal: AbortSignal): AsyncIterable<LogLineView>;
}
