/**
 * Keeps a SQLite store identical to the stores of the other controllers, by applying the same
 * journal entries in the same order.
 *
 * States:
 * - standalone: there is no journal, and commits go straight to the file.
 * - following: commits are rejected, and entries or snapshots arrive from the leader.
 * - leading: this instance holds the lease. A group of commits is appended to the journal and then
 *   applied to the file.
 *
 * Invariant: the stored position is written in the same transaction as the entry that it names.
 */
import { createWriteStream } from 'node:fs';
import { rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import { errorText, MusterError } from '../../../lib/errors.ts';
import { Mutex } from '../../../lib/mutex.ts';
import { Notifier } from '../../../lib/notifier.ts';
import { syncPath } from '../../../lib/system/private-files.ts';
import type { Call, FailedCall } from '../group-commit.ts';
import type { JournalPosition, LeaderLease, LeaseHolder } from '../ports.ts';
import { encodeWrite } from '../rows.ts';
import { verifyBackup } from '../sqlite/backup.ts';
import { diskFullError, isUnbounded } from '../sqlite/ballast.ts';
import type { Replica } from '../sqlite/store.ts';
import { type EtcdJournal, notLeaderError } from './etcd-journal.ts';

const positionDocument = { collection: 'journal', id: 'position' } as const;
/** Must be raised when `EncodedWrite` changes, so that an older controller stops following. */
const entryFormat = 2;

/** Replicates one SQLite store, and provides the leader lease that guards its commits. */
export class JournalReplica implements LeaderLease {
  readonly #store: Replica;
  readonly #journal: EtcdJournal;
  /** Serialises everything that changes the position. */
  readonly #exclusive = new Mutex(Number.POSITIVE_INFINITY, notLeaderError);
  readonly #advanced = new Notifier();
  #isStandalone = true;
  #position: JournalPosition | null = null;

  constructor(store: Replica, journal: EtcdJournal) {
    this.#store = store;
    this.#journal = journal;
  }

  /** The last entry that was applied. Null if the store is not a replica of any journal. */
  get position(): JournalPosition | null {
    return this.#position;
  }

  /** Calls the listener whenever entries have been applied. Returns a function that unsubscribes. */
  onAdvanced(listener: () => void): () => void {
    return this.#advanced.subscribe(listener);
  }

  /** Reads the position from the store, which must be open. */
  async load(): Promise<void> {
    const { collection, id } = positionDocument;
    // Only `#apply` writes this document.
    const stored = (await this.#store.document(collection, id)) as JournalPosition | undefined;
    this.#position = stored ?? null;
  }

  /** Leaves the standalone state. Commits then require the lease. */
  follow(): void {
    this.#isStandalone = false;
    this.#store.writeThrough(async (calls) => {
      // Reject without waiting for the mutex: installing a snapshot holds it while commits drain.
      if (this.#isFollowing()) throw notLeaderError();
      return await this.#exclusive.run(() => this.#commit(calls));
    });
  }

  /** Makes the current content the start of a new, empty journal, whose lease must be held. */
  begin(journalId: string): void {
    this.#position = { journalId, seq: 0 };
    this.follow();
  }

  /** Returns to the standalone state. */
  async end(): Promise<void> {
    await this.#exclusive.run(async () => {
      if (this.#position)
        await this.#store.apply([[encodeWrite({ kind: 'document.delete', ...positionDocument })]]);
      this.#position = null;
      this.#isStandalone = true;
    });
  }

  /** Resolves with null also if this replica cannot lead, because it lacks trimmed entries. */
  async acquire(nodeId: string, durationMs: number): Promise<number | null> {
    if (!(await this.#journal.seemsFree(durationMs))) return null;
    return await this.#exclusive.run(async () => {
      // Catch up before acquiring as well, so that little of the lease is spent on it.
      if (!(await this.#catchUp())) return null;
      const epoch = await this.#journal.acquire(nodeId, durationMs);
      if (epoch === null || (await this.#catchUp().catch(() => false))) return epoch;
      await this.release();
      return null;
    });
  }

  renew(): Promise<boolean> {
    return this.#journal.renew();
  }

  release(): Promise<void> {
    return this.#journal.release();
  }

  holder(): Promise<LeaseHolder | null> {
    return this.#journal.holder();
  }

  /** Applies the entries in the local etcd member's copy of the journal. Needs no quorum. */
  async applyLocalEntries(): Promise<void> {
    await this.#exclusive.run(() => this.#catchUp(true));
  }

  /** Applies entries from the leader, unless the position is no longer `after`. */
  async applyEntries(after: JournalPosition, entries: readonly Buffer[]): Promise<void> {
    await this.#exclusive.run(async () => {
      if (this.#position === after && this.#isFollowing()) await this.#replay(after, entries);
    });
  }

  /** Replaces the store with a copy of the leader's. A failure leaves the store unchanged. */
  async installSnapshot(snapshot: Readable): Promise<void> {
    const { path } = this.#store;
    const partial = `${path}-snapshot`;
    try {
      await pipeline(snapshot, createWriteStream(partial, { mode: 0o600, flush: true }));
      verifyBackup(partial);
      await this.#exclusive.run(async () => {
        if (!this.#isFollowing()) return;
        // Closing merges the write-ahead log, so the old file stays complete until it is replaced.
        await this.#store.close();
        try {
          await rm(`${path}-wal`, { force: true });
          await rename(partial, path);
          await syncPath(dirname(path));
        } finally {
          await this.#store.open();
          await this.load();
        }
      });
    } finally {
      await rm(partial, { force: true });
    }
  }

  #isFollowing(): boolean {
    return !this.#isStandalone && !this.#journal.isHeld;
  }

  /** Returns whether the replica has reached the end of the journal. */
  async #catchUp(isLocal = false): Promise<boolean> {
    const head = await this.#journal.head(isLocal);
    while (this.#position && this.#position.seq < head) {
      const entries = await this.#journal.read(this.#position.seq);
      if (entries.length === 0) return false;
      await this.#replay(this.#position, entries);
    }
    return this.#position?.seq === head;
  }

  async #replay(after: JournalPosition, entries: readonly Buffer[]): Promise<void> {
    await this.#apply(entries.flatMap(decodeEntry), { ...after, seq: after.seq + entries.length });
  }

  async #apply(calls: readonly Call[], position: JournalPosition): Promise<readonly FailedCall[]> {
    const marker = encodeWrite({ kind: 'document.put', ...positionDocument, body: position });
    const failed = await this.#store.apply([...calls, [marker]]);
    this.#position = position;
    this.#advanced.notify();
    return failed;
  }

  /** Rejects new tasks on a full disk here, because a call cannot be rejected once it is appended. */
  async #commit(calls: readonly Call[]): Promise<readonly FailedCall[]> {
    const isFull = calls.some(isUnbounded) && !(await this.#store.hasFreeSpace());
    const isRejected = (call: Call) => isFull && isUnbounded(call);
    const failed = await this.#write(calls.map((call) => (isRejected(call) ? [] : call)));
    const rejected = calls.flatMap((call, index) =>
      isRejected(call) ? [{ index, error: diskFullError() }] : [],
    );
    return [...failed, ...rejected];
  }

  async #write(calls: readonly Call[]): Promise<readonly FailedCall[]> {
    if (this.#isStandalone) return await this.#store.apply(calls);
    if (this.#position === null) throw notLeaderError();
    const next = { ...this.#position, seq: this.#position.seq + 1 };
    await this.#journal.append(next.seq, encodeEntry(calls));
    try {
      return await this.#apply(calls, next);
    } catch (error) {
      // The entry is committed, but this replica lacks it, so another controller has to lead.
      await this.release().catch(() => {});
      throw new MusterError('UNAVAILABLE', 'the leader could not write to its store and resigned', {
        details: `the request may still take effect on the next leader: ${errorText(error)}`,
        suggestion: 'check before you repeat the request, and check the disk of that controller',
      });
    }
  }
}

function encodeEntry(calls: readonly Call[]): Buffer {
  return zstdCompressSync(JSON.stringify({ format: entryFormat, calls }));
}

function decodeEntry(entry: Buffer): readonly Call[] {
  const text = zstdDecompressSync(entry).toString();
  // Only `encodeEntry` on a controller creates entries.
  const { format, calls } = JSON.parse(text) as { format: number; calls: readonly Call[] };
  if (format === entryFormat) return calls;
  throw new MusterError('INVALID_CONFIG', 'the leader runs a newer version of Muster', {
    suggestion: 'upgrade this controller: muster upgrade',
  });
}
