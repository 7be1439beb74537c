/** The adapters that the daemon provides to the modules of a worker. */

import type { GatewayNodeAdapters } from '../../apps/gateway/node-module.ts';
import type { MemoryAdapters } from '../../apps/memory/node-module.ts';
import type { RegionFiles } from '../../apps/memory/ports.ts';
import type { StateFileAdapters } from '../../apps/recovery/node-module.ts';
import type { ShareAdapters } from '../../apps/shares/node-module.ts';
import type { SlurmAdapters } from '../../apps/slurm/node-module.ts';
import type { VolumeAdapters } from '../../apps/volumes/node-module.ts';
import type { ArchiveAdapters } from '../../core/high-availability/backups/node-module.ts';
import type { InventoryAdapters } from '../../core/nodes/inventory/node-module.ts';
import type { LendingAdapters } from '../../core/nodes/lending/node-module.ts';
import type { InstallerHost } from '../../core/packages/ports.ts';
import type { SleepModuleAdapters } from '../../core/sleep/node-module.ts';
import type { ImageIds } from '../../core/tasks/receipts/ports.ts';
import type { TerminalAdapters } from '../../core/terminals/node-module.ts';
import type { WorkerModuleAdapters } from '../../core/worker/node-module.ts';
import type { RegistrationAdapters } from '../../core/worker/registration/node.ts';
import type { DriversAdapters } from '../../execution/node-module.ts';
import type { RuntimeImages } from '../../execution/ports.ts';
import type { TransferCap } from '../../lib/transfer-cap.ts';
import type { WatcherModuleAdapters } from '../../observability/alerts/node-module.ts';
import type { DiskAdapters } from '../../observability/disks/node-module.ts';
import type { LinkAdapters } from '../../platform/link/node-module.ts';

/** Each module declares the adapters that it needs. */
export interface NodeWorkerDeps
  extends ArchiveAdapters,
    InventoryAdapters,
    LendingAdapters,
    RegistrationAdapters,
    DiskAdapters,
    DriversAdapters,
    GatewayNodeAdapters,
    MemoryAdapters,
    WatcherModuleAdapters,
    LinkAdapters,
    StateFileAdapters,
    ShareAdapters,
    VolumeAdapters,
    SleepModuleAdapters,
    SlurmAdapters,
    WorkerModuleAdapters,
    TerminalAdapters {
  /**
   * Loads the adapter that exposes remote memory regions as files. Called when a task first needs
   * it.
   */
  regionFiles(): Promise<RegionFiles>;
  readonly imageIds: ImageIds;
  readonly installerHost: InstallerHost;
  /** Absent unless `worker.transfer_rate_max` is set. */
  readonly transferCap?: TransferCap | undefined;
}

/** The adapters that depend on the operating system. */
export type SystemAdapters = Pick<
  NodeWorkerDeps,
  | 'isPortable'
  | 'driver'
  | 'housekeeping'
  | 'setProjectRoutes'
  | 'directories'
  | 'diskUsage'
  | 'workFiles'
  | 'probe'
  | 'gpus'
  | 'presence'
  | 'terminals'
  | 'sharedDirectories'
  | 'shareExports'
  | 'volumeJobs'
  | 'consoleRedirect'
> & { readonly runtimeImages: RuntimeImages };
