/** The storage that gossip needs. */

/** A small text file that is appended to and occasionally rewritten. */
export interface SnapshotFile {
  /** Returns an empty string if the file does not exist. */
  read(): Promise<string>;
  append(text: string): Promise<void>;
  /** Replaces the contents atomically. */
  replace(text: string): Promise<void>;
}
