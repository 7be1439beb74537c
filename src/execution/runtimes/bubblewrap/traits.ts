/** The declaration of the runtime that uses bubblewrap. */
import type { RuntimeTraits } from '../model/runtime-traits.ts';

/** See `RuntimeTraits`. */
export const bubblewrapTraits: RuntimeTraits = {
  levels: ['sandbox'],
  summary: 'in sandboxes',
  takesContainerSettings: false,
  imageLimits:
    'in a sandbox, an image is read-only, has one user and cannot have container settings such as --user',
  mountsTrees: true,
  network: 'runner or empty',
};
