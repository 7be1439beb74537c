/** The list of all runtimes, and the rule that selects one for an attempt. */

import type { IsolationLevel } from '../../domain/runtimes/isolation.ts';
import { engineTraits } from '../container/model/traits.ts';
import { hostProcessTraits } from '../host-process/model/traits.ts';
import { microvmTraits } from '../microvm/model/traits.ts';
import { runcTraits } from '../oci/model/traits.ts';
import { bubblewrapTraits } from '../sandbox/model/traits.ts';
import type { RuntimeTraits } from './runtime-traits.ts';

/** In order of preference within an isolation level. */
export const runtimes = [
  hostProcessTraits,
  runcTraits,
  bubblewrapTraits,
  engineTraits,
  microvmTraits,
];

/** @param isOciImage Whether the attempt has an image that was unpacked for an OCI runtime. */
export function runtimeFor(level: IsolationLevel, isOciImage = false): RuntimeTraits {
  const found = runtimes.find(
    ({ levels, needsOciImage }) => levels.includes(level) && (isOciImage || !needsOciImage),
  );
  if (found === undefined) throw new Error(`no runtime declares the isolation level ${level}`);
  return found;
}
