/**
 * Interfaces for executables, process metrics, remote CLI commands, console assets and detached
 * processes.
 */
import type { Duplex, Readable } from 'node:stream';
import type { Platform } from '../executable.ts';

/** The standalone Muster executable for one platform. */
export interface ExecutableFile {
  readonly sizeBytes: number;
  /** Lower-case hex. */
  readonly sha256: string;
  open(): Readable;
}

/** Provides the signed executable of the running Muster version for each platform. */
export interface ExecutableFiles {
  /**
   * Returns the executable, building it if necessary. A build takes seconds, or minutes if the
   * runtime must be downloaded first. Rejects with UNAVAILABLE if that download fails, or if
   * the controller mirrors a release and lacks the file.
   */
  get(platform: Platform): Promise<ExecutableFile>;
}

/** The daemon's resource usage and event loop delay. */
export interface ProcessUsage {
  readonly residentBytes: number;
  /** User plus system CPU time since the process started. */
  readonly cpuSeconds: number;
  /**
   * 99th percentile of the event loop delay since the previous reading. Absent until it has been
   * measured.
   */
  readonly eventLoopDelayP99Seconds?: number;
}

export interface ProcessMonitor {
  /** The machine's memory, or the limit of this process's container or service if that is lower. */
  readonly memoryBytesMax: number;
  /** Returns the current usage. The first call starts event loop monitoring. */
  read(): ProcessUsage;
  stop(): void;
}

export type CommandStream = 'stdout' | 'stderr';

/** A CLI command that runs on behalf of a remote caller. */
interface RemoteCommand {
  /** The arguments, without the program name. */
  readonly argv: readonly string[];
  /** Terminal width, or null if the output does not go to a terminal. */
  readonly columns: number | null;
  /** Opens an API connection that is already authenticated as the caller. */
  connect(): Duplex;
  /** Aborted when the caller presses Ctrl-C or disconnects. */
  readonly interrupted: AbortSignal;
  /**
   * Aborted when this process shuts down. The command stops without cancelling the work that it
   * started.
   */
  readonly stopping: AbortSignal;
  /** Writes output. Resolves when the caller is ready for more (backpressure). */
  print(stream: CommandStream, text: string): Promise<void>;
}

/** Runs Muster's CLI with a remote caller's permissions. */
export interface CommandLine {
  /** Resolves with the exit code. Any error has already been printed. */
  run(line: RemoteCommand): Promise<number>;
}

/** The content encoding of a console file. Both compressed variants are generated at build time. */
export type ConsoleEncoding = 'br' | 'gzip' | 'identity';

/** A file of the web console. */
export type ConsoleFile = StaticFile<ConsoleEncoding>;

/** A file of the documentation site. */
export type SiteFile = StaticFile<'br' | 'identity'>;

/** A file that is served to browsers. */
export interface StaticFile<Encoding> {
  /** For `content-type`. */
  readonly type: string;
  /** Quoted value for the `etag` header. Changes with the content. */
  readonly etag: string;
  /** Rejects if the console has been rebuilt since this file was looked up. */
  read(encoding: Encoding): Promise<Uint8Array>;
}

/** The built assets of the web console and the documentation site. */
export interface ConsoleFiles {
  /** Returns the HTML page, or null if the console has not been built. */
  page(): Promise<ConsoleFile | null>;
  /** Returns an asset by name, or null if it does not exist. */
  asset(name: string): Promise<ConsoleFile | null>;
  /** Returns a file of the documentation site by its path below `/docs/`, or null if it does not exist. */
  site(path: string): Promise<SiteFile | null>;
}

/** A connection to a Muster subprocess that outlives the daemon. */
export interface DetachedProcess<To, From> {
  send(message: To): void;
  /** Sends the final message. It is delivered even if the process was suspended with SIGSTOP. */
  end(message: To): void;
  /**
   * Registers the handlers. Must be called in the tick in which the connection was obtained.
   * @param closed Called when the process is gone.
   */
  listen(message: (message: From) => void, closed: () => void): void;
  /** Disconnects and leaves the process running. */
  release(): void;
}

/** Sent by the gateway and memory processes after an uncaught exception, for the daemon's log. */
export interface UncaughtErrorReport {
  readonly kind: 'uncaught_error';
  /** The stack trace. */
  readonly error: string;
}

export interface DetachedProcesses<To, From> {
  /** Connects to the processes that a previous daemon left running. */
  find(): Promise<readonly DetachedProcess<To, From>[]>;
  /** Starts a new process, which inherits the listening sockets. Rejects if it cannot be started. */
  start(listeners?: readonly number[]): Promise<DetachedProcess<To, From>>;
}
