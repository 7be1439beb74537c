import type { Resources } from './demand.ts';
import type { NodeGpus } from './node-gpus.ts';
import type { VolumePlaces } from './volume-locations.ts';

/** A node as the scheduler sees it. */
export interface Candidate {
  readonly id: string;
  readonly name: string;
  /** What else tasks find it by: what people have written on it (`rack=2`), former names. Absent: nothing. */
  readonly labels?: ReadonlySet<string>;
  /** False: it has not said yet what it is, and only its names and labels are known. Absent: it has. */
  readonly isSeen?: boolean;
  /** Its link is up and it was heard from in time. */
  readonly online: boolean;
  readonly draining: boolean;
  /** Why its owner does not lend it now; null: it is lent. */
  readonly closedBecause: string | null;
  readonly capacity: Resources;
  /** Sum of the demands of everything assigned to it; never above `capacity`. */
  readonly reserved: Resources;
  /** Measured free memory less what is reserved and not used yet; Infinity: not measured. */
  readonly memoryFreeBytes: number;
  readonly diskFreeBytes: number;
  readonly gpus: NodeGpus;
  readonly platform: string;
  /** `linux debian Debian GNU/Linux 13`; absent: not known. */
  readonly os?: string;
  readonly architecture: string;
  readonly tags: ReadonlySet<string>;
  readonly drivers: ReadonlySet<string>;
  /** Parts of a spec that it understands. */
  readonly features: ReadonlySet<string>;
  readonly isolationLevels: ReadonlySet<number>;
  /** All of the cluster; absent: there are none. */
  readonly volumes?: VolumePlaces;
  /** Folders that its owner lets tasks read; absent: none. */
  readonly directories?: readonly string[];
  /** Caches that are there, by account and name; absent: none is known. */
  readonly caches?: ReadonlySet<string>;
  /** How many members of each group it holds; absent: none. */
  readonly groups?: ReadonlyMap<string, number>;
  /** Attempts it holds now. */
  readonly attemptCount: number;
  /** The last attempt that ended there was lost: something may be wrong with it. */
  readonly isDoubtful: boolean;
}

export const noResources: Resources = { milliCpus: 0, memoryBytes: 0 };

export function addResources(a: Resources, b: Resources): Resources {
  return {
    milliCpus: a.milliCpus + b.milliCpus,
    memoryBytes: a.memoryBytes + b.memoryBytes,
  };
}

export function subtractResources(a: Resources, b: Resources): Resources {
  return {
    milliCpus: a.milliCpus - b.milliCpus,
    memoryBytes: a.memoryBytes - b.memoryBytes,
  };
}
