/**
 * The leader lease and the journal of commits in etcd.
 *
 * Keys:
 * - `leader` holds the leader's node id and is attached to an etcd lease. The revision at which it
 *   was created is the epoch.
 * - `head` is written with every entry, so its version is the sequence number of the last entry.
 * - `entry/SEQ` holds the number of chunks of the entry, followed by the entry's last part.
 * - `chunk/SEQ/INDEX` holds the earlier parts of a large entry.
 *
 * Every append is conditional on the epoch, so a former leader commits nothing.
 */
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { pause } from '../../../lib/system/clock.ts';
import type { LeaderLease, LeaseHolder } from '../ports.ts';
import type { EtcdClient, EtcdResponse, KeyValue } from './etcd-client.ts';

/** The size at which an entry is split, because etcd rejects requests above 1.5 MiB. */
const chunkBytes = 512 << 10;
const chunkCountBytes = 4;
const entriesPerRead = 64;
/** Deadline of a release. A lease that is not released expires. */
const releaseCallMs = 1000;
const journalCallMs = 3000;
/** Deadline of each step that frees space. A step may rewrite a database of 2 GiB. */
const reclaimCallMs = 120_000;
const retryMs = 100;
/** After this long without a known outcome, a write gives up the lease. */
const writeMsMax = 20_000;

const base64 = (value: string | Buffer) => Buffer.from(value).toString('base64');
const padded = (number: number) => String(number).padStart(16, '0');
const leaderKey = base64('leader');
const headKey = base64('head');
const entryKey = (seq: number) => base64(`entry/${padded(seq)}`);
const chunkKey = (seq: number, index: number) => base64(`chunk/${padded(seq)}/${padded(index)}`);
const bytesOf = (found: KeyValue | undefined) => Buffer.from(found?.value ?? '', 'base64');

/** The error for a write by a controller that does not hold the lease. */
export function notLeaderError(): MusterError {
  return new MusterError('UNAVAILABLE', 'this controller is not the leader', {
    suggestion: 'try again in a few seconds, or see: muster controllers list',
  });
}

/** The error for a write that etcd may still commit, for example when its majority returns. */
function unknownOutcomeError(): MusterError {
  return new MusterError(
    'UNAVAILABLE',
    'this controller lost the leader lease during the request',
    {
      details: 'the request may or may not have taken effect',
      suggestion: 'check before you repeat the request, or see: muster controllers list',
    },
  );
}

interface HeldLease {
  readonly leaseId: string;
  readonly epoch: number;
  readonly durationMs: number;
}

/** One controller's access to the lease and the journal, through its own etcd member. */
export class EtcdJournal implements LeaderLease {
  readonly #etcd: EtcdClient;
  readonly #clock: Clock;
  #held: HeldLease | null = null;
  #lastLeaseId: string | null = null;

  constructor(etcd: EtcdClient, clock: Clock) {
    this.#etcd = etcd;
    this.#clock = clock;
  }

  /** False once this instance knows that it has lost or released the lease. */
  get isHeld(): boolean {
    return this.#held !== null;
  }

  async acquire(nodeId: string, durationMs: number): Promise<number | null> {
    if (!(await this.seemsFree(durationMs))) return null;
    const deadlineMs = Math.max(journalCallMs, durationMs);
    const grant = { TTL: Math.ceil(durationMs / 1000) };
    const { ID: leaseId } = await this.#etcd.call('lease/grant', grant, deadlineMs);
    this.#lastLeaseId = leaseId;
    const transaction = {
      compare: [{ key: leaderKey, target: 'CREATE', create_revision: 0 }],
      success: [{ request_put: { key: leaderKey, value: base64(nodeId), lease: leaseId } }],
    };
    const { succeeded, header } = await this.#etcd.call('kv/txn', transaction, deadlineMs);
    if (!succeeded) return null;
    this.#held = { leaseId, epoch: Number(header.revision), durationMs };
    return this.#held.epoch;
  }

  async renew(): Promise<boolean> {
    const held = this.#held;
    if (held === null) return false;
    // On a busy machine, a response is slow but still useful for as long as the lease lasts.
    const { leaseId, epoch, durationMs } = held;
    const { result } = await this.#etcd.call('lease/keepalive', { ID: leaseId }, durationMs);
    // etcd's leader renews a lease without a quorum, even while it is partitioned. The read needs
    // a quorum.
    const isHeld = Number(result?.TTL) > 0 && (await this.#holder(durationMs))?.epoch === epoch;
    if (!isHeld && this.#held === held) this.#held = null;
    return this.#held === held;
  }

  async release(): Promise<void> {
    const held = this.#held;
    this.#held = null;
    if (held) await this.#etcd.call('lease/revoke', { ID: held.leaseId }, releaseCallMs);
  }

  holder(): Promise<LeaseHolder | null> {
    return this.#holder(journalCallMs);
  }

  /**
   * Whether the lease is free according to this member's copy, which may be stale. The read does not
   * depend on other members, so it cannot be lost in an election, and it can have a long deadline.
   * Revokes a lease that this instance has given up, because etcd extends all leases after an outage.
   */
  async seemsFree(durationMs: number): Promise<boolean> {
    const range = { key: leaderKey, serializable: true };
    const deadlineMs = Math.max(journalCallMs, durationMs);
    const { kvs: [found] = [] } = await this.#etcd.call('kv/range', range, deadlineMs);
    if (!found) return true;
    if (this.#held !== null || found.lease !== this.#lastLeaseId) return false;
    await this.#etcd.call('lease/revoke', { ID: found.lease }, releaseCallMs);
    return true;
  }

  async #holder(deadlineMs: number): Promise<LeaseHolder | null> {
    const range = { key: leaderKey };
    const { kvs: [found] = [] } = await this.#etcd.call('kv/range', range, deadlineMs);
    if (!found) return null;
    return { nodeId: bytesOf(found).toString(), epoch: Number(found.create_revision) };
  }

  /**
   * Returns the sequence number of the last entry, or 0.
   * @param isLocal Reads this member's copy, which works without a quorum but may be stale.
   */
  async head(isLocal = false): Promise<number> {
    const range = { key: headKey, serializable: isLocal };
    const { kvs: [found] = [] } = await this.#etcd.call('kv/range', range, journalCallMs);
    return Number(found?.version ?? 0);
  }

  /**
   * Resolves once a majority has stored the entry. `seq` must follow the last entry. Rejects with
   * UNAVAILABLE only if the lease is no longer held; the entry may then still have been stored.
   */
  async append(seq: number, entry: Buffer): Promise<void> {
    const chunkCount = Math.floor(entry.length / chunkBytes);
    for (let index = 0; index < chunkCount; index++) {
      const value = base64(entry.subarray(index * chunkBytes, (index + 1) * chunkBytes));
      await this.#write(seq, [{ request_put: { key: chunkKey(seq, index), value } }]);
    }
    const count = Buffer.alloc(chunkCountBytes);
    count.writeUInt32BE(chunkCount);
    const value = base64(Buffer.concat([count, entry.subarray(chunkCount * chunkBytes)]));
    await this.#write(seq, [
      { request_put: { key: entryKey(seq), value } },
      { request_put: { key: headKey } },
    ]);
  }

  /** Writes part of the entry `seq`, and retries until the outcome is known. */
  async #write(seq: number, success: readonly object[]): Promise<void> {
    const held = this.#held;
    if (held === null) throw notLeaderError();
    const endMs = this.#clock.now() + writeMsMax;
    let isResponseLost = false;
    while (this.#held === held && this.#clock.now() < endMs) {
      const transaction = {
        compare: [
          { key: leaderKey, target: 'CREATE', create_revision: held.epoch },
          { key: headKey, target: 'VERSION', version: seq - 1 },
        ],
        success,
        failure: [{ request_range: { key: leaderKey } }, { request_range: { key: headKey } }],
      };
      const result = await this.#etcd.call('kv/txn', transaction, journalCallMs).catch(() => null);
      isResponseLost ||= result === null;
      if (result === null) await pause(this.#clock, retryMs);
      else if (result.succeeded || wasAppended(result, held.epoch, seq)) return;
      else break;
    }
    // If the request fails, the lease expires instead.
    if (this.#held === held) await this.release().catch(() => {});
    throw isResponseLost ? unknownOutcomeError() : notLeaderError();
  }

  /**
   * Returns some of the entries that follow `afterSeq`, in order, from this member's copy. The list
   * is empty if the next entry does not exist yet or has been trimmed.
   */
  async read(afterSeq: number): Promise<readonly Buffer[]> {
    const first = afterSeq + 1;
    const found = await this.#range(entryKey(first), entryKey(first + entriesPerRead));
    if (found[0]?.key !== entryKey(first)) return [];
    const entries: Buffer[] = [];
    for (const value of found.map(bytesOf)) {
      const seq = first + entries.length;
      const count = value.readUInt32BE();
      const chunks = count === 0 ? [] : await this.#range(chunkKey(seq, 0), chunkKey(seq, count));
      if (chunks.length < count) break;
      entries.push(Buffer.concat([...chunks.map(bytesOf), value.subarray(chunkCountBytes)]));
      // Stop after a large entry, to bound the size of the result.
      if (count > 0) break;
    }
    return entries;
  }

  async #range(key: string, end: string): Promise<readonly KeyValue[]> {
    const range = { key, range_end: end, serializable: true };
    return (await this.#etcd.call('kv/range', range, writeMsMax)).kvs ?? [];
  }

  /** Deletes the entries up to and including `seq`, and lets etcd reuse their space. */
  async trim(seq: number): Promise<void> {
    const transaction = {
      compare: [{ key: leaderKey, target: 'CREATE', create_revision: this.#held?.epoch ?? -1 }],
      success: deletionsUpTo(seq),
    };
    const { succeeded, header } = await this.#etcd.call('kv/txn', transaction, journalCallMs);
    if (!succeeded) throw notLeaderError();
    await this.#etcd.call('kv/compaction', { revision: header.revision }, journalCallMs);
  }

  /**
   * Deletes the entries up to and including `seq`, shrinks this member's database, and clears the
   * NOSPACE alarms. A majority of the voters must have applied those entries. This needs no lease,
   * because etcd grants none during the alarm.
   */
  async reclaimSpace(seq: number): Promise<void> {
    const etcd = this.#etcd;
    const { header } = await etcd.call('kv/txn', { success: deletionsUpTo(seq) }, reclaimCallMs);
    const compaction = { revision: header.revision, physical: true };
    // This fails if another controller has already compacted the same revision.
    await etcd.call('kv/compaction', compaction, reclaimCallMs).catch(() => {});
    await etcd.call('maintenance/defragment', {}, reclaimCallMs);
    // Clear the alarms of all members. A member that is still too large raises its alarm again, and its
    // own controller then defragments it.
    const { alarms = [] } = await etcd.call('maintenance/alarm', { action: 'GET' }, journalCallMs);
    for (const alarm of alarms.filter((each) => each.alarm === 'NOSPACE'))
      await etcd.call('maintenance/alarm', { ...alarm, action: 'DEACTIVATE' }, journalCallMs);
  }
}

/** Whether etcd rejected a request because a member has exceeded its quota (the NOSPACE alarm). */
export function isOutOfSpace(error: unknown): boolean {
  return error instanceof MusterError && /database space exceeded/.test(error.details ?? '');
}

function deletionsUpTo(seq: number): readonly object[] {
  return [
    { request_delete_range: { key: entryKey(0), range_end: entryKey(seq + 1) } },
    { request_delete_range: { key: chunkKey(0, 0), range_end: chunkKey(seq + 1, 0) } },
  ];
}

/** Whether a transaction failed only because an earlier attempt, whose response was lost, succeeded. */
function wasAppended(
  { responses = [] }: EtcdResponse<'kv/txn'>,
  epoch: number,
  seq: number,
): boolean {
  const [leader, head] = responses.map(({ response_range: range }) => range?.kvs?.[0]);
  return Number(leader?.create_revision) === epoch && Number(head?.version) === seq;
}
