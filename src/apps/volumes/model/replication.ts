/**
 * The stored form of a replication, and the planner that decides what it does next.
 *
 * Invariant: no automatic action destroys the newest data. A failover that may lose writes happens only after
 * an unannounced loss of the source, and sets its files aside. A round also obeys `planRound`.
 */

import type { DataVersion } from '../../../execution/volumes/model/data-versions.ts';
import type { Owned } from '../../../lib/principals.ts';
import type { ApplicationRef } from './application.ts';
import { type ReplicationState, roundedDuration } from './replication-text.ts';

/** A copy that is complete and on the disk of its destination. */
export interface Copy {
  /** The start of the round, in wall-clock ms. The copy has all earlier writes. */
  readonly at: number;
  /** The end of the pause on the clock of the source. */
  readonly sourceTime: number;
  /** The `sourceTime` of the older generation, which the next round updates. 0 if it is unknown. */
  readonly baseTime: number;
  readonly pauseMs: number;
  /** Warnings about devices and metadata that the copy lacks. */
  readonly omissions: readonly string[];
  readonly volumes: readonly string[];
  readonly paths: readonly {
    readonly name: string;
    readonly source: string;
    readonly isFile: boolean;
  }[];
  /** Only for when the destination is offline. After a restore of the controller, it has newer ones. */
  readonly versions?: readonly DataVersion[];
}

export interface ReplicationRecord extends Owned {
  readonly id: string;
  readonly ref: ApplicationRef;
  /** The ids of the owners whose data and services the caller was allowed to manage. */
  readonly owners: readonly string[];
  readonly fromId: string;
  readonly toId: string;
  readonly everyMs: number;
  readonly pauseMsMax: number;
  readonly failover: 'manual' | 'auto';
  /** When copying began in this direction, in wall-clock ms. */
  readonly startedAt: number;
  readonly copy: Copy | null;
  /** Why the last round or promotion failed. */
  readonly error: string | null;
  /** Why the source may not replace the copy, as of the last round. */
  readonly hold?: { readonly reason: string; readonly isMissing: boolean } | undefined;
  /** When the source was last online, each replica had a lease. */
  readonly isFenced: boolean;
  /** The length of those leases, which a new leader cannot learn from a node that is offline. */
  readonly leaseMs?: number;
  /** When the source was last online, the copy was late. */
  readonly wasLate?: boolean;
  /** The source has announced that it stops, and has not started since. */
  readonly hasDeparted?: boolean;
  /** The data that is copied without a pause. See `locate`. */
  readonly live?: readonly string[];
  /** The consecutive rounds that have exceeded the pause, and the wall-clock time of the last one. */
  readonly overruns?: { readonly count: number; readonly at: number } | undefined;
  /** The volumes and paths that a restore has replaced since the copy. */
  readonly restored?: readonly string[];
  /** The possible losses of data that the owner has not acknowledged, by their cause. */
  readonly losses?: Readonly<Record<string, string>>;
  /** Describes the last promotion and what it lost. */
  readonly promotion: string | null;
}

/** An older copy is late, and is not promoted automatically. The margin covers a failover of the leader. */
export const copyAgeMsMax = ({ everyMs }: Pick<ReplicationRecord, 'everyMs'>): number =>
  2 * everyMs + 180_000;

export const isLate = (record: ReplicationRecord, wallMs: number): boolean =>
  wallMs - (record.copy?.at ?? record.startedAt) > copyAgeMsMax(record);

/** @param isReachable Whether the node of the copy is online. */
export function replicationState(
  record: ReplicationRecord,
  wallMs: number,
  isReachable: boolean,
): ReplicationState {
  if (record.hold) return 'held';
  if (isLate(record, wallMs)) return 'late';
  if (!isReachable) return 'unreachable';
  if (record.error !== null) return 'failed';
  return record.copy === null ? 'pending' : 'ok';
}

/** After a blackout, the source may only be slower to boot than the controllers. */
const coldStartMs = 600_000;
const overrunDelayMsMax = 86_400_000;

/** Everything apart from the record on which a plan depends. Times are wall-clock ms. */
export interface ReplicationFacts {
  readonly wallMs: number;
  /** When the daemon of the leader started. */
  readonly startedAt: number;
  readonly source: {
    readonly isOnline: boolean;
    /** The node is drained, or waits for a final copy before it shuts down. */
    readonly isLeaving: boolean;
    /** The node has connected to this leader. */
    readonly hasRegistered: boolean;
    readonly hasLeaseExpired: boolean;
  };
  readonly standby: { readonly isOnline: boolean; readonly acceptsWork: boolean };
  /** The copy has every volume and path that the application uses now. */
  readonly isCovered: boolean;
  /** False during another operation on the data, and shortly after a failure. */
  readonly mayCopy: boolean;
  readonly mayPromote: boolean;
}

export type ReplicationPlan =
  /** `hand-over` promotes a final copy, and `fail-over` the last one. */
  | { readonly type: 'wait' | 'copy' | 'hand-over' | 'fail-over' }
  | { readonly type: 'refuse'; readonly reason: string };

export function planReplication(
  record: ReplicationRecord,
  facts: ReplicationFacts,
): ReplicationPlan {
  const { source, standby } = facts;
  if (!standby.isOnline) return { type: 'wait' };
  const mayPromote = facts.mayPromote && standby.acceptsWork;
  if (source.isOnline) {
    if (source.isLeaving && mayPromote && !record.hold) return { type: 'hand-over' };
    return { type: facts.mayCopy && isRoundDue(record, facts) ? 'copy' : 'wait' };
  }
  if (record.failover === 'manual' || !source.hasLeaseExpired || !mayPromote)
    return { type: 'wait' };
  const reason = failoverRefusal(record, facts);
  return reason === null ? { type: 'fail-over' } : { type: 'refuse', reason };
}

function isRoundDue(
  { copy, hold, everyMs, overruns, restored = [] }: ReplicationRecord,
  { wallMs, isCovered }: ReplicationFacts,
): boolean {
  // Each such round freezes the application for nothing. The clock may have been set back.
  if (overruns)
    return (
      Math.abs(wallMs - overruns.at) >=
      Math.max(everyMs, Math.min(everyMs * 8 ** overruns.count, overrunDelayMsMax))
    );
  if (copy === null || hold || !isCovered || restored.length > 0) return true;
  return Math.abs(wallMs - copy.at) >= everyMs;
}

function failoverRefusal(
  record: ReplicationRecord,
  { wallMs, startedAt, source, isCovered }: ReplicationFacts,
): string | null {
  const { copy } = record;
  if (copy === null || !isCovered) return 'there is no complete copy';
  if (record.hasDeparted) return 'the source was stopped on purpose, and may have newer data';
  if (!record.isFenced) return 'a replica without a lease may still be running';
  if (record.hold || record.restored?.length) return 'the data was replaced after the last copy';
  if (record.wasLate) return `the copy was more than ${roundedDuration(copyAgeMsMax(record))} old`;
  const isColdStart = !source.hasRegistered && copy.at < startedAt;
  return isColdStart && wallMs < startedAt + coldStartMs
    ? `the cluster started less than ${roundedDuration(coldStartMs)} ago`
    : null;
}

/** The record after a complete round. */
export function afterRound(record: ReplicationRecord, copy: Copy): ReplicationRecord {
  return { ...record, copy, hold: undefined, overruns: undefined, wasLate: false, restored: [] };
}

/**
 * Whether a change only renews the copy, and so needs no backup of the store. The first round of each day
 * does need one, because a restored controller reports the time of the copy from its backup.
 */
export function isRoutineRound(before: ReplicationRecord, after: ReplicationRecord): boolean {
  const gist = ({ copy, ...rest }: ReplicationRecord) =>
    JSON.stringify([rest, copy && [Math.floor(copy.at / 86_400_000), copy.volumes, copy.paths]]);
  return gist(before) === gist(after);
}

/**
 * The record after a promotion, which reverses the direction.
 * @param loss Describes the writes that the promoted copy lacks. Null after a final copy.
 */
export function afterPromotion(
  record: ReplicationRecord,
  wallMs: number,
  promotion: string,
  loss: string | null,
): ReplicationRecord {
  const { hold: _hold, overruns: _overruns, ...rest } = record;
  return {
    ...rest,
    fromId: record.toId,
    toId: record.fromId,
    startedAt: wallMs,
    copy: null,
    error: null,
    hasDeparted: false,
    wasLate: false,
    restored: [],
    promotion,
    ...(loss !== null && { losses: { ...record.losses, [`node ${record.fromId}`]: loss } }),
  };
}
