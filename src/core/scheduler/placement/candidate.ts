/** The view of a node that placement uses, and arithmetic on resources. */

import type { SystemMetrics } from '../../../domain/nodes/inventory.ts';
import type { VersionProblem } from '../../../domain/nodes/liveness.ts';
import type { NodePolicy } from '../../../domain/nodes/policy.ts';
import type { Resources } from '../../../domain/nodes/resources.ts';
import type { Shares } from '../../../domain/nodes/shares.ts';
import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';
import type { NodeObservations } from '../observations.ts';
import type { NodeGpus } from './node-gpus.ts';
import type { ShareWriters } from './share-writers.ts';
import type { VolumeLocations } from './volume-locations.ts';

/** A node as the scheduler sees it. */
export interface Candidate {
  readonly id: string;
  readonly name: string;
  /** Other names that selectors match: labels such as `rack=2`, and the node's previous names. */
  readonly labels?: ReadonlySet<string>;
  /**
   * False if the node has not registered yet, so only its names and labels are known. Default true.
   */
  readonly hasRegistered?: boolean;
  /** Whether the node is connected to the controller and its last heartbeat is recent. */
  readonly online: boolean;
  /** Whether the node has suspended itself, and is woken when work is waiting. Default false. */
  readonly isAsleep?: boolean;
  /** Set if the controller rejects the node's version. */
  readonly versionProblem?: VersionProblem | undefined;
  readonly draining: boolean;
  /** Whether an admin has marked the node as untrusted. Default false. */
  readonly isUntrusted?: boolean;
  /** Whether the machine obeys only its owner's rules. Default false. */
  readonly isLent?: boolean;
  /** Whether the node accepts no connections from other machines. Default false. */
  readonly isOutbound?: boolean;
  /** Whether the node leaves the cluster when it stops. Default false. */
  readonly isEphemeral?: boolean;
  /** Whether this is the declared shape of a pool's workers, and not a real node. Default false. */
  readonly isPool?: boolean;
  /** The time for which an ephemeral worker can still run tasks. Default: no limit. */
  readonly remainingMs?: number;
  /**
   * Why the node's owner is not lending it to the cluster right now, or null if it accepts tasks.
   */
  readonly closedReason: string | null;
  readonly capacity: Resources;
  /** Sum of the requests of all attempts assigned to the node. Never above `capacity`. */
  readonly reserved: Resources;
  /**
   * The measured free memory, minus memory that tasks have reserved but do not use yet. Infinity if
   * the node has not reported a measurement.
   */
  readonly memoryFreeBytes: number;
  readonly diskFreeBytes: number;
  readonly gpus: NodeGpus;
  readonly platform: string;
  /** The operating system, such as `linux debian Debian GNU/Linux 13`. Absent if unknown. */
  readonly os?: string;
  readonly architecture: string;
  readonly tags: ReadonlySet<string>;
  readonly drivers: ReadonlySet<string>;
  /** The spec fields that the node supports. See `features`. */
  readonly features: ReadonlySet<string>;
  readonly isolationLevels: ReadonlySet<IsolationLevel>;
  readonly policy: NodePolicy;
  /** The locations of all volumes in the cluster. Absent if there are none. */
  readonly volumes?: VolumeLocations;
  readonly shares?: Shares;
  readonly shareWriters?: ShareWriters;
  /** All trusted nodes that serve shares. */
  readonly shareServers?: Iterable<ShareServer>;
  /** Caches known to be on the node, as `account/name`. */
  readonly caches?: ReadonlySet<string>;
  /** Number of tasks on the node, by the id of their service, job array or schedule. */
  readonly groups?: ReadonlyMap<string, number>;
  /** Number of attempts currently assigned to the node. */
  readonly attemptCount: number;
  /**
   * Whether the last attempt to end on the node was lost, which suggests that the node is
   * unhealthy.
   */
  readonly wasLastAttemptLost: boolean;
  /** The price that an admin has set, if any. */
  readonly price?: number | undefined;
  /** The latest measurements that the node has reported. */
  readonly metrics?: SystemMetrics;
  readonly observations?: Pick<NodeObservations, 'link' | 'reliability' | 'signedState'>;
  /**
   * Increases whenever a property that policies read may have changed, other than `attemptCount`.
   * Results are cached until then. If absent, they are not cached.
   */
  readonly revision?: number;
}

export type ShareServer = Pick<Candidate, 'id' | 'name' | 'online' | 'shares'>;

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
