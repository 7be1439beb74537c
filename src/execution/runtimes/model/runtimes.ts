/** The list of all runtimes, and the rule that selects one for an attempt. */

import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';
import { bubblewrapTraits } from '../bubblewrap/traits.ts';
import { engineTraits } from '../engine/model/traits.ts';
import { hostProcessTraits } from '../host/traits.ts';
import { microvmTraits } from '../microvm/traits.ts';
import { runcTraits } from '../runc/model/traits.ts';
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
