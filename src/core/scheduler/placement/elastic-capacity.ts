/** What the scheduler knows about capacity that does not exist yet, but that pools can add. */

import type { Candidate } from './candidate.ts';
import type { Demand } from './demand.ts';

export interface ElasticCapacity {
  /** Returns an empty worker of each pool. */
  shapes(): readonly Candidate[];
  /**
   * Returns one clause per pool that states whether it starts a worker for a waiting task. Pools that the
   * task's selector excludes by name or label are omitted.
   */
  describe(demand: Demand): readonly string[];
}

export const noElasticCapacity: ElasticCapacity = { shapes: () => [], describe: () => [] };
