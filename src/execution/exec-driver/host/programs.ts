/** Finds the system programs that the exec driver uses. */
import { findProgram } from '../../../lib/system/programs.ts';
import { type Programs, programNames } from './host-types.ts';

/** @param directories Replaces the search path. */
export function findPrograms(directories?: readonly string[]): Programs {
  const found = programNames.map((name) => [name, findProgram(name, directories?.join(':'))]);
  // `found` has one entry for each name.
  return Object.fromEntries(found) as Programs;
}
