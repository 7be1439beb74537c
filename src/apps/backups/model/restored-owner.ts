/** Decides who owns the work that an admin restores from a backup. */

import type { Manifest } from './backup-format.ts';

/** A user or key. Its role is null if it is disabled or removed. */
export type Account = Manifest['owner'];

export interface OwnerFacts {
  readonly admin: Account;
  /** The owner of the repository's password, who could have written any manifest. */
  readonly passwordOwner: Account;
  /** The owner in the manifest. */
  readonly recorded: Account;
  /** The account that has the recorded id, or that an earlier restore created in its place. */
  readonly same?: Account | undefined;
  /** The account that has the recorded name. */
  readonly namesake?: Account | undefined;
  /** The owner of the work or volume that the restore replaces. */
  readonly present?: Account | undefined;
}

export interface OwnerChoice {
  /** Undefined if a submitter must be created. */
  readonly owner: Account | undefined;
  /** Why the choice needs the admin's approval, if it does. */
  readonly doubt?: string;
}

const isAdmin = (account: Account | undefined) => account?.role === 'admin';

/** The account whose code and data the backup holds, if the cluster has it. */
function authorOf({ admin, passwordOwner, recorded, same }: OwnerFacts): Account | undefined {
  if (passwordOwner.role !== null && !isAdmin(passwordOwner)) return passwordOwner;
  return isAdmin(recorded) && !same?.role ? admin : same;
}

/** Existing work keeps its owner, and all admins count as one. */
export function chooseOwner(facts: OwnerFacts): OwnerChoice {
  const { admin, passwordOwner, recorded, namesake, present } = facts;
  const author = authorOf(facts);
  const isOfAdmins =
    isAdmin(author) && (isAdmin(present) || (present?.role === null && present.id === recorded.id));
  const owner = isOfAdmins ? admin : (present ?? author ?? namesake);
  if (owner === undefined) return { owner };
  if (passwordOwner.role === null && passwordOwner.id !== owner.id)
    return {
      owner,
      doubt: `the repository's password belongs to ${passwordOwner.name}, who is disabled or removed`,
    };
  const { id, name } = author ?? recorded;
  if (isOfAdmins || owner.id === id) return { owner };
  return {
    owner,
    doubt: `the backup comes from ${name === owner.name ? 'another account of that name' : name}`,
  };
}
