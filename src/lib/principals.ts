/**
 * Principal ids. A name such as `user:anna` or `key:ci` can be reused after its holder is
 * removed, so each holder of a name is a separate principal with its own id.
 */

/** A resource with an owner. */
export interface Owned {
  /** The name of the owner, as the API shows it. */
  readonly owner: string;
  /** The owner's principal id. */
  readonly ownerId: string;
  /** Wall-clock ms. */
  readonly createdAt: number;
}

/** The fields of a record that identify its owner. */
export type Ownership = Pick<Owned, 'owner' | 'ownerId'>;

/** Returns the owner fields of a new resource of this principal. */
export function ownedBy({ actor, id }: { readonly actor: string; readonly id: string }): Ownership {
  return { owner: actor, ownerId: id };
}

/** @param since When the principal got the name, in wall-clock ms. 0 for a name that is never reused. */
export function principalId(name: string, since: number): string {
  return `${name}/${since}`;
}

/** The owner of resources that belong to no user or key, such as shares. No caller has this identity. */
export const ownedByCluster: Ownership = { owner: 'cluster', ownerId: principalId('cluster', 0) };

/** Returns a principal's name for people: `user:anna` becomes `anna`. A key keeps its prefix (`key:ci`). */
export function displayName(actor: string): string {
  return actor.replace(/^(user|session):/, '');
}
