/**
 * The leases that keep the source of a replication from writing after its copy has been promoted.
 *
 * The controller or any witness renews the lease of the source. A promotion revokes it on every witness, and
 * waits until the last renewal has expired. The source counts from its request, and a witness from its
 * response, so a lease expires on the source first.
 */

import type { Fence } from '../../../core/worker/model/fence.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { writtenVolumesOf } from '../../../domain/tasks/storage-spec.ts';
import { type Static, Type } from '../../../lib/schema.ts';
import { Id, SafeCount, text } from '../../../platform/link/model/define-messages.ts';

export const WriterLease = Type.Object({
  /** The id of the replication. */
  id: Id,
  source_id: Id,
  is_source_online: Type.Boolean(),
  witness_ids: Type.Array(Id),
  is_revoked: Type.Boolean(),
  /** The only witness is the only controller. The lease then lasts while that node is shut down. */
  outlasts_witness: Type.Boolean(),
  lease_ms: SafeCount,
  services: Type.Array(text(256)),
  volumes: Type.Array(text(256)),
});
export type WriterLease = Static<typeof WriterLease>;

export const SavedLeases = Type.Object({
  leases: Type.Array(WriterLease),
  /** The leases whose source may have seen this node shut down, and has not been online since. */
  open_ended: Type.Array(Id),
});
export type SavedLeases = Static<typeof SavedLeases>;

/** Exclusive work has a lease of its own. */
export function covers({ services, volumes }: WriterLease, spec: TaskSpec): boolean {
  if (spec.on_disconnect === 'exclusive') return false;
  return (
    (spec.lifetime === 'service' && services.includes(spec.name ?? '')) ||
    writtenVolumesOf(spec).some((name) => volumes.includes(name))
  );
}

/** How long the writers keep running under a daemon that has just started, and has no lease yet. */
const firstRenewalMs = 10_000;

/** @param renewedMs Undefined if this daemon has had no renewal. */
export function fenceAt(
  nowMs: number,
  {
    startedMs,
    renewedMs,
    leaseMs,
  }: { startedMs: number; renewedMs: number | undefined; leaseMs: number },
): Fence {
  if (renewedMs === undefined)
    return nowMs < startedMs + firstRenewalMs ? 'unconfirmed' : 'expired';
  return nowMs < renewedMs + leaseMs ? null : 'expired';
}
