/** Compares machine identifiers, to detect a data directory that was copied to another machine. */

/**
 * Identifier values by name, such as `machine-id` or `mac`. Stored copies hold salted hashes
 * instead of the values. An identifier that cannot be read is absent.
 */
export type MachineIds = Readonly<Record<string, readonly string[]>>;

/**
 * NICs can be swapped, so MAC addresses are compared only if the two sets share no other
 * identifier.
 */
const weakId = 'mac';

/**
 * Whether two sets of identifiers describe the same machine. Every identifier that both sets
 * contain must match (but see `weakId`), because a cloned disk keeps its machine id but not its
 * board serial number.
 * @returns Null if either set is empty.
 */
export function isSameMachine(known: MachineIds, current: MachineIds): boolean | null {
  const shared = Object.keys(known).filter((name) => Object.hasOwn(current, name));
  const strong = shared.filter((name) => name !== weakId);
  const compared = strong.length > 0 ? strong : shared;
  if (compared.length > 0) {
    return compared.every((name) => current[name]?.some((value) => known[name]?.includes(value)));
  }
  const isEmpty = Object.keys(known).length === 0 || Object.keys(current).length === 0;
  return isEmpty ? null : false;
}
