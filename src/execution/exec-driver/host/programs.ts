/** Finds the system programs that the exec driver uses. */
import { findBubblewrap } from '../../../lib/system/apparmor.ts';
import { findProgram } from '../../../lib/system/programs.ts';
import { type Programs, programNames } from './host-types.ts';

/** @param directories Replaces the search path. */
export function findPrograms(directories?: readonly string[]): Programs {
  const path = directories?.join(':');
  const found = programNames.map((name) => [
    name,
    name === 'bwrap' ? findBubblewrap(path) : findProgram(name, path),
  ]);
  // `found` has one entry for each name.
  return Object.fromEntries(found) as Programs;
}
