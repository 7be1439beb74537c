/** Controller module for the live node inventory. */
import type { ControllerContext, ControllerModule } from '../../../platform/controller.ts';
import { InventoryOperations, type InventoryOperationsDeps } from './controller.ts';

type InventoryDeps = Omit<InventoryOperationsDeps, 'clock' | 'boot'>;

export function inventoryModule({ clock, boot }: ControllerContext, deps: InventoryDeps) {
  const module: ControllerModule = {};
  return { ...module, operations: new InventoryOperations({ ...deps, clock, boot }) };
}
