/** The dependencies of the worker and of its steps for preparing and finishing attempts. */

import type { NodeIdentity } from '../../cluster/identity/ports.ts';
import type { GpuProbe, SharedPath, SharedPathRequest } from '../../cluster/inventory/ports.ts';
import type { AttemptKey, DriverCapabilities, WorkerDriver } from '../../drivers/ports.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { LocalPorts } from '../../lib/ports/network.ts';
import type { Telemetry } from '../../lib/ports/telemetry.ts';
import type { TransferCap } from '../../lib/transfer-cap.ts';
import type { RegionAccess, RegionFiles } from '../../memory/ports.ts';
import type { DataOf, OutgoingMessage } from '../../platform/link/model/messages.ts';
import type { CheckpointContent } from '../checkpoints/model/checkpoint.ts';
import type { Lending } from '../model/executor.ts';
import type { AttemptDirectories } from '../ports/attempt-directories.ts';
import type { ControllerFiles } from '../ports/controller-client.ts';
import type { Environments } from '../ports/environments.ts';
import type { ReplicaStore } from '../ports/replica-store.ts';

export interface WorkerDeps {
  /**
   * Delay before an unsuccessful exit is handled. Slurm and systemd signal all processes of a job at once,
   * so a task can die just before its worker learns that it is being stopped. Default: none.
   */
  readonly failureDelayMs?: number;
  readonly driver: WorkerDriver;
  readonly gpus: Pick<GpuProbe, 'access'>;
  readonly directories: AttemptDirectories;
  readonly environments: Environments;
  readonly replicaStore: ReplicaStore;
  readonly ports: LocalPorts;
  readonly files: ControllerFiles;
  /** Limits downloads from registries. `files` applies the same cap itself. */
  readonly transferCap?: TransferCap | undefined;
  readonly clock: Clock;
  readonly log: Log;
  /** If absent, the output of services is not forwarded. */
  readonly forwardOutput?: Telemetry['forwardOutput'];
  /** Signs receipts. */
  readonly identity: Pick<NodeIdentity, 'nodeId' | 'sign'>;
  /** The name of this node, for `MUSTER_NODE`. */
  nodeName(): string;
  /** Default environment variables of every attempt, such as PATH and LANG. */
  readonly baseEnv: Readonly<Record<string, string>>;
  /** The resources that this node lends, given the driver's current capabilities. */
  lend(capabilities: DriverCapabilities): Lending;
  /**
   * Fetches an attempt's secrets, by name. Rejects with UNAVAILABLE if the control link is down.
   */
  secretsOf(key: AttemptKey): Promise<Readonly<Record<string, string>>>;
  /** Both calls reject with NOT_FOUND unless the attempt is current, or with UNAVAILABLE. */
  readonly checkpoints: {
    fetch(key: AttemptKey): Promise<CheckpointContent>;
    save(
      key: AttemptKey,
      report: Omit<DataOf<'checkpoint_save_request'>, 'task_id' | 'attempt'>,
    ): Promise<void>;
  };
  /** Resolves a host directory that the node's owner shares; see `SharedDirectories.find`. */
  sharedDirectory(mount: SharedPathRequest, isForEngine: boolean): Promise<SharedPath>;
  regionFiles(): Promise<RegionFiles>;
  /**
   * Requests access to an input region, or to a new region for an output. Rejects with UNAVAILABLE.
   */
  requestRegionAccess(
    key: AttemptKey,
    region: { readonly handle?: string; readonly size_bytes: number },
  ): Promise<RegionAccess>;
  /** Called when an attempt cannot start because the disk is full or not writable. */
  onDiskUnwritable(): void;
  /** Called when a result of `Worker.servingPort` may have changed. */
  onServingChanged(): void;
  /** Registers with the controllers again, to report changed capabilities. */
  register(): void;
  /** Returns false if the control link is down. The executor then resends the message later. */
  send(draft: OutgoingMessage): boolean;
}
