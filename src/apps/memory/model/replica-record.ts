/**
 * The controller's record of which nodes hold a replicated region. A node changes the record by
 * sending a request called a claim. A claim is a compare-and-swap on the record's version number,
 * the epoch, so each epoch has exactly one primary.
 */

/**
 * Prefix of the name with which a primary authenticates to its backup. The primary's node id
 * follows it.
 */
export const replicaPrefix = 'replica:';

/** The details of the controller's permission for a primary to replicate one region. */
export interface CopyGrant {
  /** The region's epoch when the permission was granted. */
  readonly since: number;
  /** The region's owner. */
  readonly owner: string;
}

/** The nodes that hold a replicated region. Only the controller changes this record. */
export interface ReplicaRecord {
  /** Incremented on every change. Claims with any other epoch are rejected. */
  readonly epoch: number;
  /** The id of the node that serves the region. */
  readonly primary: string;
  /** The id of the node that has an in-sync copy, or null if there is none. */
  readonly backup: string | null;
  /** The region's owner. */
  readonly owner: string;
}

/**
 * A node's request to change the record. The first claim for an epoch wins, and no clock is
 * involved.
 */
export type ReplicaClaim =
  /** From the primary: this backup is in sync, and must acknowledge every request from now on. */
  | {
      readonly kind: 'join';
      readonly epoch: number;
      readonly backup: string;
      /** Only used for a new region. */
      readonly owner: string;
    }
  /** From the primary: continue without the unreachable backup. */
  | { readonly kind: 'alone'; readonly epoch: number }
  /**
   * From the backup: become the primary, because the current primary has stopped sending
   * heartbeats.
   */
  | { readonly kind: 'take'; readonly epoch: number }
  /** From the primary: the region has been freed. */
  | { readonly kind: 'freed'; readonly epoch: number };

/**
 * Applies a node's request to change the record (a claim), and returns the new record. The result is
 * `record` itself if the claim is rejected or was already applied.
 * @param record Null if the region has no record.
 */
export function afterClaim(
  record: ReplicaRecord | null,
  nodeId: string,
  claim: ReplicaClaim,
): ReplicaRecord | null {
  const { kind, epoch } = claim;
  if (record === null) {
    const isNew = kind === 'join' && epoch === 0;
    return isNew ? { epoch: 1, primary: nodeId, backup: claim.backup, owner: claim.owner } : null;
  }
  const { primary, backup, owner } = record;
  if (record.epoch !== epoch || nodeId !== (kind === 'take' ? backup : primary)) return record;
  if (kind === 'freed') return null;
  const next = { epoch: epoch + 1, primary: nodeId, owner };
  if (kind !== 'join') return { ...next, backup: null };
  return backup === null ? { ...next, backup: claim.backup } : record;
}
