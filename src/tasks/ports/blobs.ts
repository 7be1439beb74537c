import type { Readable } from 'node:stream';

/** An open content-addressed file. The stream must be read to its end or destroyed. */
export interface BlobContent {
  readonly sizeBytes: number;
  readonly stream: Readable;
}

/** Task inputs and outputs, each stored once under the SHA-256 (lower-case hex) of its bytes. */
export interface Blobs {
  /** Is there so little space that files will soon be refused? */
  readonly isDiskLow: boolean;
  /** As listed last, with what has come and gone since. */
  readonly usage: BlobUsage;
  /** Makes the folder, removes what an earlier crash left half written. */
  start(): Promise<void>;
  /** Size in bytes, or undefined when it is not here. Counts as a use for `sweep`. */
  stat(sha256: string): Promise<number | undefined>;
  /**
   * Stores the stream and resolves with its size once it is durable. Rejects, leaving nothing behind,
   * with INVALID_ARGUMENT (the bytes have another hash), PAYLOAD_TOO_LARGE, STORAGE_FULL, UNAVAILABLE
   * (the sender went away), and with what `wrote` throws.
   * @param wrote is told how many bytes more the disk has taken
   */
  put(
    sha256: string,
    content: Readable,
    bytesMax: number,
    wrote?: (bytes: number) => void,
  ): Promise<BlobStored>;
  /** Undefined when it is not here. */
  get(sha256: string): Promise<BlobContent | undefined>;
  /** All of them, the one that was used longest ago first. */
  list(): Promise<readonly BlobFacts[]>;
  /** Resolves also when it was not here. */
  remove(sha256: string): Promise<void>;
  /**
   * Removes what was stored and last used before `olderThan` (wall-clock ms) and is not kept; resolves with
   * what went.
   */
  sweep(olderThan: number, keep: (sha256: string) => boolean): Promise<readonly BlobFacts[]>;
}

export interface BlobStored {
  readonly sizeBytes: number;
  /** False when it was here already. */
  readonly created: boolean;
}

export interface BlobFacts {
  readonly sha256: string;
  /** What it takes of the disk: less than its size when it has holes. */
  readonly diskBytes: number;
  /** Wall-clock ms. */
  readonly usedAt: number;
}

export interface BlobUsage {
  readonly files: number;
  /** What they take of the disk. */
  readonly bytes: number;
  /** Size of the disk. */
  readonly diskBytes: number;
  /** What files may still take of it. */
  readonly freeBytes: number;
}
