/** How a machine is called that comes for a region which another one is to have, too; then its id. */
export const replicaMark = 'replica:';

/** What the cluster has let such a machine in for, beside the handle. */
export interface CopyGrant {
  /** Since which epoch it answers for the region. */
  readonly since: number;
  /** Whose region that is. */
  readonly owner: string;
}

/** Which machines have a region that is to be on two: what the cluster knows, and nobody else decides. */
export interface ReplicaRecord {
  /** One more with every change: who asks by an older one is refused. */
  readonly epoch: number;
  /** Answers for the region. */
  readonly primary: string;
  /** Has all of it, too; null: nobody has. */
  readonly backup: string | null;
  /** Whose it is. */
  readonly owner: string;
}

/** What a machine asks for. Times play no part in it: whoever asks first has it. */
export type ReplicaClaim =
  /** The primary: this machine has all of it, and is to be asked before anything is answered. */
  | {
      readonly kind: 'join';
      readonly epoch: number;
      readonly backup: string;
      /** Of a new region; of others it is known. */
      readonly owner: string;
    }
  /** The primary: to answer without the backup, which it does not reach. */
  | { readonly kind: 'alone'; readonly epoch: number }
  /** The backup: to answer instead of the primary, which it does not hear. */
  | { readonly kind: 'take'; readonly epoch: number }
  /** The primary: the region is freed. */
  | { readonly kind: 'freed'; readonly epoch: number };

/**
 * What is so after a claim; the same record: it is refused, or was granted before.
 * @param record null: there is no such region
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
