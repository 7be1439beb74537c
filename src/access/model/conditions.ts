/** The conditions from which the access rules are built, and the facts that they read. */

import { hasRole, scopesAllow } from '../../accounts/model/roles.ts';
import type { Owned } from '../../lib/principals.ts';
import type { Condition } from './decide.ts';

export const operator: Condition = ({ role }) => hasRole(role, 'operator');

export const admin: Condition = ({ role }) => hasRole(role, 'admin');

export const auditScope: Condition = ({ scopes }) =>
  scopes === undefined || scopesAllow(scopes, 'audit');

/** The principal owns the resource, itself or through its account. */
export const owner: Condition<Owned> = ({ id, userId }, resource, owners) => {
  const ownerId = owners.ownerIdOf(resource);
  if (ownerId === id || ownerId === userId) return true;
  return userId !== undefined && owners.mappedUserIdOf(resource) === userId;
};

/** The owner has the principal's name. It may be an earlier holder of that name. */
export const sameName: Condition<{ readonly owner: string | null }> = ({ actor }, resource) =>
  resource.owner === actor;

export const samePerson: Condition<Owned> = ({ actor }, resource, owners) =>
  owners.isSamePerson(actor, resource.owner);

export const ownerIsOperator: Condition<Owned> = (_, resource, owners) =>
  hasRole(owners.roleOfAnyOwner(resource.owner), 'operator');

export const ownerIsGone: Condition<Owned> = (_, resource, owners) =>
  owners.roleOfAnyOwner(resource.owner) === null;

export interface Grantable extends Owned {
  /** An accepted grant gives the access that the action needs. */
  readonly isGranted: boolean;
}

export const granted: Condition<Grantable> = (_, { isGranted }) => isGranted;

export interface GrantFacts extends Owned {
  /** The user or key that holds the grant. Undefined if there is no grant, or its holder was removed. */
  readonly grantee: string | undefined;
}

export const grantee: Condition<GrantFacts> = ({ actor }, grant) => grant.grantee === actor;

export interface SessionFacts {
  /** The request was made in this session. */
  readonly isCurrent: boolean;
  /** The session belongs to the account whose password the caller signed in with. */
  readonly isOfSignedInUser: boolean;
}

export const currentSession: Condition<SessionFacts> = (_, { isCurrent }) => isCurrent;

export const sessionOfUser: Condition<SessionFacts> = (_, session) => session.isOfSignedInUser;
