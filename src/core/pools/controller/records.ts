/** The stored records of pools and their workers. Times are wall-clock ms. */
import type { PoolOffer } from '../model/definition.ts';
import type { PoolFacts, WorkerState } from '../model/scale.ts';

/** Collection `pools`, keyed by name. */
export interface PoolRecord {
  readonly name: string;
  /** The node that runs the provider. */
  readonly nodeId: string;
  readonly offer: PoolOffer;
  readonly isUntrusted: boolean;
  readonly state: PoolFacts['state'];
  readonly createdAt: number;
  /** Consecutive failed workers. */
  readonly failures: number;
  readonly lastFailure: {
    readonly worker: string;
    readonly reason: string;
    readonly output: string;
    readonly at: number;
  } | null;
}

/** Collection `pool_workers`, keyed by id. It is durable before the provider is called. */
export interface WorkerRecord {
  readonly id: string;
  readonly pool: string;
  readonly state: WorkerState;
  readonly createdAt: number;
  /** Null if the worker has been expelled, or if the provider lists it but the store had no record of it. */
  readonly joinCodeId: string | null;
  /** The cluster CA that the join code pins. Absent if the store had no record of the worker. */
  readonly caFingerprint?: string;
  readonly hasHadTask: boolean;
}
