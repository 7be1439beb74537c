import type { Readable } from 'node:stream';
import type { AttemptKey } from '../../drivers/ports.ts';
import type { Assignment } from '../model/executor.ts';
import type { OutputTail } from '../model/outcome.ts';

/** A file that a task produced, seen after its whole process tree was gone. */
export interface ProducedFile {
  /** Relative to the work folder, with `/`. */
  readonly path: string;
  /** Where it stands on this machine; bytes when its name is no UTF-8. */
  readonly absolutePath: string | Buffer;
  readonly sizeBytes: number;
  /** Permission bits. */
  readonly mode: number;
  /** Why it cannot be stored, e.g. for its name; else absent. */
  readonly problem?: string;
}

/** How long an attempt did not run because the owner of the machine wanted it back. */
export interface Pauses {
  /** Those that are over. */
  readonly totalMs: number;
  /** While one lasts: how long the attempt had run before, all pauses taken off; null: it runs. */
  readonly ranMs: number | null;
}

/** An attempt that an earlier daemon has left. */
export interface UnfinishedAttempt {
  readonly assignment: Assignment;
  readonly directory: string;
  readonly pauses: Pauses;
}

/** What of an ended attempt somebody may still want. */
export interface KeptParts {
  /** What it has printed: the controller has only the end of it. */
  readonly output: boolean;
  /** Its work folder, for a day: files were asked for, and are not stored. */
  readonly work: boolean;
}

/** A command that ended at once, or never began. */
export interface FailedStart {
  readonly command: readonly string[];
  /** Other files that it could have called, by their place in the work folder. */
  readonly files: readonly string[];
  readonly exitCode: number | null;
  /** It never began. */
  readonly neverRan: boolean;
}

/** Bytes of files, on their way to somebody. */
export interface KeptStream {
  readonly sizeBytes: number;
  readonly content: AsyncIterable<Uint8Array>;
}

/** What a node keeps on its disk of the attempts it runs and ran. */
export interface AttemptDirectories {
  /** Makes the places, and clears what earlier daemons left to be thrown away. */
  start(): Promise<void>;
  /** What is to be thrown away goes now. */
  stop(): void;
  /**
   * When little of the disk is free, the outputs of ended attempts go, the oldest first. Resolves to whether
   * there is enough.
   */
  makeRoom(): Promise<boolean>;
  /** Could the last folder be made? If not, `makeRoom` tries again. */
  readonly isWritable: boolean;
  /** What may be written now before there is not enough; below 0: so much is missing. */
  roomBytes(): number;
  /** A new folder with an empty `work/`; remembers the assignment in it. Makes room before. */
  create(assignment: Assignment): Promise<string>;
  /** Every attempt whose result was not acknowledged, from earlier daemons too. */
  unfinished(): Promise<readonly UnfinishedAttempt[]>;
  /** For the daemon that takes it up. */
  savePauses(directory: string, pauses: Pauses): Promise<void>;
  /** The last line that a running attempt wrote into `progressFile`; null: none. */
  progressOf(directory: string): Promise<string | null>;
  /** Where the attempt's folder is, running or ended; undefined when it is not kept any more. */
  locate(key: AttemptKey): Promise<string | undefined>;
  /** Puts an input at its place in `work/`, copied from a local file. Rejects paths that lead out. */
  placeInput(directory: string, path: string, source: string, mode: number): Promise<void>;
  /**
   * Regular files below `work/` that match the globs, also by links that do not lead out.
   * Rejects with PAYLOAD_TOO_LARGE past `limits.outputFilesMax`.
   */
  collect(directory: string, globs: readonly string[]): Promise<readonly ProducedFile[]>;
  /** Makes one file of many: an archive, beside the work folder. */
  pack(directory: string, files: readonly ProducedFile[]): Promise<ProducedFile>;
  /**
   * For each glob that none of these files matches, what is there instead: `no output file matches resluts/*,
   * but there is results`.
   */
  missing(
    directory: string,
    globs: readonly string[],
    paths: readonly string[],
  ): Promise<readonly string[]>;
  /** Why a command did not begin, in words for who has sent it; undefined: nothing is found. */
  whyNotStarted(directory: string, failed: FailedStart): Promise<string | undefined>;
  /** Size of an output stream now; 0 when there is none yet. */
  sizeBytes(directory: string, stream: 'stdout' | 'stderr'): number;
  /** Its first byte that is still there: more than 0 when the oldest lines were lost. */
  beginBytes(directory: string, stream: 'stdout' | 'stderr'): number;
  /** Size and last bytes of an output stream. */
  tail(directory: string, stream: 'stdout' | 'stderr'): Promise<OutputTail>;
  /** An ended attempt needs its work folder no more: it goes before its result is acknowledged. */
  clearWork(directory: string): Promise<void>;
  /**
   * The result is acknowledged: what is to be kept moves to history, everything else of the attempt goes.
   * History is bounded; the oldest go first.
   */
  retire(key: AttemptKey, keep: KeptParts): Promise<void>;
  /**
   * The same files of an ended attempt whose work folder is kept, without those that were sent along; these
   * are found by their own names only. Rejects with NOT_FOUND.
   * @param isPattern the path stands for all that match it
   */
  kept(key: AttemptKey, path: string, isPattern: boolean): Promise<readonly ProducedFile[]>;
  /** Files as they were found, one after the other: in an archive, or the only one as it is. */
  stream(files: readonly ProducedFile[], isPacked: boolean): KeptStream;
  /** Nobody wants anything of an ended attempt any more. */
  delete(key: AttemptKey): Promise<void>;
  /**
   * Bytes of an output stream from an offset. With `ended` it follows the file until that resolves,
   * and then to its end.
   */
  read(
    directory: string,
    stream: 'stdout' | 'stderr',
    offsetBytes: number,
    ended: Promise<void> | null,
  ): Readable;
}
