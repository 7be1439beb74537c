/** The daemon's JSON log, written with pino, and rotation of its log file. */
import { copyFileSync, existsSync, fstatSync, renameSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { destination, pino, stdTimeFunctions } from 'pino';
import type { Log } from '../../lib/ports/log.ts';
import { observabilityLimits } from '../limits.ts';

/**
 * Opens the daemon's log. The returned `path` is the log file, or null if a service manager keeps
 * the log.
 */
export function openLog(
  home: string,
  level: string,
): { readonly log: ReturnType<typeof createPinoLog>; readonly path: string | null } {
  const path = join(home, 'logs', 'muster.log');
  // On a terminal, log to a file so that log lines do not bury the command's output.
  const isOnTerminal = process.stdout.isTTY;
  const ownsFile = isOnTerminal || isStandardOutput(path);
  const rotation = ownsFile ? new LogRotation(path) : null;
  const log = createPinoLog(level, isOnTerminal ? path : null, rotation);
  return { log, path: ownsFile ? path : null };
}

/**
 * Creates a logger that writes JSON lines to a file or to standard output.
 * @param path The file, or null for standard output.
 * @param rotation Rotates the underlying file. Null if a service manager limits the log's size.
 */
export function createPinoLog(
  level: string,
  path: string | null,
  rotation: LogRotation | null,
): Log & { flush(): void } {
  const target = destination({
    ...(path === null ? { dest: 1 } : { dest: path, mkdir: true, mode: 0o600 }),
    sync: true,
    maxLength: observabilityLimits.logUnwrittenBytesMax,
  });
  // Ignore write errors. If the disk is full or read-only, unwritten data is retried with the next
  // line.
  target.on('error', () => {});
  const logger = pino(
    {
      level,
      base: null,
      timestamp: stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
      // Defence in depth: no code should log fields with these names, but redact them in case it
      // does.
      redact: { paths: ['key', 'secret', 'token', 'password', 'authorization', 'cookie'] },
    },
    {
      write(line: string) {
        target.write(line);
        rotation?.recordWrite(Buffer.byteLength(line));
      },
    },
  );
  return {
    debug: (message, fields = {}) => logger.debug(fields, message),
    info: (message, fields = {}) => logger.info(fields, message),
    warn: (message, fields = {}) => logger.warn(fields, message),
    error: (message, fields = {}) => logger.error(fields, message),
    flush: () => target.flush(),
  };
}

export interface LogBounds {
  readonly bytesMax: number;
  /** The number of rotated files to retain. `PATH.1` is the newest. */
  readonly rotatedFilesMax: number;
}

/**
 * Rotates a log file by copying it to `PATH.1` and truncating it. The file is not renamed, because
 * a detached daemon has it open as stdout and stderr. Errors such as a full disk are ignored, since
 * logging must never make the daemon fail.
 */
export class LogRotation {
  readonly #path: string;
  readonly #bounds: LogBounds;
  #bytes: number;

  constructor(
    path: string,
    bounds: LogBounds = {
      bytesMax: observabilityLimits.logFileBytesMax,
      rotatedFilesMax: observabilityLimits.rotatedLogFilesMax,
    },
  ) {
    this.#path = path;
    this.#bounds = bounds;
    this.#bytes = statSync(path, { throwIfNoEntry: false })?.size ?? 0;
  }

  /** Must be called after each line is written. */
  recordWrite(bytes: number): void {
    this.#bytes += bytes;
    if (this.#bytes < this.#bounds.bytesMax) return;
    this.#bytes = 0;
    ignoreErrors(() => this.#copyToRotated());
    ignoreErrors(() => truncateSync(this.#path));
  }

  #copyToRotated(): void {
    const nameOf = (age: number) => `${this.#path}.${age}`;
    for (let age = this.#bounds.rotatedFilesMax - 1; age > 0; age--) {
      if (existsSync(nameOf(age))) renameSync(nameOf(age), nameOf(age + 1));
    }
    copyFileSync(this.#path, nameOf(1));
  }
}

function ignoreErrors(work: () => void): void {
  try {
    work();
  } catch {
    // Ignore the error, because the next rotation may succeed.
  }
}

/** Whether standard output is redirected to this file. */
export function isStandardOutput(path: string): boolean {
  try {
    const output = fstatSync(1);
    const file = statSync(path);
    return output.isFile() && output.ino === file.ino && output.dev === file.dev;
  } catch {
    return false;
  }
}
