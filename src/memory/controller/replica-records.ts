import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import { Collection, commitWith } from '../../platform/store/controller/collection.ts';
import type { Store } from '../../platform/store/ports.ts';
import { afterClaim, type ReplicaClaim, type ReplicaRecord } from '../model/replica-record.ts';

/** Which machines have the regions that are on two, by their handles. */
export class ReplicaRecords {
  readonly #store: Store;
  readonly #all = new Collection<ReplicaRecord>('replicas');
  /** For how many regions each machine answers. */
  readonly #led = new Map<string, number>();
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
    return this.#inTurn(() => this.#claim(handle, nodeId, claim));
  }

  /** Forgets regions whose machines are no members any more. */
  forget(isMember: (nodeId: string) => boolean): Promise<void> {
    return this.#inTurn(async () => {
      const gone = this.#all.all().filter(([, { primary, backup }]) => {
        return !isMember(primary) && (backup === null || !isMember(backup));
      });
      if (gone.length === 0) return;
      const steps = gone.map(([handle]) => this.#all.delete(handle));
      await commitWith().commit(this.#store, [], steps);
      for (const [, { primary }] of gone) this.#count(primary, -1);
    });
  }

  /** One after the other, so that nobody is told what is not stored. */
  #inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
    const answer = this.#last.then(work);
    this.#last = answer.catch(() => {});
    return answer;
  }

  #count(nodeId: string, more: number): void {
    this.#led.set(nodeId, (this.#led.get(nodeId) ?? 0) + more);
  }

  async #claim(handle: string, nodeId: string, claim: ReplicaClaim): Promise<ReplicaRecord | null> {
    const before = this.get(handle);
    const after = afterClaim(before, nodeId, claim);
    if (after === before) return after;
    // A machine has no more itself: one that says so wants to leave none to others.
    const isOwnMax = (this.#led.get(nodeId) ?? 0) >= limits.memoryReplicatedMax;
    if (before === null && (isOwnMax || this.#all.size >= limits.replicatedRegionsMax)) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'too many regions are on two machines', {
        suggestion: 'free some (muster mem list), or have the next one on one machine',
      });
    }
    const step = after === null ? this.#all.delete(handle) : this.#all.put(handle, after);
    await commitWith().commit(this.#store, [], [step]);
    if (before !== null) this.#count(before.primary, -1);
    if (after !== null) this.#count(after.primary, 1);
    return after;
  }
}
