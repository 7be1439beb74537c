/** Controller module for the live device inventory. */
import type { ControllerContext, ControllerModule } from '../../platform/controller/module.ts';
import { DeviceOperations, type DeviceOperationsDeps } from './controller.ts';

type InventoryDeps = Omit<DeviceOperationsDeps, 'clock' | 'boot'>;

export function inventoryModule({ clock, boot }: ControllerContext, deps: InventoryDeps) {
  const module: ControllerModule = {};
  return { ...module, operations: new DeviceOperations({ ...deps, clock, boot }) };
}
