/** The conditions from which the access rules are built, and the facts that they read. */

import { type ApiRole, hasRole, scopesAllow } from '../../../domain/roles.ts';
import type { Owned } from '../../../lib/principals.ts';
import type { Condition } from './decide.ts';

export const admin: Condition = ({ role }) => hasRole(role, 'admin');

export const auditScope: Condition = ({ scopes }) =>
  scopes === undefined || scopesAllow(scopes, 'audit');

interface MaybeCapped extends Owned {
  readonly spec?: { readonly role_max?: ApiRole } | undefined;
}

/** A memory ticket has the id of its key. Of an admin's resources, it owns only work with a capped role. */
export const owner: Condition<MaybeCapped> = ({ id, role }, resource, owners) =>
  resource.ownerId === id &&
  (hasRole(role, resource.spec?.role_max ?? 'admin') ||
    owners.roleOfAnyOwner(resource.owner) !== 'admin');

/** The principal owns a region, whose memory server knows its owner by `Owners.memoryNameOf`. */
export const regionOwner: Condition<{ readonly owner: string | null }> = (
  { actor },
  region,
  owners,
) => region.owner === owners.memoryNameOf(actor);

/** The owner has the principal's name. It may be an earlier holder of that name. */
export const sameName: Condition<{ readonly owner: string | null }> = ({ actor }, resource) =>
  resource.owner === actor;

export const ownerIsAdmin: Condition<Owned> = (_, resource, owners) =>
  owners.lastingRoleOf(resource) === 'admin';

export const ownerIsGone: Condition<Owned> = (_, resource, owners) =>
  owners.roleOfAnyOwner(resource.owner) === null;

export interface Grantable extends Owned {
  /** An accepted grant gives the access that the action needs. */
  readonly isGranted: boolean;
}

export const granted: Condition<Grantable> = (_, { isGranted }) => isGranted;

export interface Shareable extends Grantable, MaybeCapped {
  /** Nothing makes the resource private, and the setting `users.sharing` covers it. */
  readonly isShared: boolean;
}

export const shared: Condition<Shareable> = (_, { isShared }) => isShared;

/** A person who may run work. A key is no colleague. */
export const colleague: Condition = ({ actor, role }) =>
  actor.startsWith('user:') && hasRole(role, 'submitter');

export interface ForWork {
  /** The existing task, job array, schedule or service that a spec is for. Undefined for new work. */
  readonly work: Owned | undefined;
}

/** A resource that a spec refers to. */
export interface Use extends Grantable, ForWork {
  /** The work already uses the resource, so its owner gains no new access. */
  readonly isAlreadyUsed: boolean;
}

export const alreadyUsed: Condition<Use> = (_, { isAlreadyUsed }) => isAlreadyUsed;

export const workOfOther: Condition<ForWork> = ({ id }, { work }) =>
  work !== undefined && work.ownerId !== id;

export const workOfAdmin: Condition<ForWork> = (principal, { work }, owners) =>
  work !== undefined && ownerIsAdmin(principal, work, owners);

export const ownedByWorkOwner: Condition<Owned & ForWork> = (_, resource) =>
  resource.work?.owner === resource.owner;

export interface HostNetworkFacts {
  /** Some node has the setting `worker.host_network = "everyone"`. */
  readonly isOpenOnSomeNode: boolean;
}

export const openOnSomeNode: Condition<HostNetworkFacts> = (_, facts) => facts.isOpenOnSomeNode;

export const permittedHostNetwork: Condition = ({ actor }, _, owners) =>
  owners.hasHostNetwork(actor);

export interface GrantFacts extends Owned {
  /** The user or key that holds the grant. Undefined if there is no grant, or its holder was removed. */
  readonly grantee: string | undefined;
}

export const grantee: Condition<GrantFacts> = ({ actor }, grant) => grant.grantee === actor;

export interface SessionFacts {
  /** The request was made in this session. */
  readonly isCurrent: boolean;
  /** The session belongs to the caller's user. */
  readonly isOfSignedInUser: boolean;
}

export const currentSession: Condition<SessionFacts> = (_, { isCurrent }) => isCurrent;

export const sessionOfUser: Condition<SessionFacts> = (_, session) => session.isOfSignedInUser;
