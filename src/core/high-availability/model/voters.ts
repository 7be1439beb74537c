/** The leader's decisions about etcd: which controllers vote, and how much of the journal to keep. */
import { majorityOf } from '../../../domain/cluster/controller-set.ts';

/** The most voters. Five survive the loss of two, and more would slow every commit. */
const votersMax = 5;
/** Entries kept for a controller that is not responding. Beyond that, it needs a snapshot. */
const retainedForAbsent = 1000;
/** Entries kept for a controller that is catching up. The limit bounds etcd's disk usage. */
const retainedForPresent = 20_000;

/** A member of etcd, or a controller that could become one. */
export interface Participant {
  readonly id: string;
  /** A learner receives the journal but does not vote yet. A standby has no etcd member. */
  readonly role: 'voter' | 'learner' | 'standby';
  /** False for a member of etcd whose node is no longer a controller. */
  readonly isController: boolean;
  /** Whether the controller follows the leader and reports no problem. */
  readonly isHealthy: boolean;
  /** Whether its etcd has joined a majority since it started. A controller can be healthy without that. */
  readonly isEtcdReady: boolean;
  /** True if etcd lists the member as started, but the controller no longer has its data. */
  readonly hasLostData: boolean;
  /** True while the controller has the data of an etcd member, whether or not etcd lists it. */
  readonly hasMemberData: boolean;
}

export interface VoterChange {
  readonly action: 'add' | 'promote' | 'remove';
  readonly id: string;
}

/**
 * Returns the next step towards an odd number of voters, or null if none is needed. An even number
 * survives no more failures than one voter fewer.
 * @param successorId A controller that is about to take over, and so must vote.
 */
export function nextVoterChange(
  participants: readonly Participant[],
  leaderId: string,
  successorId: string | null = null,
): VoterChange | null {
  const members = participants.filter(({ role }) => role !== 'standby');
  const obsolete = members.find(({ isController, hasLostData }) => !isController || hasLostData);
  if (obsolete) return { action: 'remove', id: obsolete.id };
  const learner = members.find(({ role }) => role === 'learner');
  if (learner) return { action: learner.isHealthy ? 'promote' : 'remove', id: learner.id };

  const candidates = participants.filter(
    ({ role, isHealthy, hasMemberData }) => role === 'standby' && isHealthy && !hasMemberData,
  );
  if (successorId !== null)
    return candidates.some(({ id }) => id === successorId)
      ? { action: 'add', id: successorId }
      : null;
  const wanted = voterCountFor(members.length + candidates.length);
  const [candidate] = candidates;
  if (members.length < wanted && candidate) return { action: 'add', id: candidate.id };
  const others = members.filter(({ id }) => id !== leaderId);
  const surplus =
    others.find(({ isHealthy, isEtcdReady }) => !isHealthy || !isEtcdReady) ?? others.at(-1);
  return members.length > wanted && surplus ? { action: 'remove', id: surplus.id } : null;
}

/** Returns whether a removal would be unnecessary if the controllers that do not vote yet were healthy. */
export function isCausedByUnhealthyJoiner(
  change: VoterChange,
  participants: readonly Participant[],
): boolean {
  const removed = participants.find(({ id }) => id === change.id);
  if (change.action !== 'remove' || !removed?.isController || removed.hasLostData) return false;
  return participants.some(
    ({ role, isController, isHealthy }) => role !== 'voter' && isController && !isHealthy,
  );
}

/** Returns whether a majority of the remaining voters is healthy once this participant is removed. */
export function keepsMajority(participants: readonly Participant[], removedId: string): boolean {
  const remaining = participants.filter(({ id, role }) => role === 'voter' && id !== removedId);
  const healthy = remaining.filter(
    ({ isHealthy, isEtcdReady, hasLostData }) => isHealthy && isEtcdReady && !hasLostData,
  );
  return healthy.length >= majorityOf(remaining.length);
}

/** Returns how many of this many controllers should vote. */
export function voterCountFor(controllerCount: number): number {
  return Math.min(votersMax, controllerCount % 2 === 1 ? controllerCount : controllerCount - 1);
}

export interface ReplicaProgress {
  /** The last entry that the replica has stored, or 0 if that is unknown. */
  readonly seq: number;
  readonly isVoter: boolean;
  readonly isPresent: boolean;
}

/**
 * Returns the last entry that may be deleted. A majority of the voters has always applied it, so
 * every majority that can elect a leader includes a replica that is able to lead.
 */
export function trimPoint(head: number, replicas: readonly ReplicaProgress[]): number {
  const voters = replicas.filter(({ isVoter }) => isVoter).map(({ seq }) => seq);
  const needed = replicas.map(({ seq, isPresent }) =>
    Math.max(seq, head - (isPresent ? retainedForPresent : retainedForAbsent)),
  );
  return Math.min(appliedByMajority(voters), ...needed);
}

/** Returns the last entry that a majority has applied, given the last entry of every voter. */
export function appliedByMajority(seqs: readonly number[]): number {
  return seqs.toSorted((a, b) => b - a)[majorityOf(seqs.length) - 1] ?? 0;
}
