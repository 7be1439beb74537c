/** The declaration of the runtime that uses Docker or Podman. */
import type { RuntimeTraits } from '../../model/runtime-traits.ts';

/** See `RuntimeTraits`. */
export const engineTraits: RuntimeTraits = {
  levels: ['container'],
  summary: 'with a container engine',
  takesContainerSettings: true,
  hasOwnUsers: true,
  network: 'engine',
  isEngine: true,
};
