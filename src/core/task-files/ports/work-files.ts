/** The daemon's interface to the content of working directories and of cached trees. */

import type { Readable } from 'node:stream';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import type { FileState } from '../../../domain/tasks/checkpoint.ts';
import type { Original } from '../../../domain/tasks/file-tree.ts';
import { type Link } from '../../../domain/tasks/file-tree.ts';
import type { PackedInput } from '../../../domain/tasks/received-inputs.ts';
import type { SmallFile } from '../../../execution/model/small-files.ts';
import type { AttemptKey } from '../../../execution/ports.ts';
import type { EvictionPressure } from '../model/trees.ts';
import type { SnapshotQuery } from './attempt-directories.ts';

/** Identifies a working directory, and the account whose file process handles it. */
export type WorkKey = Pick<Assignment, 'taskId' | 'attempt' | 'account'>;

export type WorkWithInputs = WorkKey & Pick<Assignment, 'spec' | 'received'>;

/** `startedAt` is when the command started, in ms since 1970. */
export type ExitedWork = WorkWithInputs & { readonly startedAt: number };

/** An attempt that needs a tree. The tree is not evicted before `ended` resolves. */
export interface TreeUser {
  readonly assignment: WorkKey;
  readonly ended: Promise<void>;
}

/** A blob that is downloaded only if it is needed. */
export interface Blob {
  readonly sha256: string;
  /** Resolves with its path in the node's cache. */
  fetch(): Promise<string>;
}

export interface InputFile extends Blob {
  /** Relative to the working directory. */
  readonly path: string;
  /** Permission bits. */
  readonly mode: number;
  /** In ms since 1970. Default: now. */
  readonly modifiedAt?: number;
}

/** A symbolic link or, without `link`, a directory. */
export interface LayoutEntry {
  readonly path: string;
  readonly link?: string;
  /** In ms since 1970. */
  readonly modifiedAt?: number;
}

/** Selects the environment of a setup command. */
export interface EnvironmentQuery {
  /** Everything that the setup command can see, apart from the synced files. */
  readonly identity: string;
  readonly syncTree: string | undefined;
}

/** Files in the retained working directory of a finished attempt. */
export interface RetainedFiles {
  /** See `RetainedFileList`. */
  readonly omitted?: string;
  readonly unreadable?: string;
  readonly work: WorkKey;
  readonly files: readonly ProducedFile[];
}

/** A file, directory or link that a task produced, found after all of its processes have exited. */
export interface ProducedFile {
  /** The file comes from `ExitSummary.files`, so its attempt may still have no directory. */
  readonly isOfItem?: boolean;
  /** Relative to the working directory, separated by `/`. */
  readonly path: string;
  /** `path` with its symbolic links resolved. Escaped as in byte-names.ts. */
  readonly source: string;
  readonly sizeBytes: number;
  /** Permission bits. */
  readonly mode: number;
  /** In ms since 1970. */
  readonly modifiedAt?: number;
  readonly directory?: boolean;
  /** The relative target of a symbolic link. */
  readonly link?: string;
  /** Why an entry that has no content is left out. Unlike a `problem`, this does not fail the task. */
  readonly omission?: string;
  /** Why the file cannot be stored, for example because of its name. Absent if it can. */
  readonly problem?: string;
  /** The entry is as the node has placed it from the synced files or an input directory. */
  readonly isUnchanged?: boolean;
  /** The file has the path, size and time of a listed input, but other content. */
  readonly isAltered?: boolean;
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

/**
 * Files that are held open, so that they stay readable while a running task renames or deletes them.
 * Paths are relative to the working directory.
 */
export interface Snapshot {
  readonly id: number;
  readonly files: readonly SnapshotFile[];
  readonly links: readonly Link[];
  readonly directories: readonly Pick<FileState, 'path' | 'modifiedAt'>[];
  /** The paths of sockets, pipes and devices. */
  readonly special: readonly string[];
  /** For a checkpoint, the evidence that the task changed the directory while it was being read. */
  readonly activity?: string;
}

export interface SnapshotFile extends FileState {
  /** Permission bits. */
  readonly mode: number;
  /** Differs after the file has been replaced or written to. */
  readonly version: string;
  /** For a checkpoint, whether the file is open for writing. */
  readonly isOpen: boolean;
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

/**
 * A tree is an immutable directory in an account's cache, and is identified by a name. Unless a method states
 * otherwise, no process of the attempt may be running.
 */
export interface WorkFiles {
  /** Ends the processes. Calls in progress reject. */
  stop(): void;

  /** Whether a launch may name trees. Otherwise they must be copied. */
  canMountTrees(work: WorkKey): Promise<boolean>;
  /** Resolves with the tree that has the content of these tar archives, and extracts them if necessary. */
  syncTree(user: TreeUser, archives: readonly Blob[], times?: Blob): Promise<string>;
  /** Like `syncTree`, for archives with destinations. Rejects with INVALID_ARGUMENT if files overlap. */
  directoriesTree(
    user: TreeUser,
    directories: readonly PackedInput[],
    blobOf: (blob: PackedInput['archives'][number]) => Blob,
  ): Promise<string>;
  /** Resolves with the tree that has only this file, and creates it if necessary. */
  inputTree(user: TreeUser, file: InputFile): Promise<string>;
  findEnvironment(user: TreeUser, query: EnvironmentQuery): Promise<EnvironmentMatch>;
  /**
   * Calls `runSetup`, and resolves with a tree of the files that it added to the working directory. The
   * synced files that it opened become the dependencies of that environment.
   */
  buildEnvironment(
    user: TreeUser,
    query: EnvironmentQuery,
    runSetup: () => Promise<void>,
  ): Promise<string>;
  /**
   * Turns the whole working directory into a durable tree. The name must be new.
   * @param record A text that `findSavedTree` returns with it.
   */
  saveTree(user: TreeUser, name: string, record: string): Promise<void>;
  /** Finds a tree of `saveTree`. Call `keepTrees` first. */
  findSavedTree(
    work: WorkKey,
    prefix: string,
  ): Promise<{ readonly name: string; readonly record: string } | undefined>;
  /** Protects the trees whose names start with `prefix` from eviction, while the attempt lasts. */
  keepTrees(user: TreeUser, prefix: string): void;
  /** Resolves with the entries of a tree, or with none unless they can travel with a bundle. */
  readSmallTree(work: WorkKey, name: string): Promise<readonly SmallFile[]>;
  /** The paths at which one of the trees has an entry, or a file or link in place of a parent directory. */
  takenPaths(
    work: WorkKey,
    trees: readonly string[],
    paths: readonly string[],
  ): Promise<readonly string[]>;
  /** Deletes unused trees. Without `pressure`, it does nothing unless an eviction may be due. */
  evictTrees(pressure: EvictionPressure): Promise<void>;

  /** Creates new files in the working directory. Rejects paths that escape it. */
  placeInputs(work: WorkKey, files: readonly InputFile[]): Promise<void>;
  /** Creates directories and links, and sets their times. Call this after `placeInputs`. */
  placeEntries(work: WorkKey, entries: readonly LayoutEntry[]): Promise<void>;
  /** Like `placeInputs`, for content that is not a blob. */
  placeStream(work: WorkKey, path: string, content: Readable, mode: number): Promise<void>;
  /**
   * Copies trees into the working directory, topmost first. Skips entries whose path is taken, also in a
   * tree `above`. Call this after `placeInputs`, which may follow the symbolic links of the trees.
   * @param keepsTimes Whether synced files keep their modification times. Default: they get the current time.
   */
  copyTrees(
    work: WorkKey,
    trees: readonly string[],
    above?: readonly string[],
    keepsTimes?: boolean,
  ): Promise<void>;
  /**
   * Like `copyTrees` with their own times. A node without root starts from the working directory of a retired
   * attempt with the same trees, and keeps this one for a later attempt.
   */
  reuseCopy(work: WorkKey, trees: readonly string[]): Promise<void>;
  /** Creates a directory with subdirectories and links. Rejects links that leave it. */
  placeLayout(work: WorkKey, layout: TreeLayout): Promise<void>;

  /**
   * The regular files that match the globs, following symlinks that stay inside the working directory.
   * Rejects with PAYLOAD_TOO_LARGE if there are more than `taskLimits.outputFilesMax`.
   */
  collect(work: WorkKey, globs: readonly string[]): Promise<readonly ProducedFile[]>;
  /** Like `collect`, but includes directories and omitted entries, and keeps links between the matches. */
  collectTree(work: ExitedWork, globs: readonly string[]): Promise<readonly ProducedFile[]>;
  /**
   * The files, links and empty directories that are not from a tree. The listed inputs are among them, and
   * by-products at most as omissions. Rejects with PAYLOAD_TOO_LARGE if there are far more than
   * `taskLimits.changedFilesMax`.
   * @param skipped Paths to leave out, with everything below them.
   */
  collectChanges(work: ExitedWork, skipped: readonly string[]): Promise<readonly ProducedFile[]>;
  /**
   * The entries of the synced files and the input directories that the task has changed or removed.
   * @param listed The listed inputs. The result has all of them, as `changed` if they still exist.
   */
  compareSnapshot(work: ExitedWork, listed: readonly Original[]): Promise<readonly Original[]>;
  /**
   * A message for each glob that none of the paths matches, such as `no output file matches
   * resluts/*; found results`.
   */
  missing(
    work: WorkKey,
    globs: readonly string[],
    paths: readonly string[],
  ): Promise<readonly string[]>;
  /** Streams the files as an archive, or a single file as it is. Nothing is opened before the first read. */
  stream(work: WorkKey, files: readonly ProducedFile[], isPacked: boolean): FileStream;
  /** Explains to the submitter why a command did not start. Undefined if no cause is found. */
  explainStartFailure(assignment: Assignment, failed: FailedStart): Promise<string | undefined>;
  /**
   * Like `collect`, for a finished attempt whose working directory is retained. Inputs and unchanged
   * synced files match only by their exact path. Rejects with NOT_FOUND.
   * @param isPattern Whether `path` is a glob.
   */
  retainedFiles(key: AttemptKey, path: string, isPattern: boolean): Promise<RetainedFiles>;

  /**
   * Opens files in the working directory of an attempt that may be running. Follows no symbolic link. The
   * caller must close the snapshot.
   */
  openSnapshot(directory: string, query: SnapshotQuery): Promise<Snapshot>;
  /** Streams one file of a snapshot, or all of them as an archive if `index` is null. */
  readSnapshot(id: number, index: number | null): FileStream;
  closeSnapshot(id: number): void;
}

export interface EnvironmentMatch {
  /** The tree of an environment whose dependencies are unchanged. */
  readonly name?: string;
  /** Otherwise, a synced file that differs from those of the most similar environment. */
  readonly changedPath?: string;
}
