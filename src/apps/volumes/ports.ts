/** The adapters that writer leases need on a node. */
import type { SavedLeases } from './model/writer-leases.ts';

export interface WriterLeaseAdapters {
  readonly leaseFile: {
    read(): Promise<SavedLeases | null>;
    write(saved: SavedLeases): Promise<void>;
  };
}
