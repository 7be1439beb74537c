/** The conditions from which the access rules are built, and the facts that they read. */

import { type ApiRole, hasRole, scopesAllow } from '../../../domain/roles.ts';
import type { Owned } from '../../../lib/principals.ts';
import type { Condition } from './decide.ts';

export const operator: Condition = ({ role }) => hasRole(role, 'operator');

export const admin: Condition = ({ role }) => hasRole(role, 'admin');

export const auditScope: Condition = ({ scopes }) =>
  scopes === undefined || scopesAllow(scopes, 'audit');

export const owner: Condition<Owned> = ({ id }, resource) => resource.ownerId === id;

/** The principal owns a region, whose memory server knows its owner by `Owners.memoryNameOf`. */
export const regionOwner: Condition<{ readonly owner: string | null }> = (
  { actor },
  region,
  owners,
) => region.owner === owners.memoryNameOf(actor);

/** The owner has the principal's name. It may be an earlier holder of that name. */
export const sameName: Condition<{ readonly owner: string | null }> = ({ actor }, resource) =>
  resource.owner === actor;

export const ownerIsOperator: Condition<Owned> = (_, resource, owners) =>
  hasRole(owners.roleOfAnyOwner(resource.owner), 'operator');

export const ownerIsAdmin: Condition<Owned> = (_, resource, owners) =>
  hasRole(owners.roleOfAnyOwner(resource.owner), 'admin');

/** A session or an MCP client can have a lower role than its user. */
export const hasRoleOfOwner: Condition<Owned> = ({ role }, resource, owners) =>
  hasRole(role, owners.roleOfAnyOwner(resource.owner) ?? 'admin');

export const ownerIsGone: Condition<Owned> = (_, resource, owners) =>
  owners.roleOfAnyOwner(resource.owner) === null;

export interface Grantable extends Owned {
  /** An accepted grant gives the access that the action needs. */
  readonly isGranted: boolean;
}

export const granted: Condition<Grantable> = (_, { isGranted }) => isGranted;

export interface Shareable extends Grantable {
  /** Nothing makes the resource private, and the setting `users.sharing` is on. */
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

export const workOfOther: Condition<ForWork> = (principal, { work }, owners) =>
  work !== undefined && !owner(principal, work, owners);

export const workOfOperator: Condition<ForWork> = (principal, { work }, owners) =>
  work !== undefined && ownerIsOperator(principal, work, owners);

export const ownedByWorkOwner: Condition<Owned & ForWork> = (_, resource) =>
  resource.work?.owner === resource.owner;

export interface HostNetworkFacts {
  /** Some node has the setting `worker.host_network = "everyone"`. */
  readonly isOpenOnSomeNode: boolean;
  /** The role with which the work is placed. */
  readonly placementRole: ApiRole;
}

export const openOnSomeNode: Condition<HostNetworkFacts> = (_, facts) => facts.isOpenOnSomeNode;

export const placedAsOperator: Condition<HostNetworkFacts> = (_, { placementRole }) =>
  hasRole(placementRole, 'operator');

export interface RoleCap {
  /** A role that is lower than the role of the work's owner, or undefined if there is no such limit. */
  readonly roleCap: ApiRole | undefined;
}

export const uncapped: Condition<RoleCap> = (_, { roleCap = 'admin' }) => roleCap === 'admin';

export const cappedAtOperator: Condition<RoleCap> = (_, { roleCap }) => roleCap === 'operator';

export interface InProject extends ForWork {
  /** The project's oldest service, if it has one. */
  readonly founder: Owned | undefined;
}

export interface ProjectNetwork extends InProject {
  readonly members: readonly Owned[];
}

export const ownsFounder: Condition<InProject> = (principal, { founder }, owners) =>
  founder !== undefined && owner(principal, founder, owners);

export const ownsMember: Condition<ProjectNetwork> = (principal, { members }, owners) =>
  members.some((member) => owner(principal, member, owners));

export const workOwnerIsMember: Condition<ProjectNetwork> = (_, { work, members }) =>
  members.some((member) => member.owner === work?.owner);

export const namedLikeFounder: Condition<Owned & InProject> = (_, member) =>
  member.owner === member.founder?.owner;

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
