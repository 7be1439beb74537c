/** The declaration of the runtime that runs a command without a sandbox. */
import type { RuntimeTraits } from '../model/runtime-traits.ts';

/** See `RuntimeTraits`. */
export const hostProcessTraits: RuntimeTraits = {
  levels: ['none', 'limits'],
  summary: 'as host processes',
  takesContainerSettings: false,
  mountsTrees: true,
  network: 'host',
};
