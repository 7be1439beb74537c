/** The interface to a node's store of the environments that setup commands have built. */
import type { Readable } from 'node:stream';

/** Tar archives, each stored under an identity from `setupIdentities`. */
export interface Environments {
  /** Removes anything that a crash left behind. */
  start(): Promise<void>;
  /** Opens an archive, which counts as a use. Resolves with undefined if it is not stored. */
  open(identity: string): Promise<Readable | undefined>;
  /** Stores an archive. It becomes visible only when it is complete and durable. */
  save(identity: string, archive: Readable): Promise<void>;
  /** Deletes the archives last used before `olderThan` (wall-clock ms). Open archives remain readable. */
  sweep(olderThan: number): Promise<void>;
}
