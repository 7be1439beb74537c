/**
 * Principal ids. A name such as `user:anna`, `key:ci` or `node:rig` can be reused after its holder is
 * removed, so each holder of a name is a separate principal with its own id.
 */

/** A resource with an owner. */
export interface Owned {
  /** The name of the owner, as the API shows it. */
  readonly owner: string;
  /** Wall-clock ms. */
  readonly createdAt: number;
}

/** @param since When the principal got the name, in wall-clock ms. 0 for a name that is never reused. */
export function principalId(name: string, since: number): string {
  return `${name}/${since}`;
}

/**
 * Returns the id of the principal that held the owner's name when the resource was created. If that
 * principal no longer exists, the result is an id that no principal has.
 * @param heldSince When the current holder got the name, or undefined if the name has no holder.
 */
export function ownerIdAtCreation(
  { owner, createdAt }: Owned,
  heldSince: number | undefined,
): string {
  const isCurrent = heldSince !== undefined && createdAt >= heldSince;
  return isCurrent ? principalId(owner, heldSince) : `${owner}/former`;
}
