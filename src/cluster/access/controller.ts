/** Applies the access table to callers, and turns a refusal into an error. */

import { type ApiRole, apiRoles } from '../../domain/roles.ts';
import { isPrivateWork, type Sharing } from '../../domain/tasks/privacy.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { MusterError, reworded } from '../../lib/errors.ts';
import { type Owned, ownedBy } from '../../lib/principals.ts';
import {
  type AuthenticatedCaller,
  type BatchScope,
  type Caller,
  permissionDenied,
} from '../../platform/http/api/caller.ts';
import type { Grants } from '../accounts/controller/grants.ts';
import { scheduleResource, taskResource } from '../accounts/model/grants.ts';
import { allows, type Owners, type Subject } from './model/decide.ts';
import { type Action, type FactsOf, rules } from './model/rules.ts';

/** The argument can be omitted for a rule that reads only the principal. */
type Facts<Of extends Action> = undefined extends FactsOf<Of> ? [] : [facts: FactsOf<Of>];

export interface Actor extends Pick<Caller, 'accessChecks'> {
  readonly principal: Subject & { readonly batch?: BatchScope };
}

/** Without its spec, work counts as private. */
type Work = Owned & {
  readonly spec?: TaskSpec;
  readonly id?: string | number;
  readonly group?: { readonly id: string } | null;
};

/** Decides whether a principal may perform an action on a resource. */
export class Authoriser {
  readonly #owners: Owners;
  readonly #grants: Pick<Grants, 'allows'>;
  readonly sharing: Sharing;

  constructor(owners: Owners, grants: Pick<Grants, 'allows'>, sharing: Sharing) {
    this.#grants = grants;
    this.sharing = sharing;
    this.#owners = owners;
  }

  may<Of extends Action>({ principal }: Actor, action: Of, ...[facts]: Facts<Of>): boolean {
    // `Facts` omits the argument only if its type is `undefined`.
    return allows(rules[action], principal, facts as FactsOf<Of>, this.#owners);
  }

  /** Throws PERMISSION_DENIED, which names the lowest role that would allow the action. */
  require<Of extends Action>(caller: AuthenticatedCaller, action: Of, ...facts: Facts<Of>): void {
    if (this.may(caller, action, ...facts)) return;
    const { principal } = caller;
    const isEnough = (role: ApiRole) =>
      this.may({ principal: { ...principal, role } }, action, ...facts);
    const denied = permissionDenied(principal, apiRoles.find(isEnough) ?? 'admin');
    // The first fact of a rule is its resource, which may have an owner.
    const [{ owner, ownerId } = {}] = facts as readonly (Partial<Owned> | undefined)[];
    const isForOwner =
      owner !== undefined &&
      ownerId !== undefined &&
      this.may(this.ownerOf({ owner, ownerId, createdAt: 0 }, principal.role), action, ...facts);
    throw isForOwner
      ? reworded(denied, { suggestion: `ask its owner, ${owner}, or an admin to do it` })
      : denied;
  }

  /** Whether the caller may read more than the summary of work. */
  mayRead(caller: Actor, work: Work, isGranted = false): boolean {
    if (!this.isInScope(caller, work)) return false;
    const { owner: name, ownerId, createdAt, spec } = work;
    const isShared =
      this.sharing === 'on' &&
      name.startsWith('user:') &&
      spec !== undefined &&
      !isPrivateWork(spec);
    return this.may(caller, 'work.read', {
      owner: name,
      ownerId,
      createdAt,
      spec,
      isGranted:
        isGranted || this.#hasTaskGrant(caller, work) || this.hasScheduleGrant(caller, work),
      isShared,
    });
  }

  /** False if the caller coordinates a batch, and the work is not part of it. */
  isInScope({ principal: { batch } }: Actor, { id, group }: Work): boolean {
    if (batch === undefined) return true;
    return [id, group?.id].some((it) => typeof it === 'string' && batch.covers(it));
  }

  /** @param work A schedule, or one of its runs. */
  hasScheduleGrant({ principal }: Actor, work: Work): boolean {
    const id = work.group?.id ?? work.id;
    const grantee = { ...ownedBy(principal), createdAt: 0 };
    return (
      typeof id === 'string' && this.#grants.allows(scheduleResource(id, work), grantee, 'read')
    );
  }

  /** A grant on a job array covers its tasks. */
  #hasTaskGrant({ principal }: Actor, work: Work): boolean {
    const grantee = { ...ownedBy(principal), createdAt: 0 };
    return [work.id, work.group?.id].some(
      (id) =>
        typeof id === 'string' && this.#grants.allows(taskResource(id, work), grantee, 'read'),
    );
  }

  /**
   * Throws PERMISSION_DENIED unless `mayRead` holds. The caller's connection keeps this check, and ends when
   * it fails. `require` keeps none, because a stream loses its other rights only with its credential or role.
   */
  requireRead(caller: Actor, work: Work, isGranted: () => boolean = () => false): void {
    const check = () => this.mayRead(caller, work, isGranted());
    if (check()) return void caller.accessChecks?.add(check);
    const { actor, role } = caller.principal;
    throw new MusterError(
      'PERMISSION_DENIED',
      'reading logs, outputs and specs requires ownership, a grant or the admin role',
      {
        details: `the work belongs to ${work.owner}, and ${actor} has the role ${role}${this.sharing === 'on' ? '; colleagues share only tasks without --private, secrets, storage or host access' : ''}`,
        suggestion: `its owner can run muster tasks grant, muster schedules grant or muster services grant${this.sharing === 'on' ? '' : '; an admin can let colleagues read tasks with users.sharing = "on"'}`,
      },
    );
  }

  /**
   * Throws CONFLICT unless the caller may put data into the resource.
   * @param what Names the resource in the error, such as `the secret TOKEN`.
   */
  requireEntrust(caller: Actor, resource: Owned, what: string, suggestion: string): void {
    if (!this.may(caller, 'data.entrust', resource)) throw disclosure(resource, what, suggestion);
  }

  /** Whether the caller owns the resource. Use it for views and lookups, and `may` for decisions. */
  owns({ principal }: Actor, resource: Owned): boolean {
    return resource.ownerId === principal.id;
  }

  /** Stands in for the caller when the rights of a resource's owner decide. */
  ownerOf(resource: Owned, role: ApiRole | null): Actor {
    return { principal: { id: resource.ownerId, actor: resource.owner, role } };
  }
}

/** The error for an action that would reveal the caller's data to the owner of a resource. */
export function disclosure(resource: Owned, what: string, suggestion: string): MusterError {
  const message = `${what} belongs to ${resource.owner}, who would gain access to your data`;
  return new MusterError('CONFLICT', message, { suggestion });
}
