/** The adapters that writer leases need on a node. */
import type { SavedLeases } from './model/writer-leases.ts';

export type ProbeResult = 'accepted' | 'refused' | 'unanswered';

export interface WriterLeaseAdapters {
  readonly leaseFile: {
    read(): Promise<SavedLeases | null>;
    write(saved: SavedLeases): Promise<void>;
  };
  /** Opens a TCP connection to each address, and returns the best result. */
  readonly probeHosts: (hosts: readonly string[], port: number) => Promise<ProbeResult>;
}
