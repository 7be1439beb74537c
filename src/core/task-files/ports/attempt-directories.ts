/** The interface to a node's on-disk storage for attempts. */
import type { Readable } from 'node:stream';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import type { LogName } from '../../../domain/tasks/log-times.ts';
import type { OutputTail } from '../../../domain/tasks/outcome.ts';
import type { SmallFile } from '../../../execution/model/small-files.ts';
import type { AttemptKey } from '../../../execution/ports.ts';
import type { Ending } from '../../scheduler/attempt-result.ts';
import type { EvictionPressure } from '../model/trees.ts';

/** What has moved an attempt's deadline: pauses for the machine's owner, and an extension. */
export interface Pauses {
  readonly extendedTimeoutMs?: number;
  /** The total duration of completed pauses. */
  readonly totalMs: number;
  /** While paused: the attempt's run time so far, excluding pauses. Null while it is running. */
  readonly ranMs: number | null;
}

/** An attempt left by a previous daemon. */
export interface UnfinishedAttempt {
  /** It is certain that its command has not been started. */
  readonly isUnstarted?: boolean;
  readonly assignment: Assignment;
  readonly directory: string;
  readonly pauses: Pauses;
  /** Absent unless `saveEnding` was called. */
  readonly ending?: Ending;
  /** Whether its process, if it has one, is the setup command. */
  readonly isInSetup: boolean;
}

/** The files that an attempt created or changed in its working directory. */
export interface WrittenFiles {
  /** The first ones. `mayBeInput` means that the node may have placed the file just before the launch. */
  readonly files: readonly { readonly path: string; readonly mayBeInput: boolean }[];
  readonly count: number;
  /** The directory has no entry, apart from those of mounted trees, so nothing in it has changed. */
  readonly isEmpty?: boolean;
  /** The space that deleting the directory would free. */
  readonly diskBytes: number;
}

/** What the result of an exited attempt needs from the disk. */
export interface ExitSummary {
  readonly stdout: OutputTail;
  readonly stderr: OutputTail;
  readonly written: WrittenFiles;
  /** The files of `written`, and the new directories, if the attempt has no directory. */
  readonly files?: readonly SmallFile[];
  /** With `files`: the paths of the inputs that are still as they were placed. */
  readonly unchangedInputs?: readonly string[];
  /** See `reclaimSpace`. */
  readonly hasRoom: boolean;
}

/** The parts of a finished attempt to retain. */
export interface RetainedParts {
  /** Whether to keep its logs, because the controller has only their tails. */
  readonly output: boolean;
  /** Whether to keep its working directory for one day. */
  readonly work: boolean;
  /** The size of that directory, which counts towards the quota of by-products. */
  readonly undeclaredBytes?: number;
  /** Whether these parts hold a result that was not stored. No limit applies until `releaseOnlyCopy`. */
  readonly isOnlyCopy?: boolean;
}

/** A finished attempt whose working directory is retained. */
export interface RetainedAttempt {
  readonly assignment: Assignment;
  /** When its directory was created, in seconds since 1970. */
  readonly createdAt: number;
}

/** What the daemon must know to use a file process. */
export interface FileProcessFacts {
  /** Whether a launch may name trees. */
  readonly canMountTrees: boolean;
  /** Whether the working directories of retired attempts return to the cache. */
  readonly keepsCopies: boolean;
  /** The host paths of the parent of running attempts' directories. */
  readonly activeDirectories: readonly string[];
}

export interface TreeEviction {
  readonly pressure: EvictionPressure;
  /** The names of the trees that attempts use or are about to use, or the beginnings of those names. */
  readonly keep: readonly string[];
}

/** Selects the files of a snapshot. */
export interface SnapshotQuery {
  /** A glob, relative to the working directory. */
  readonly pattern: string;
  /** Omits temporary names, checks for writers, and fails a read if the file has changed. */
  readonly isCheckpoint: boolean;
}

/** The part of a log to read. */
export interface LogRange {
  readonly offsetBytes: number;
  /** Skips everything but this many bytes at the current end of the log. */
  readonly tailBytes?: number | undefined;
  /** If given, the log is followed until this promise resolves, and is then read to EOF. */
  readonly ended: Promise<void> | null;
}

/** The content of a log. The caller must read or destroy `body`. */
export interface LogStream {
  /** The position of the body in the log. Later than requested if old lines were discarded. */
  readonly offsetBytes: number;
  readonly body: Readable;
}

/** An open log. The caller must close `fd` and destroy `changes`. */
export interface LogFile {
  /** Read-only. */
  readonly fd: number;
  /** The offset of the first retained byte. Earlier bytes read as zeros. */
  readonly startBytes: number;
  /** Has data after each write to a followed log. Only the owner of the file can watch it. */
  readonly changes: Readable;
}

/** Stores the files of a node's running and finished attempts. */
export interface AttemptDirectories {
  /** Creates the directory layout, and empties the trash left by previous daemons. */
  start(): Promise<void>;
  /** Cancels timers and starts emptying the trash immediately. */
  stop(): Promise<void> | void;
  /**
   * If disk space is low, evicts the files of finished attempts, oldest first. Resolves with
   * whether there is enough space.
   */
  reclaimSpace(): Promise<boolean>;
  /** Whether the last directory creation succeeded. If not, `reclaimSpace` probes again. */
  readonly isWritable: boolean;
  /** Bytes that can be written before disk space is low. A negative value is the shortfall. */
  headroomBytes(): Promise<number>;
  /**
   * Frees space if needed, then creates the attempt's directory with its assignment and an empty
   * `work/`. If the attempt has run before, only its logs are kept. For a task of a job array, the creation
   * may be put off until a method or the driver needs the directory.
   */
  create(assignment: Assignment): Promise<string>;
  /** Every attempt whose result was not acknowledged, including those of previous daemons. */
  unfinished(): Promise<readonly UnfinishedAttempt[]>;
  /** Persists the pause state for a daemon that later adopts the attempt. */
  savePauses(directory: string, pauses: Pauses): Promise<void>;
  /** Persists why the attempt is being stopped, for a daemon that later adopts it. */
  saveEnding(directory: string, ending: Ending): Promise<void>;
  /** The last complete line that a running attempt wrote to `progressFile`, or null. */
  progressOf(directory: string): Promise<string | null>;
  /** The directory of a running or finished attempt, or undefined if it is no longer retained. */
  locate(key: AttemptKey): Promise<string | undefined>;
  /** Records that the next launch is the setup command. `create` undoes this. */
  beginSetup(directory: string): Promise<void>;
  /**
   * Starts the account's file process, in place of any earlier one.
   * @param socket Its connection to the daemon; see descriptor-channel.ts.
   */
  startFileProcess(account: string, socket: number): Promise<FileProcessFacts>;
  /** Gives the working directory of an attempt without processes to its account's file process. */
  lendWork(key: AttemptKey): Promise<void>;
  /** Starts a process that holds files of `work/` open. It ends when the daemon closes the connection. */
  startSnapshot(directory: string, query: SnapshotQuery, socket: number): Promise<void>;
  /** Deletes cached trees that no running or retained attempt uses. */
  evictTrees(eviction: TreeEviction): Promise<void>;
  /** Call this once after each exit. It also frees space, like `reclaimSpace`. */
  summarize(directory: string): Promise<ExitSummary>;
  /**
   * Opens a file that `ExitSummary.files` lists without its content. The caller must close the descriptor.
   * Undefined if the attempt has got a directory since then.
   */
  openItemFile(key: AttemptKey, path: string): Promise<number | undefined>;
  /** Deletes a finished attempt's working directory before its result is acknowledged. */
  clearWork(directory: string): Promise<void>;
  /**
   * Call this once the result is acknowledged. Retains the parts in `keep` and deletes the rest.
   * Retention is limited, and the oldest attempts are evicted first.
   */
  retire(key: AttemptKey, keep: RetainedParts): Promise<void>;
  /** Rejects with NOT_FOUND unless the attempt's working directory is retained. */
  findRetained(key: AttemptKey): Promise<RetainedAttempt>;
  /** The attempts that were retired with `isOnlyCopy`. */
  onlyCopies(): Promise<readonly AttemptKey[]>;
  /** Lets the files of such an attempt expire like by-products. */
  releaseOnlyCopy(key: AttemptKey): Promise<void>;
  /** Deletes everything that is retained of a finished attempt. */
  delete(key: AttemptKey): Promise<void>;
  /** Undefined if there is no such log. A log that is followed is created if it is missing. */
  openLog(directory: string, stream: LogName, isFollowed: boolean): Promise<LogFile | undefined>;
}

/** Streams a part of stdout or stderr. */
export type ReadLog = (directory: string, stream: LogName, range: LogRange) => Promise<LogStream>;
