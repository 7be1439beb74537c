/** The dependencies of the worker. */

import type { Assignment } from '../../../domain/tasks/assignment.ts';
import type {
  ClusterAccess,
  DriverCapabilities,
  Housekeeping,
  Launch,
  RemoteSource,
  WorkerDriver,
} from '../../../execution/ports.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { OutgoingMessage } from '../../../platform/link/model/messages.ts';
import type { ControllerFiles } from '../../../platform/link/ports.ts';
import type { GpuProbe, SharedPath, SharedPathRequest } from '../../nodes/inventory/ports.ts';
import type { AttemptDirectories, ReadLog } from '../../task-files/ports/attempt-directories.ts';
import type { WorkFiles } from '../../task-files/ports/work-files.ts';
import type { FrozenAttempts } from '../model/frozen-attempts.ts';
import type { Lending } from '../model/lending.ts';
import type { ReplicaStore } from '../ports.ts';
import type { AttemptHook } from './attempt-hook.ts';

export interface WorkerDeps {
  /**
   * Delay before an unsuccessful exit is handled. Slurm and systemd signal all processes of a job at once,
   * so a task can die just before its worker learns that it is being stopped. Default: none.
   */
  readonly failureDelayMs?: number;
  readonly hooks: readonly AttemptHook[];
  readonly frozen?: FrozenAttempts;
  readonly driver: WorkerDriver;
  readonly housekeeping: Pick<Housekeeping, 'containerLevel'>;
  readonly gpus: Pick<GpuProbe, 'access' | 'tests'>;
  readonly directories: AttemptDirectories;
  readonly workFiles: WorkFiles;
  readonly readLog: ReadLog;
  readonly replicaStore: ReplicaStore;
  readonly files: ControllerFiles;
  readonly clock: Clock;
  readonly log: Log;
  /** The name of this node, for `MUSTER_NODE`. */
  nodeName(): string;
  /** Default environment variables of every attempt, such as PATH and LANG. */
  readonly baseEnv: Readonly<Record<string, string>>;
  clusterAccess(): Promise<ClusterAccess>;
  /** The proxy variables for an attempt with network access. Absent if the node has no proxy. */
  readonly proxyEnv?:
    | ((assignment: Assignment, isHostNetwork: boolean) => Promise<Launch['env']>)
    | undefined;
  /** The resources that this node lends, given the driver's current capabilities. */
  lend(capabilities: DriverCapabilities): Lending;
  /** Resolves a shared host directory (see `SharedDirectories.find`), or connects to a served one. */
  sharedDirectory(
    mount: SharedPathRequest,
    isForEngine: boolean,
    assignment: Assignment,
  ): Promise<SharedPath & { readonly remote?: RemoteSource }>;
  /** Called when an attempt cannot start because the disk is full or not writable. */
  onDiskUnwritable(): void;
  /** Called when an attempt starts or stops accepting requests. */
  onServingChanged(): void;
  /** Registers with the controllers again, to report changed capabilities. */
  register(): void;
  /** Returns false if the control link is down. The executor then resends the message later. */
  send(draft: OutgoingMessage): boolean;
}
