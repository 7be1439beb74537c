/** Replicates a controller's SQLite store through etcd, as the leader or as a follower. */
import { randomUUID } from 'node:crypto';
import { open, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import type { ControllerSet } from '../../domain/cluster/controller-set.ts';
import { MusterError } from '../../lib/errors.ts';
import { pause } from '../../lib/system/clock.ts';
import type { EtcdMemberInfo } from '../../platform/store/journal/etcd-client.ts';
import { EtcdJournal, notLeaderError } from '../../platform/store/journal/etcd-journal.ts';
import { JournalReplica } from '../../platform/store/journal/journal-replica.ts';
import type { Replica } from '../../platform/store/sqlite/store.ts';
import { EtcdMember, type EtcdMemberDeps, memberNameOf, peerUrlOf } from './etcd-member.ts';
import {
  appliedByMajority,
  isCausedByUnhealthyJoiner,
  keepsMajority,
  nextVoterChange,
  type Participant,
  trimPoint,
} from './model/voters.ts';
import type { JournalUpdate, Report } from './peer-operations.ts';

const memberCallMs = 3000;
const startMsMax = 30_000;
const startCheckMs = 100;
/**
 * How long a new member may miss reports before its join is undone. A slow machine needs time to start
 * etcd.
 */
const joinGraceMs = 15_000;
/**
 * The most bytes of entries in one update, which must fit in an RPC frame. A follower that needs more
 * takes a snapshot.
 */
const updateBytesMax = 40 << 20;
/** The journal is trimmed in steps of at least this many entries. */
const trimStepMin = 100;

/** A controller's latest report, as the leader sees it. */
export interface Follower {
  readonly id: string;
  readonly report: Report | null;
  readonly isHealthy: boolean;
  /** Whether it reported recently enough that it may be busy installing a snapshot. */
  readonly isPresent: boolean;
}

export class EtcdReplication {
  readonly member: EtcdMember;
  readonly replica: JournalReplica;
  readonly #store: Replica;
  readonly #deps: EtcdMemberDeps;
  readonly #journal: EtcdJournal;
  /** etcd's members. Only the leader changes them, so only the leader keeps this list current. */
  #members: readonly EtcdMemberInfo[] = [];
  /** The etcd ids of members whose controller no longer has their data. */
  readonly #lostMembers = new Set<string>();
  #trimmedSeq = 0;
  /** Since when a removal has been waiting for `joinGraceMs`, on the monotonic clock. */
  #tentativeSinceMs: number | null = null;

  constructor(store: Replica, deps: EtcdMemberDeps) {
    this.#store = store;
    this.#deps = deps;
    this.member = new EtcdMember(deps);
    this.#journal = new EtcdJournal(this.member.client, deps.clock);
    this.replica = new JournalReplica(store, this.#journal);
  }

  /**
   * Resumes replication, and cleans up after an interrupted change. Resolves with false if this is
   * a single controller that needs no journal.
   */
  async start({ controllers, generation }: ControllerSet): Promise<boolean> {
    const { member, replica } = this;
    await Promise.all([member.load(), replica.load()]);
    const { record } = member;
    // A controller that has lost its store keeps its vote, which the others may need to elect a leader.
    const awaitsSnapshot = replica.position === null && controllers.length > 1;
    const isSameJournal = awaitsSnapshot || record?.journalId === replica.position?.journalId;
    if (record && (record.generation !== generation || !isSameJournal)) await member.destroy();
    if (controllers.length === 1 && member.record === null) {
      await replica.end();
      return false;
    }
    replica.follow();
    member.start();
    return true;
  }

  /**
   * Starts a journal with this controller as its only voter. Resolves with the time at which the
   * lease was requested. Changes nothing if it rejects.
   */
  async begin(generation: number): Promise<number> {
    const { nodeId, leaseMs, clock } = this.#deps;
    const journalId = randomUUID();
    const endMs = clock.now() + startMsMax;
    await this.member.create({
      journalId,
      generation,
      members: [memberNameOf(nodeId)],
      isFounder: true,
    });
    while (clock.now() < endMs && this.member.problem === null) {
      await pause(clock, startCheckMs);
      const sentMs = clock.now();
      const epoch = await this.loadMembers()
        .then(() => this.#journal.acquire(nodeId, leaseMs))
        .catch(() => null);
      if (epoch === null) continue;
      this.#trimmedSeq = 0;
      this.replica.begin(journalId);
      return sentMs;
    }
    const details = this.member.problem ?? `no response within ${startMsMax / 1000} s`;
    await this.member.destroy();
    throw new MusterError('UNAVAILABLE', 'etcd did not start', {
      details,
      suggestion:
        'check that `etcd --version` works on the controller, and that its disk has space',
    });
  }

  /** Returns to a plain SQLite store. */
  async end(): Promise<void> {
    await this.replica.end();
    await this.#journal.release().catch(() => {});
    await this.member.destroy();
    this.#members = [];
  }

  /** Applies the leader's response to a report with this position. */
  async follow(
    position: Report['position'],
    { head, entries, etcdMembers }: JournalUpdate,
    { generation, snapshot }: { readonly generation: number; snapshot(): Promise<Readable> },
  ): Promise<void> {
    const { member, replica } = this;
    if (member.record && (etcdMembers === null || member.record.journalId !== head.journalId))
      await member.destroy();
    if (entries === null) return await replica.installSnapshot(await snapshot());
    if (position && entries.length > 0)
      await replica.applyEntries(
        position,
        entries.map((entry) => Buffer.from(entry, 'base64')),
      );
    if (etcdMembers !== null && member.record === null)
      await member.create({ journalId: head.journalId, generation, members: etcdMembers });
  }

  /**
   * Recovers from etcd's NOSPACE alarm, during which there is no leader. Keeps only the entries that
   * a majority of the voters has not applied, so a controller that is further behind needs a snapshot.
   */
  async reclaimSpace(followers: readonly Follower[]): Promise<void> {
    this.#deps.log.warn('etcd has exceeded its quota; trimming the journal and defragmenting', {});
    await this.loadMembers();
    const { position: own } = this.replica;
    const seqOf = (name: string) => {
      const follower = followers.find(({ id }) => memberNameOf(id) === name);
      const position = name === memberNameOf(this.#deps.nodeId) ? own : follower?.report?.position;
      return position?.journalId === own?.journalId ? (position?.seq ?? 0) : 0;
    };
    const voters = this.#members.filter(({ isLearner }) => !isLearner);
    await this.#journal.reclaimSpace(appliedByMajority(voters.map(nameOf).map(seqOf)));
  }

  // The remaining methods are for the leader.

  async loadMembers(): Promise<void> {
    this.#members = (
      await this.member.client.call('cluster/member/list', {}, memberCallMs)
    ).members;
  }

  get memberCount(): number {
    return this.#members.length;
  }

  isVoter(nodeId: string): boolean {
    const member = this.#memberOf(nodeId);
    return member !== undefined && !member.isLearner;
  }

  /** Returns how many entries a follower lacks, or null if it has no replica of this journal. */
  lagOf(report: Report | null): number | null {
    const { position: head } = this.replica;
    if (!head || report?.position?.journalId !== head.journalId) return null;
    return report.position.seq > head.seq ? null : head.seq - report.position.seq;
  }

  /** Notes whether the follower has lost its etcd member. Must be called as soon as it reports. */
  noteReport(nodeId: string, report: Report): void {
    const member = this.#memberOf(nodeId);
    // etcd cannot restart a member without its data, because the member has forgotten its votes.
    if (member && (member.name || !member.isLearner) && !report.hasEtcdMember)
      this.#lostMembers.add(member.ID);
  }

  async updateFor(nodeId: string, report: Report): Promise<JournalUpdate> {
    const { position: head } = this.replica;
    if (head === null) throw notLeaderError();
    const lag = this.lagOf(report);
    const entries = lag ? (await this.#journal.read(head.seq - lag)).slice(0, lag) : [];
    const sizeBytes = entries.reduce((sum, { length }) => sum + length, 0);
    const isUsable = lag === 0 || (entries.length > 0 && sizeBytes <= updateBytesMax);
    const member = this.#memberOf(nodeId);
    const isMember = member !== undefined && !this.#lostMembers.has(member.ID);
    return {
      head,
      entries: isUsable ? entries.map((entry) => entry.toString('base64')) : null,
      etcdMembers: isMember ? this.#members.map(nameOf) : null,
    };
  }

  /** Returns a consistent copy of the store. */
  async snapshot(): Promise<Readable> {
    const path = join(this.member.directory, `snapshot-${randomUUID()}`);
    try {
      await this.#store.backup(path);
      return (await open(path)).createReadStream({ highWaterMark: 1 << 20 });
    } finally {
      await rm(path, { force: true });
    }
  }

  /** Makes one change to etcd's members if one is needed. Rejects if etcd does not allow it yet. */
  async adjustVoters(followers: readonly Follower[], successorId: string | null): Promise<void> {
    const leader = memberNameOf(this.#deps.nodeId);
    const successor = successorId === null ? null : memberNameOf(successorId);
    const participants = this.#participants(followers);
    const change = nextVoterChange(participants, leader, successor);
    const nowMs = this.#deps.clock.now();
    const isTentative = change !== null && isCausedByUnhealthyJoiner(change, participants);
    this.#tentativeSinceMs = isTentative ? (this.#tentativeSinceMs ?? nowMs) : null;
    if (nowMs < (this.#tentativeSinceMs ?? Number.NEGATIVE_INFINITY) + joinGraceMs) return;
    if (change?.action === 'remove') await this.#remove(change.id, participants);
    else if (change) await this.#changeMember(change.action, change.id);
  }

  /** Rejects with UNAVAILABLE if etcd would lose its majority. */
  async removeMember(nodeId: string, followers: readonly Follower[]): Promise<void> {
    if (this.#memberOf(nodeId))
      await this.#remove(memberNameOf(nodeId), this.#participants(followers));
  }

  /**
   * Makes the controller's member the leader of etcd, so that stopping this one causes no election.
   * Does nothing if this member is not the leader of etcd.
   */
  async moveEtcdLeader(nodeId: string): Promise<void> {
    const target = { targetID: this.#memberOf(nodeId)?.ID };
    await this.member.client
      .call('maintenance/transfer-leadership', target, memberCallMs)
      .catch(() => {});
  }

  async trim(followers: readonly Follower[]): Promise<void> {
    const head = this.replica.position?.seq ?? 0;
    const progress = followers.map(({ id, report, isPresent }) => ({
      seq: head - (this.lagOf(report) ?? head),
      isVoter: this.isVoter(id),
      isPresent,
    }));
    const seq = trimPoint(head, [{ seq: head, isVoter: true, isPresent: true }, ...progress]);
    if (seq < this.#trimmedSeq + trimStepMin) return;
    await this.#journal.trim(seq);
    this.#trimmedSeq = seq;
  }

  #memberOf(nodeId: string): EtcdMemberInfo | undefined {
    return this.#members.find((member) => nameOf(member) === memberNameOf(nodeId));
  }

  #participants(followers: readonly Follower[]): readonly Participant[] {
    const leader = memberNameOf(this.#deps.nodeId);
    const byName = new Map(followers.map((follower) => [memberNameOf(follower.id), follower]));
    const names = new Set([...this.#members.map(nameOf), ...byName.keys()]);
    return [...names].map((name) => {
      const member = this.#members.find((each) => nameOf(each) === name);
      const follower = byName.get(name);
      const votingRole = member?.isLearner ? 'learner' : 'voter';
      return {
        id: name,
        role: member ? votingRole : 'standby',
        isController: name === leader || follower !== undefined,
        isHealthy: name === leader || follower?.isHealthy === true,
        isEtcdReady: name === leader || follower?.report?.isEtcdReady === true,
        hasLostData: member !== undefined && this.#lostMembers.has(member.ID),
        hasMemberData: follower?.report?.hasEtcdMember === true,
      };
    });
  }

  async #remove(name: string, participants: readonly Participant[]): Promise<void> {
    if (keepsMajority(participants, name)) return await this.#changeMember('remove', name);
    throw new MusterError('UNAVAILABLE', 'etcd would lose its majority', {
      details: 'too few of the remaining voters are responding',
    });
  }

  async #changeMember(action: 'add' | 'promote' | 'remove', name: string): Promise<void> {
    const { ID } = this.#members.find((member) => nameOf(member) === name) ?? {};
    const body = action === 'add' ? { peerURLs: [peerUrlOf(name)], isLearner: true } : { ID };
    try {
      await this.member.client.call(`cluster/member/${action}`, body, memberCallMs);
      this.#deps.log.info('changed the members of etcd', { action, member: name });
    } finally {
      // A request that failed may still have taken effect.
      await this.loadMembers();
    }
  }
}

/** Reads the name from the peer URL, because `name` is empty until the member has started. */
function nameOf({ peerURLs: [url = ''] }: EtcdMemberInfo): string {
  return /^unix:\/\/(\w+):/.exec(url)?.[1] ?? '';
}
