/** The controller's durable record of the primary and backup of each replicated region. */

import { memoryLimits } from '../../../domain/memory/limits.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Collection, commitWith } from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import { afterClaim, type ReplicaClaim, type ReplicaRecord } from '../model/replica-record.ts';

/** Stores a `ReplicaRecord` for each replicated region, by handle. */
export class ReplicaRecords {
  readonly #store: Store;
  readonly #all = new Collection<ReplicaRecord>('replicas');
  /** The number of regions for which each node is the primary. */
  readonly #primaryCounts = new Map<string, number>();
  #last: Promise<unknown> = Promise.resolve();

  constructor(store: Store) {
    this.#store = store;
  }

  async start(): Promise<void> {
    await this.#all.load(this.#store);
    for (const [, { primary }] of this.#all.all()) this.#count(primary, 1);
  }

  get(handle: string): ReplicaRecord | null {
    return this.#all.get(handle) ?? null;
  }

  claim(handle: string, nodeId: string, claim: ReplicaClaim): Promise<ReplicaRecord | null> {
    return this.#serialise(() => this.#claim(handle, nodeId, claim));
  }

  /** Deletes the records of regions whose primary and backup have both left the cluster. */
  forget(isMember: (nodeId: string) => boolean): Promise<void> {
    return this.#serialise(async () => {
      const gone = this.#all.all().filter(([, { primary, backup }]) => {
        return !isMember(primary) && (backup === null || !isMember(backup));
      });
      if (gone.length === 0) return;
      const steps = gone.map(([handle]) => this.#all.delete(handle));
      await commitWith().commit(this.#store, [], steps);
      for (const [, { primary }] of gone) this.#count(primary, -1);
    });
  }

  /** Serialises changes, so that no caller sees a record that has not been committed. */
  #serialise<Result>(work: () => Promise<Result>): Promise<Result> {
    const result = this.#last.then(work);
    this.#last = result.catch(() => {});
    return result;
  }

  #count(nodeId: string, delta: number): void {
    this.#primaryCounts.set(nodeId, (this.#primaryCounts.get(nodeId) ?? 0) + delta);
  }

  async #claim(handle: string, nodeId: string, claim: ReplicaClaim): Promise<ReplicaRecord | null> {
    const before = this.get(handle);
    const after = afterClaim(before, nodeId, claim);
    if (after === before) return after;
    // A well-behaved node enforces the per-node limit itself. Check it here too, so that a
    // malicious node cannot use up the cluster-wide limit.
    const isAtNodeLimit =
      (this.#primaryCounts.get(nodeId) ?? 0) >= memoryLimits.memoryReplicatedMax;
    if (before === null && (isAtNodeLimit || this.#all.size >= memoryLimits.replicatedRegionsMax)) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'too many replicated regions', {
        suggestion: 'free some regions (see muster mem list), or allocate without replication',
      });
    }
    const step = after === null ? this.#all.delete(handle) : this.#all.put(handle, after);
    await commitWith().commit(this.#store, [], [step]);
    if (before !== null) this.#count(before.primary, -1);
    if (after !== null) this.#count(after.primary, 1);
    return after;
  }
}
