/** The operations on regions that replication and persistence use. `Regions` implements them. */

import type { Allocation, Handle, RegionInfo } from './frames.ts';
import type { RegionMemory } from './region-memory.ts';
import type { RegionUser } from './region-owners.ts';

/** The metadata that a backup needs. */
export interface BackupMetadata extends Allocation {
  readonly epoch: number;
}

/** Read access to regions, which are addressed by slot. */
export interface RegionTable {
  readonly memory: RegionMemory;
  slotOf(handle: Handle): number;
  sizeOf(slot: number): number;
  ownerNameOf(slot: number): string | null;
  infoOf(slot: number, user: RegionUser | null, now: number): RegionInfo;
  grantsOf(slot: number): readonly (readonly [grantee: string, rights: number])[];
}

/** The operations that persistence needs in addition to read access. */
export interface PersistedRegionTable extends RegionTable {
  handleOf(slot: number): Handle;
  isLeased(slot: number): boolean;
  free(slot: number): void;
}

/** The operations that replication needs in addition to read access. */
export interface ReplicatedRegionTable extends RegionTable {
  addBackup(
    handle: Handle,
    facts: BackupMetadata & { readonly owner: string },
    from: string,
    now: number,
  ): number;
  updateBackup(handle: Handle, facts: BackupMetadata, now: number): number;
  overwrite(handle: Handle, offset: number, bytes: Uint8Array): number;
  grant(slot: number, grantee: string, rights: number): number;
  replicated(handle: Handle, replicasNow: number): void;
  drop(handle: Handle): void;
  activate(key: number): void;
}
