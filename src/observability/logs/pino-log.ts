import { copyFileSync, existsSync, fstatSync, renameSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { destination, pino, stdTimeFunctions } from 'pino';
import { limits } from '../../lib/limits.ts';
import type { Log } from '../../lib/ports/log.ts';

/** The log of the daemon. `path`: the file that it goes to; null: somebody else keeps it. */
export function openLog(
  home: string,
  level: string,
): { readonly log: ReturnType<typeof createPinoLog>; readonly path: string | null } {
  const path = join(home, 'logs', 'muster.log');
  // On a terminal the log would drown what people want to see.
  const isOnTerminal = process.stdout.isTTY;
  const isOurs = isOnTerminal || isStandardOutput(path);
  const rotation = isOurs ? new LogRotation(path) : null;
  const log = createPinoLog(level, isOnTerminal ? path : null, rotation);
  return { log, path: isOurs ? path : null };
}

/**
 * JSON lines, on standard output (which a service manager keeps) or in a file.
 * @param path null: standard output
 * @param rotation of the file behind either; null: somebody else bounds it
 */
export function createPinoLog(
  level: string,
  path: string | null,
  rotation: LogRotation | null,
): Log & { flush(): void } {
  const target = destination({
    ...(path === null ? { dest: 1 } : { dest: path, mkdir: true, mode: 0o600 }),
    sync: true,
    maxLength: limits.logUnwrittenBytesMax,
  });
  // A full or read-only disk: what could not be written is tried again with the next line.
  target.on('error', () => {});
  const logger = pino(
    {
      level,
      base: null,
      timestamp: stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
      // A second net: nothing with these names is ever logged on purpose.
      redact: { paths: ['key', 'secret', 'token', 'password', 'authorization', 'cookie'] },
    },
    {
      write(line: string) {
        target.write(line);
        rotation?.wrote(Buffer.byteLength(line));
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
  /** Older files: `PATH.1` is the youngest. */
  readonly kept: number;
}

/**
 * Keeps a log that is appended to within a size: at the bound its content is copied to `PATH.1`, and the
 * file emptied. It is not renamed, since a daemon in the background has it open as its stdout and stderr.
 * A log is never worth failing for: what a full disk cannot take is dropped.
 */
export class LogRotation {
  readonly #path: string;
  readonly #bounds: LogBounds;
  #bytes: number;

  constructor(
    path: string,
    bounds: LogBounds = { bytesMax: limits.logFileBytesMax, kept: limits.oldLogFilesMax },
  ) {
    this.#path = path;
    this.#bounds = bounds;
    this.#bytes = statSync(path, { throwIfNoEntry: false })?.size ?? 0;
  }

  /** To be called after each line. */
  wrote(bytes: number): void {
    this.#bytes += bytes;
    if (this.#bytes < this.#bounds.bytesMax) return;
    this.#bytes = 0;
    quietly(() => this.#keep());
    quietly(() => truncateSync(this.#path));
  }

  #keep(): void {
    const nameOf = (age: number) => `${this.#path}.${age}`;
    for (let age = this.#bounds.kept - 1; age > 0; age--) {
      if (existsSync(nameOf(age))) renameSync(nameOf(age), nameOf(age + 1));
    }
    copyFileSync(this.#path, nameOf(1));
  }
}

function quietly(work: () => void): void {
  try {
    work();
  } catch {
    // The next time it may work.
  }
}

/** Is this the file that standard output goes to? */
export function isStandardOutput(path: string): boolean {
  try {
    const output = fstatSync(1);
    const file = statSync(path);
    return output.isFile() && output.ino === file.ino && output.dev === file.dev;
  } catch {
    return false;
  }
}
