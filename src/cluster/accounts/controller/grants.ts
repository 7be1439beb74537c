/** Stores grants, and looks up the access that they give. */
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { type Owned, principalId } from '../../../lib/principals.ts';
import { type AuditedCommit, Collection } from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import { accountLimits } from '../limits.ts';
import type { ApiKeyRecord } from '../model/api-key.ts';
import {
  type Access,
  type GrantRecord,
  includesAccess,
  isSameResource,
  type Resource,
} from '../model/grants.ts';
import type { Keys } from './keys.ts';
import type { Users } from './users.ts';

interface GrantsDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly keys: Pick<Keys, 'findByName'>;
  readonly users: Pick<Users, 'find'>;
}

const idOf = ({ kind, name }: Resource, grantee: string) => `${kind}/${name}/${grantee}`;

/** The grants on services, volumes and secrets. Callers authorise each change. */
export class Grants {
  readonly #deps: GrantsDeps;
  readonly #records = new Collection<GrantRecord>('grants');

  constructor(deps: GrantsDeps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    await this.#records.load(this.#deps.store);
  }

  /** Includes revoked grants, and those of resources that were removed. */
  get all(): readonly GrantRecord[] {
    return this.#records.all().map(([, record]) => record);
  }

  find(resource: Resource, grantee: string): GrantRecord | undefined {
    const record = this.#records.get(idOf(resource, grantee));
    return isSameResource(resource, record?.resource) ? record : undefined;
  }

  /** Whether the user or key that received the grant still exists. */
  hasGrantee({ grantee, granteeCreatedAt }: GrantRecord): boolean {
    return this.#account(grantee)?.createdAt === granteeCreatedAt;
  }

  isOwnedByGrantee({ grantee, granteeCreatedAt }: GrantRecord, resource: Owned): boolean {
    return resource.ownerId === principalId(grantee, granteeCreatedAt);
  }

  /** Whether the work's owner has accepted a grant. Work of an earlier holder of that name has none. */
  allows(resource: Resource, work: Owned, access: Access): boolean {
    const record = this.find(resource, work.owner);
    if (record === undefined || !this.isOwnedByGrantee(record, work)) return false;
    return includesAccess(record.accepted, access) && this.hasGrantee(record);
  }

  /** Whether the owner has had a grant on the resource, which does not give this access now. */
  hasWithdrawn(resource: Resource, owner: string, access: Access): boolean {
    const record = this.find(resource, owner);
    return record !== undefined && !includesAccess(record.accepted, access);
  }

  /**
   * Returns the record of a new or changed grant, without storing it. The grantee keeps the access that it
   * has already accepted, up to `offered`. Throws NOT_FOUND, INVALID_ARGUMENT or RESOURCE_EXHAUSTED.
   */
  offer(resource: Resource, grantee: string, offered: Access, grantedBy: string): GrantRecord {
    const granteeCreatedAt = this.#requireGrantee(grantee);
    const known = this.find(resource, grantee);
    const others = this.all.filter(
      (one) => one !== known && one.offered !== null && isSameResource(resource, one.resource),
    );
    if (others.length >= accountLimits.grantsPerResourceMax) {
      const { kind, name } = resource;
      throw new MusterError('RESOURCE_EXHAUSTED', `the ${kind} ${name} has too many grants`, {
        details: `the limit is ${accountLimits.grantsPerResourceMax}`,
        suggestion: `revoke one; list them with: muster ${kind}s list-grants ${name}`,
      });
    }
    const held = known?.granteeCreatedAt === granteeCreatedAt ? known.accepted : null;
    const accepted = includesAccess(held, offered) ? offered : held;
    const grantedAt = this.#deps.clock.wallNow();
    return { resource, grantee, granteeCreatedAt, offered, accepted, grantedBy, grantedAt };
  }

  /** Stores a record, and deletes those that are obsolete. */
  async save(
    record: GrantRecord,
    isObsolete: (record: GrantRecord) => boolean,
    commit: AuditedCommit,
  ): Promise<void> {
    const id = idOf(record.resource, record.grantee);
    const obsolete = this.#records.all().filter(([other, one]) => other !== id && isObsolete(one));
    const steps = [
      ...obsolete.map(([other]) => this.#records.delete(other)),
      this.#records.put(id, record),
    ];
    await commit.commit(this.#deps.store, [], steps);
  }

  #account(grantee: string): Pick<ApiKeyRecord, 'createdAt' | 'isLogin'> | undefined {
    const [kind, name = ''] = grantee.split(/:(.*)/s);
    if (kind === 'user') return this.#deps.users.find(name);
    return kind === 'key' ? this.#deps.keys.findByName(name) : undefined;
  }

  /** Returns when the user or key was created. */
  #requireGrantee(grantee: string): number {
    const account = this.#account(grantee);
    if (account === undefined) {
      throw new MusterError('NOT_FOUND', `there is no user or API key ${JSON.stringify(grantee)}`, {
        suggestion: 'name an existing user as user:NAME, or an API key as key:NAME',
      });
    }
    if (account.isLogin) {
      throw new MusterError('INVALID_ARGUMENT', `${grantee} is a login, which owns no work`, {
        suggestion: 'grant access to its user, as user:NAME',
      });
    }
    return account.createdAt;
  }
}
