/** The interface to a node's on-disk storage for attempts. */
import type { Readable } from 'node:stream';
import type { Assignment } from '../../domain/tasks/assignment.ts';
import type { FileState, Link } from '../../domain/tasks/checkpoint.ts';
import type { OutputTail } from '../../domain/tasks/outcome.ts';
import type { AttemptKey } from '../../drivers/ports.ts';
import type { Ending } from '../../scheduler/attempt-result.ts';

/** A file that a task produced, found after all of its processes have exited. */
export interface ProducedFile {
  /** Relative to the working directory, separated by `/`. */
  readonly path: string;
  /** Where the content is, relative to the attempt's directory. Escaped as in byte-names.ts. */
  readonly source: string;
  readonly sizeBytes: number;
  /** Permission bits. */
  readonly mode: number;
  /** Why the file cannot be stored, for example because of its name. Absent if it can. */
  readonly problem?: string;
}

/** The time that an attempt has spent paused because the machine's owner reclaimed it. */
export interface Pauses {
  /** The total duration of completed pauses. */
  readonly totalMs: number;
  /** While paused: the attempt's run time so far, excluding pauses. Null while it is running. */
  readonly ranMs: number | null;
}

/** An attempt left by a previous daemon. */
export interface UnfinishedAttempt {
  readonly assignment: Assignment;
  readonly directory: string;
  readonly pauses: Pauses;
  /** Absent unless `saveEnding` was called. */
  readonly ending?: Ending;
  /** Whether its process, if it has one, is the setup command. */
  readonly isInSetup: boolean;
}

export interface ExtractOptions {
  /** The files of an `environment` keep their modification times. All synced files get the same one. */
  readonly kind: 'sync' | 'environment';
  /** The extraction fails if the archive has more files and directories. */
  readonly entriesMax: number;
  /** The task's setup command, which selects the files for `Extracted.dependencyDigest`. */
  readonly setup?: string;
}

export interface Extracted {
  readonly entries: number;
  /** The XOR of the hashes of the files on which the setup command depends, in hex. */
  readonly dependencyDigest: string;
  /** Whether one of those files is a link to a file that the digest does not cover. */
  readonly dependsOnAll: boolean;
}

/** An archive of the files that a setup command has added. */
export interface PackedEnvironment extends FileStream {
  readonly isEmpty: boolean;
  /** Whether it has a non-editable install of the task's own code, which any edit makes stale. */
  readonly hasCopyOfCode: boolean;
}

/** The parts of a finished attempt to retain. */
export interface RetainedParts {
  /** Whether to keep its logs, because the controller has only their tails. */
  readonly output: boolean;
  /**
   * Whether to keep its working directory for one day, because declared outputs were not stored.
   */
  readonly work: boolean;
}

/** A command that exited immediately or never started. */
export interface FailedStart {
  readonly command: readonly string[];
  /** Other files that the command may have run, relative to the working directory. */
  readonly files: readonly string[];
  readonly exitCode: number | null;
  /** The command was never executed. */
  readonly neverRan: boolean;
}

/** The content of one file, or of an archive. The caller must read or destroy `body`. */
export interface FileStream {
  readonly sizeBytes: number;
  readonly body: Readable;
}

/** Files in the retained working directory of a finished attempt. */
export interface RetainedFiles {
  readonly directory: string;
  readonly files: readonly ProducedFile[];
}

/** Selects the files of a snapshot. */
export interface SnapshotQuery {
  /** A glob, relative to the working directory. */
  readonly pattern: string;
  /** Omits temporary names, checks for writers, and fails a read if the file has changed. */
  readonly isCheckpoint: boolean;
}

/**
 * Files that are held open, so that they stay readable while a running task renames or deletes them.
 * Paths are relative to the working directory.
 */
export interface Snapshot {
  readonly id: number;
  readonly files: readonly SnapshotFile[];
  readonly links: readonly Link[];
  /** For a checkpoint, the evidence that the task is writing, such as `a.pt is open for writing`. */
  readonly activity?: string;
}

export interface SnapshotFile extends FileState {
  /** Permission bits. */
  readonly mode: number;
  /** Differs after the file has been replaced or written to. */
  readonly version: string;
}

/** Directories and symbolic links to create in the working directory before the launch. */
export interface TreeLayout {
  readonly path: string;
  /** Whether to delete what the inputs have put at `path`. */
  readonly isReplaced: boolean;
  /** Relative to `path`, each after its parent. */
  readonly directories: readonly string[];
  readonly links: readonly Link[];
  /** Permission bits of the directories. */
  readonly mode: number;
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

/** Stores the files of a node's running and finished attempts. */
export interface AttemptDirectories {
  /** Creates the directory layout, and empties the trash left by previous daemons. */
  start(): Promise<void>;
  /** Cancels timers and starts emptying the trash immediately. */
  stop(): void;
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
   * `work/`. If the attempt has run before, only its logs are kept.
   */
  create(assignment: Assignment): Promise<string>;
  /** Every attempt whose result was not acknowledged, including those of previous daemons. */
  unfinished(): Promise<readonly UnfinishedAttempt[]>;
  /** Persists the pause state for a daemon that later adopts the attempt. */
  savePauses(directory: string, pauses: Pauses): Promise<void>;
  /** Persists why the attempt is being stopped, for a daemon that later adopts it. */
  saveEnding(directory: string, ending: Ending): Promise<void>;
  /** Persists the id of the attempt's image for its receipt, which a later daemon may have to sign. */
  saveImageId(directory: string, id: string): Promise<void>;
  /** Resolves with undefined if no id was saved. */
  imageIdOf(directory: string): Promise<string | undefined>;
  /** The last complete line that a running attempt wrote to `progressFile`, or null. */
  progressOf(directory: string): Promise<string | null>;
  /** The directory of a running or finished attempt, or undefined if it is no longer retained. */
  locate(key: AttemptKey): Promise<string | undefined>;
  /** Writes a new file at `path` in `work/`. Rejects paths that escape the directory. */
  placeInput(directory: string, path: string, content: Readable, mode: number): Promise<void>;
  /**
   * Extracts a tar archive into `work/`, and skips entries whose path is taken. Call this after
   * `placeInput`, which may follow the archive's symbolic links.
   */
  extract(directory: string, archive: Readable, options: ExtractOptions): Promise<Extracted>;
  /** Records the paths in `work/`, and that the next launch is the setup command. `create` undoes this. */
  beginSetup(directory: string): Promise<void>;
  /** Archives what was added to `work/` since `beginSetup`. */
  packSetup(directory: string): Promise<PackedEnvironment>;
  /**
   * The regular files under `work/` that match the globs, following symlinks that stay inside it.
   * Rejects with PAYLOAD_TOO_LARGE if there are more than `taskLimits.outputFilesMax`.
   */
  collect(directory: string, globs: readonly string[]): Promise<readonly ProducedFile[]>;
  /** Creates a directory in `work/`, with subdirectories and links. Rejects links that leave it. */
  placeLayout(directory: string, layout: TreeLayout): Promise<void>;
  /**
   * Opens files under `work/` without changing their owner, so the attempt may be running. Follows no
   * symbolic link. The caller must close the snapshot.
   */
  openSnapshot(directory: string, query: SnapshotQuery): Promise<Snapshot>;
  /** Streams one file of a snapshot, or all of them as an archive if `index` is null. */
  readSnapshot(id: number, index: number | null): Promise<FileStream>;
  closeSnapshot(id: number): Promise<void>;
  /** Packs the files into one archive next to the working directory. */
  pack(directory: string, files: readonly ProducedFile[]): Promise<ProducedFile>;
  /**
   * A message for each glob that none of the paths matches, such as `no output file matches
   * resluts/*; found results`.
   */
  missing(
    directory: string,
    globs: readonly string[],
    paths: readonly string[],
  ): Promise<readonly string[]>;
  /** Explains to the submitter why a command did not start. Undefined if no cause is found. */
  explainStartFailure(directory: string, failed: FailedStart): Promise<string | undefined>;
  /** The size and the last bytes of an output stream. */
  tail(directory: string, stream: 'stdout' | 'stderr'): Promise<OutputTail>;
  /** Deletes a finished attempt's working directory before its result is acknowledged. */
  clearWork(directory: string): Promise<void>;
  /**
   * Call this once the result is acknowledged. Retains the parts in `keep` and deletes the rest.
   * Retention is limited, and the oldest attempts are evicted first.
   */
  retire(key: AttemptKey, keep: RetainedParts): Promise<void>;
  /**
   * Like `collect`, for a finished attempt whose working directory is retained. Inputs and unchanged
   * synced files match only by their exact path. Rejects with NOT_FOUND.
   * @param isPattern Whether `path` is a glob.
   */
  retainedFiles(key: AttemptKey, path: string, isPattern: boolean): Promise<RetainedFiles>;
  /** Streams the files as an archive, or a single file as it is. */
  stream(directory: string, files: readonly ProducedFile[], isPacked: boolean): Promise<FileStream>;
  /** Deletes everything that is retained of a finished attempt. */
  delete(key: AttemptKey): Promise<void>;
  /** Streams a part of stdout or stderr. */
  readLog(directory: string, stream: 'stdout' | 'stderr', range: LogRange): Promise<LogStream>;
}
