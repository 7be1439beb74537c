/** The declaration of the runtime that uses QEMU. */
import { driverLimits } from '../../../domain/runtimes/limits.ts';
import { withMicrovmOverhead } from '../../../domain/runtimes/microvm.ts';
import type { RuntimeTraits } from '../model/runtime-traits.ts';

/** See `RuntimeTraits`. */
export const microvmTraits: RuntimeTraits = {
  levels: ['microvm'],
  summary: 'in microVMs',
  takesContainerSettings: true,
  network: 'runner or empty',
  guest: {
    memoryBytesDefault: driverLimits.microvmMemoryBytesDefault,
    withOverhead: withMicrovmOverhead,
  },
};
