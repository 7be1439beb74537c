/** The facts about microVMs that the controller, the daemon and the driver share. */
import { driverLimits } from './limits.ts';

/** How a node runs guests. It reports `testing` until its first test boot has ended. */
export const microvmModes = ['kvm', 'emulated', 'testing'] as const;
export type MicrovmMode = (typeof microvmModes)[number];

/** The settings in `spec.container` that a microVM applies. A guest always has an init process. */
export const microvmContainerSettings: readonly string[] = [
  'user',
  'hostname',
  'stop_signal',
  'init',
];

/** The memory that a microVM needs on its node, if its task may use `taskBytes`. */
export function withMicrovmOverhead(taskBytes: number): number {
  return guestMemoryBytes(taskBytes) + driverLimits.microvmProcessBytes;
}

/** The guest's RAM, in whole MiB. Its kernel needs 1/32 of it to describe and map the pages. */
export function guestMemoryBytes(taskBytes: number): number {
  const bytes = taskBytes * (1 + 1 / 32) + driverLimits.microvmKernelBytes;
  return Math.ceil(bytes / 2 ** 20) * 2 ** 20;
}
