/** The adapters that the daemon provides to the modules of a worker. */

import type { ArchiveAdapters } from '../../controllers/backups/node-module.ts';
import type { DriversAdapters } from '../../drivers/node-module.ts';
import type { RuntimeImages } from '../../drivers/ports.ts';
import type { GatewayNodeAdapters } from '../../gateway/node-module.ts';
import type { TransferCap } from '../../lib/transfer-cap.ts';
import type { MemoryAdapters } from '../../memory/node-module.ts';
import type { RegionFiles } from '../../memory/ports.ts';
import type { InventoryAdapters } from '../../nodes/inventory/node-module.ts';
import type { LendingAdapters } from '../../nodes/lending/node-module.ts';
import type { WatcherModuleAdapters } from '../../observability/alerts/node-module.ts';
import type { DiskAdapters } from '../../observability/disks/node-module.ts';
import type { LinkAdapters } from '../../platform/link/node-module.ts';
import type { StateFileAdapters } from '../../services/recovery/node-module.ts';
import type { ShareAdapters } from '../../services/shares/node-module.ts';
import type { VolumeAdapters } from '../../services/volumes/node-module.ts';
import type { WriterLeaseAdapters } from '../../services/volumes/ports.ts';
import type { SleepModuleAdapters } from '../../sleep/node-module.ts';
import type { ImageIds } from '../../tasks/receipts/ports.ts';
import type { TerminalAdapters } from '../../tasks/terminals/node-module.ts';
import type { WorkerModuleAdapters } from '../../worker/node-module.ts';
import type { RegistrationAdapters } from '../../worker/registration/node.ts';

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
    WriterLeaseAdapters,
    VolumeAdapters,
    SleepModuleAdapters,
    WorkerModuleAdapters,
    TerminalAdapters {
  /**
   * Loads the adapter that exposes remote memory regions as files. Called when a task first needs
   * it.
   */
  regionFiles(): Promise<RegionFiles>;
  readonly imageIds: ImageIds;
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
