import type { Duplex, Readable } from 'node:stream';
import type { Platform } from '../executable.ts';

/** Muster as one file, for one kind of machine. */
export interface ProgramFile {
  readonly sizeBytes: number;
  /** Lower-case hex. */
  readonly sha256: string;
  open(): Readable;
}

/** Muster as one file for each kind of machine, of the version that runs here. */
export interface ProgramFiles {
  /**
   * Made now where it is not there yet, which takes seconds, or minutes where its runtime must be fetched
   * first. Rejects with UNAVAILABLE when that cannot be had.
   */
  get(platform: Platform): Promise<ProgramFile>;
}

/** What the process of this daemon uses, and whether it keeps up. */
export interface ProcessUsage {
  readonly residentBytes: number;
  /** User and system, since its start. */
  readonly cpuSeconds: number;
  /** How late the event loop was at the 99th percentile, since the reading before. Absent: not known yet. */
  readonly eventLoopDelayP99Seconds?: number;
}

export interface OwnProcess {
  /** The memory of this machine, or of the container or service that this process is held in. */
  readonly memoryBytesMax: number;
  /** The event loop is watched from the first reading on. */
  read(): ProcessUsage;
  stop(): void;
}

export type CommandStream = 'stdout' | 'stderr';

/** One command line of somebody elsewhere. */
interface GuestLine {
  /** The arguments, without the program's name. */
  readonly argv: readonly string[];
  /** Width of the terminal; null: the output is for a program. */
  readonly columns: number | null;
  /** A new connection to the API, on which the guest is known. */
  connect(): Duplex;
  /** Aborted when they press Ctrl-C, or are gone. */
  readonly interrupted: AbortSignal;
  /** Aborted when this process ends: the command is cut off, and interrupts nothing. */
  readonly stopping: AbortSignal;
  /** Takes what is printed; resolves when there is room for more. */
  print(stream: CommandStream, text: string): Promise<void>;
}

/** The cluster's own command line, run in this process with the rights of somebody else. */
export interface CommandLine {
  /** Resolves with the exit code; what went wrong has been printed. */
  run(line: GuestLine): Promise<number>;
}

/** How a browser takes a file; both smaller ones are made when the console is built. */
export type ConsoleEncoding = 'br' | 'gzip' | 'identity';

/** A file of the web console. */
export interface ConsoleFile {
  /** For `content-type`. */
  readonly type: string;
  /** Changes with its content; quoted, for `etag`. */
  readonly etag: string;
  /** Rejects when the console was built anew meanwhile. */
  read(encoding: ConsoleEncoding): Promise<Uint8Array>;
}

/** The web console as it was built. */
export interface ConsoleFiles {
  /** The page; null: the console is not built. */
  page(): Promise<ConsoleFile | null>;
  /** What the page loads, by its name; null: there is no such file. */
  asset(name: string): Promise<ConsoleFile | null>;
}

/** A part of Muster that runs as a process of its own and outlives the daemon. */
export interface DetachedProcess<To, From> {
  tell(message: To): void;
  /** The last thing that it is told. It hears that also when somebody has stopped it. */
  end(message: To): void;
  /** Must be called in the same turn. @param closed nobody is there any more */
  listen(message: (message: From) => void, closed: () => void): void;
  /** Lets go of it; it goes on. */
  release(): void;
}

/** Sent by the gateway and memory processes after an uncaught exception, for the daemon's log. */
export interface UncaughtErrorReport {
  readonly kind: 'uncaught_error';
  /** The stack trace. */
  readonly error: string;
}

export interface DetachedProcesses<To, From> {
  /** Those that an earlier daemon has left. */
  find(): Promise<readonly DetachedProcess<To, From>[]>;
  /** Rejects when there can be none. */
  start(): Promise<DetachedProcess<To, From>>;
}
