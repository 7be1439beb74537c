/** The declaration of the runtime that uses runc. */
import type { RuntimeTraits } from '../../model/runtime-traits.ts';

/** See `RuntimeTraits`. */
export const runcTraits: RuntimeTraits = {
  levels: ['sandbox'],
  summary: 'with runc',
  needsOciImage: true,
  takesContainerSettings: true,
  hasOwnUsers: true,
  mountsTrees: true,
  network: 'runner',
};
