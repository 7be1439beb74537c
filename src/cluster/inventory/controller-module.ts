/** Controller module for the live device inventory. */
import type { ControllerContext, ControllerModule } from '../../platform/controller/module.ts';
import type { Queue } from '../../tasks/controller/queue.ts';
import type { NodeMetrics } from '../nodes/controller/metrics.ts';
import { DeviceOperations } from './controller.ts';

interface InventoryDeps {
  readonly queue: Queue;
  readonly metrics: NodeMetrics;
}

export function inventoryModule({ clock, boot }: ControllerContext, deps: InventoryDeps) {
  const module: ControllerModule = {};
  return { ...module, operations: new DeviceOperations({ ...deps, clock, boot }) };
}
