/** The interfaces for creating and storing encrypted backups. */
import type { Readable } from 'node:stream';
import type { Write } from '../../../platform/store/ports.ts';
import type { Archive, StoredArchive } from './model/archives.ts';

/** An archive on the controller's disk, until it is disposed of. */
export interface StagedArchive extends AsyncDisposable {
  readonly archive: Archive;
  /** The number of task files that did not fit. */
  readonly omittedFiles: number;
  open(): Readable;
}

export interface ArchiveRequest {
  readonly name: string;
  readonly recoveryKey: string;
  /** Hashes of the task files to include, as far as they fit. */
  readonly blobs: readonly string[];
  readonly signal: AbortSignal;
}

/** Creates encrypted backups of the controller. */
export interface Archiver {
  createRecoveryKey(): Promise<string>;
  /** Calls must not overlap. Rejects with STORAGE_FULL if the controller's disk has no room. */
  create(request: ArchiveRequest): Promise<StagedArchive>;
  /** Reports each commit that the store has applied. Returns the function that unsubscribes. */
  onCommit(listener: (writes: readonly Write[]) => void): () => void;
}

export interface BackupLocation {
  readonly node: string;
  readonly name: string;
}

/** A directory with the newest archives of one cluster. */
export interface ArchiveStore {
  readonly path: string;
  has(archive: StoredArchive): Promise<boolean>;
  /**
   * Verifies the archive, stores it durably, and then deletes surplus ones. Calls must not overlap.
   * Rejects with STORAGE_FULL, before calling `open`, if there is no room.
   */
  add(archive: Archive, open: () => Promise<Readable>, signal: AbortSignal): Promise<void>;
  saveLocation(location: BackupLocation): Promise<void>;
}
