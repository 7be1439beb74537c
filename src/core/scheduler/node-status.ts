/** The status of a node, as the controller's other modules read it. */

import type {
  AttemptLoad,
  Gpu,
  MachineProfile,
  SystemMetrics,
} from '../../domain/nodes/inventory.ts';
import type { LendingState } from '../../domain/nodes/lending-rules.ts';
import type { NodeState, VersionProblem } from '../../domain/nodes/liveness.ts';
import type { Resources } from '../../domain/nodes/resources.ts';
import type { Shares } from '../../domain/nodes/shares.ts';
import type { IsolationLevel } from '../../domain/runtimes/isolation.ts';
import type { MicrovmMode } from '../../domain/runtimes/microvm.ts';
import type { GpuHolder } from './placement/gpu-reservations.ts';

/** The controller's current view of a node: its record, what it has reported and what it runs. */
export interface NodeStatus {
  readonly id: string;
  readonly name: string;
  readonly state: NodeState;
  /** Human-readable reason for the state. */
  readonly cause: string;
  /** Whether the node accepts no new tasks. Running tasks continue. */
  readonly draining: boolean;
  readonly isUntrusted: boolean;
  readonly isLent?: boolean;
  /** Whether the node accepts no connections from other machines. */
  readonly isOutbound: boolean;
  readonly isEphemeral?: boolean;
  /**
   * What the node's owner currently lends to the cluster, or null if the node has not reported
   * that.
   */
  readonly lending: LendingState | null;
  /** What it shared at its last contact, also with an earlier controller. */
  readonly lastShares?: Shares;
  /** The node's roles: any of `controller`, `worker`, `gateway` and `memory`. */
  readonly roles: readonly string[];
  /** The node's last known address, or null if it has never connected. */
  readonly address: string | null;
  /** The port of the node's gateway, or null if it runs none. */
  readonly gatewayPort: number | null;
  readonly virtualIp?: string;
  /** The node's Muster version, or null if it has never connected. */
  readonly version: string | null;
  /** Set if the controller rejects that version. */
  readonly versionProblem?: VersionProblem | undefined;
  /** The tags of the node's latest registration, which may have been with an earlier controller. */
  readonly tags?: readonly string[];
  /** What the node reported at registration, or null if it has not registered with this controller. */
  readonly profile: NodeProfile | null;
  /** The CPUs and memory that the node offers to tasks. */
  readonly capacity: Resources;
  /** The speed of one CPU. Absent if the node has reported none. */
  readonly speed?: number;
  /** Sum of the requests of all attempts assigned to the node. Never above `capacity`. */
  readonly reserved: Resources;
  /** The machine's inventory, or null if the node has not reported it. */
  readonly machine: MachineProfile | null;
  /** The latest measurements. */
  readonly metrics: SystemMetrics;
  /** A fault that is being retried: a runtime that fails its test, or attempts that cannot start. */
  readonly fault?: string | undefined;
  readonly gpus: readonly Gpu[];
  /**
   * Number of GPUs that the node offers to tasks. `gpusHeld` is the number of those that are
   * reserved.
   */
  readonly gpuCount: number;
  readonly gpusHeld: number;
  readonly loads: readonly AttemptLoad[];
  /** Returns the tasks that hold the GPU with this UUID. */
  holdersOf(gpuUuid: string | undefined): readonly GpuHolder[];
  /** Number of attempts currently assigned to the node. */
  readonly attemptCount: number;
  /** How many of these attempts are replicas. */
  readonly replicaCount: number;
  /** When the node was last seen, in wall-clock ms, or null if it has never connected. */
  readonly lastSeenAt: number | null;
  /** When the node joined the cluster, in wall-clock ms. */
  readonly joinedAt: number;
  readonly labels: Readonly<Record<string, string>>;
  readonly price: number | null;
}

export interface NodeProfile {
  /** The platform, such as `linux`, `darwin` or `android`. */
  readonly platform: string;
  /** The platform and the OS id, name and version, such as `linux debian Debian GNU/Linux 13`. */
  readonly os: string;
  /** The CPU architecture, such as `x64` or `arm64`. */
  readonly architecture: string;
  readonly hostname: string;
  readonly drivers: readonly string[];
  readonly isolationLevels: readonly IsolationLevel[];
  readonly microvm?: MicrovmMode | undefined;
  readonly transferBytesPerSecond?: number | undefined;
}
