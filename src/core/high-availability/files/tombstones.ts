/**
 * Records in the store which files the leader has deleted, until every controller has deleted its
 * copy. Without a tombstone, a file that only a follower holds is one that the leader must fetch.
 */

import { clusterLimits } from '../../../domain/cluster/limits.ts';
import { Mutex } from '../../../lib/mutex.ts';
import { notLeaderError } from '../../../platform/store/journal/etcd-journal.ts';
import type { Store } from '../../../platform/store/ports.ts';

const collection = 'deleted_files';
/** Keeps a commit far below the size limit of a journal entry. */
const batchSize = 1000;

export type TombstoneStore = Pick<Store, 'documents' | 'commit'>;

export async function readTombstones(store: Pick<Store, 'documents'>): Promise<Set<string>> {
  return new Set((await store.documents(collection)).map(({ id }) => id));
}

export class Tombstones {
  readonly #store: TombstoneStore;
  /** Keeps a file from being stored again while its copies are being deleted. */
  readonly #exclusive = new Mutex(Number.POSITIVE_INFINITY, notLeaderError);
  /** The controllers that have deleted their copy, by hash. The oldest tombstone is first. */
  readonly #confirmed = new Map<string, Set<string>>();

  constructor(store: TombstoneStore) {
    this.#store = store;
  }

  get size(): number {
    return this.#confirmed.size;
  }

  /** Resolves with the hashes of the deleted files. */
  async load(): Promise<ReadonlySet<string>> {
    const hashes = await readTombstones(this.#store);
    for (const sha256 of hashes) this.#confirmed.set(sha256, new Set());
    return hashes;
  }

  has(sha256: string): boolean {
    return this.#confirmed.has(sha256);
  }

  /**
   * Records deletions in the store. A former leader cannot commit, so its deletions never reach other
   * controllers.
   */
  add(hashes: readonly string[]): Promise<void> {
    return this.#exclusive.run(async () => {
      for (const batch of batchesOf(hashes)) {
        await this.#store.commit(
          batch.map((id) => ({ kind: 'document.put', collection, id, body: true })),
        );
        for (const sha256 of batch) this.#confirmed.set(sha256, new Set());
      }
      const excess = this.size - clusterLimits.fileTombstonesMax;
      if (excess > 0) await this.#remove([...this.#confirmed.keys().take(excess)]);
    });
  }

  /** Must be called before a file that was deleted earlier is acknowledged again. */
  async revive(sha256: string): Promise<void> {
    if (this.has(sha256)) await this.#exclusive.run(() => this.#remove([sha256]));
  }

  /** Passes the deletions that a controller has not confirmed yet to `deleteCopies`. */
  async applyTo(
    nodeId: string,
    deleteCopies: (hashes: string[]) => Promise<unknown>,
  ): Promise<void> {
    const isPending = (sha256: string) => this.#confirmed.get(sha256)?.has(nodeId) === false;
    for (const batch of batchesOf([...this.#confirmed.keys().filter(isPending)])) {
      await this.#exclusive.run(async () => {
        const hashes = batch.filter(isPending);
        await deleteCopies(hashes);
        for (const sha256 of hashes) this.#confirmed.get(sha256)?.add(nodeId);
      });
    }
  }

  /** Removes the tombstones that all of these controllers have confirmed. */
  removeConfirmed(nodeIds: readonly string[]): Promise<void> {
    const isDone = (sha256: string) => nodeIds.every((id) => this.#confirmed.get(sha256)?.has(id));
    return this.#exclusive.run(() => this.#remove([...this.#confirmed.keys().filter(isDone)]));
  }

  async #remove(hashes: readonly string[]): Promise<void> {
    for (const batch of batchesOf(hashes)) {
      await this.#store.commit(batch.map((id) => ({ kind: 'document.delete', collection, id })));
      for (const sha256 of batch) this.#confirmed.delete(sha256);
    }
  }
}

function* batchesOf(hashes: readonly string[]): Iterable<readonly string[]> {
  for (let at = 0; at < hashes.length; at += batchSize) yield hashes.slice(at, at + batchSize);
}
