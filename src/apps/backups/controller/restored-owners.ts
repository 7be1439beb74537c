/**
 * Lets an admin restore work for its owner. The deployment then passes admission as that owner, so a backup
 * gains nothing from the admin's role, apart from what the admin approves by name.
 */

import type { Audit } from '../../../cluster/accounts/controller/audit.ts';
import type { Grants } from '../../../cluster/accounts/controller/grants.ts';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import type { Users } from '../../../cluster/accounts/controller/users.ts';
import {
  type AccessItem,
  allowFlags,
  describeItem,
  needsApproval,
  unapproved,
} from '../../../domain/changes/allow.ts';
import { innermostShareOf, shareNameOf } from '../../../domain/nodes/shares.ts';
import { userNameFor } from '../../../domain/roles.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { compareNames } from '../../../lib/compare-names.ts';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import { type Ownership, ownedBy } from '../../../lib/principals.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import { type Reference, referencesOf } from '../../services/controller/spec-references.ts';
import { firstUnprivilegedPort } from '../../services/controller/validation.ts';
import type { GrantedAccess } from '../../services/grants/controller.ts';
import { publishedPortsOf } from '../../services/model/published-ports.ts';
import type { ApplicationRef } from '../../volumes/model/application.ts';
import type { Manifest } from '../model/backup-format.ts';
import { type Account, chooseOwner } from '../model/restored-owner.ts';
import type { BackupDeps } from './backup-subjects.ts';
import type { DefinitionNeeds, RestoreTerms } from './definitions.ts';

export interface RestoredOwnerDeps extends BackupDeps {
  readonly granted: GrantedAccess;
  readonly accounts: {
    readonly audit: Audit;
    readonly grants: Grants;
    readonly identities: Identities;
    readonly users: Users;
    readonly createUser: Users['create'];
  };
}

interface Restore {
  readonly caller: AuthenticatedCaller;
  readonly ref: ApplicationRef;
  readonly manifest: Manifest;
  readonly terms: RestoreTerms;
  /** The name of the secret that has opened the repository. Undefined for an undo. */
  readonly password: string | undefined;
}

const shortName = (owner: string) => owner.replace(/^user:/, '');

/**
 * Returns the caller as whom the backup is deployed, and notes for the user. Creates a missing owner and the
 * approved grants. Rejects with PERMISSION_DENIED, and changes nothing, if approvals are missing.
 */
export async function restoreOwner(
  deps: RestoredOwnerDeps,
  restore: Restore,
): Promise<{ readonly deployer: AuthenticatedCaller; readonly notes: readonly string[] }> {
  const { caller, ref, manifest, terms } = restore;
  if (caller.principal.role !== 'admin') return { deployer: caller, notes: [] };
  const { audit, grants, identities, createUser } = deps.accounts;
  const userName = userNameFor(manifest.owner.name.replace(/^\w+:/, ''));
  const { owner: known, doubt } = choose(deps, restore, userName);
  const owner: Account = known ?? { name: `user:${userName}`, id: '', role: 'submitter' };
  if (owner.id === caller.principal.id && !doubt) return { deployer: caller, notes: [] };

  const needs: DefinitionNeeds =
    ref.kind === 'volume' || manifest.definition === null
      ? { services: [], access: [] }
      : await deps.definitions.needsOf(actingAs(caller, owner), manifest, terms);
  const limited = owner.role === 'admin' ? [] : needs.services;
  const missing = limited.flatMap(({ spec }) => missingGrants(deps, owner, spec, terms.nodeId));
  const items = unapproved(
    [
      ...(doubt ? [{ name: `owner:${shortName(owner.name)}`, description: doubt }] : []),
      ...needs.access,
      ...limited.flatMap((service) => newAddresses(deps, service)),
      ...missing.map(({ resource, access }) => ({
        name: `grant:${access}:${resource.kind}:${resource.name}`,
        description: `a lasting grant on a ${resource.kind} of ${resource.owner}`,
      })),
    ],
    terms.allow,
  );
  if (items.length > 0)
    throw new MusterError(
      'PERMISSION_DENIED',
      `restoring ${ref.name} for ${owner.name} (${owner.role ?? 'inactive'}) needs approval`,
      {
        reason: needsApproval(items),
        details: items.map(describeItem).join('; '),
        suggestion: `repeat the command with: ${allowFlags(items)}`,
      },
    );

  const audited = (action: string, subject: string) =>
    audit.auditedCommit(caller, {
      action,
      subject,
      details: `by the restore of ${ref.name} for ${owner.name}`,
    });
  if (!known)
    await createUser(
      { name: userName, role: 'submitter', restoredFrom: manifest.owner.id },
      audited('user.create', userName),
    );
  // A write grant replaces a read grant on the same resource.
  for (const { resource, access } of missing.toSorted((a, b) => compareNames(a.access, b.access))) {
    const offer = grants.offer(resource, owner.name, access, caller.principal.actor);
    await grants.save(
      { ...offer, accepted: access },
      () => false,
      audited(`${resource.kind}.grant`, resource.name),
    );
  }
  const invitation = known
    ? ''
    : `, a new user who can sign in after: muster users invite ${userName}`;
  return {
    deployer: actingAs(caller, known ?? { ...owner, id: identities.principalIdOf(owner.name) }),
    notes: [`${ref.name} belongs to ${owner.name}${invitation}`],
  };
}

/** Rethrows a denial of the owner so that the admin does not take it for their own. */
export function blamingOwner({ principal, approver }: AuthenticatedCaller) {
  return (error: unknown): never => {
    const { code, suggestion } = toMusterError(error);
    if (!approver || code !== 'PERMISSION_DENIED') throw error;
    throw new MusterError('CONFLICT', `the backup needs more rights than ${principal.actor} has`, {
      details: errorText(error),
      suggestion,
    });
  };
}

function choose(
  { accounts: { identities, users }, secrets, services, volumes }: RestoredOwnerDeps,
  { caller, ref, manifest: { owner: recorded }, password }: Restore,
  userName: string,
) {
  const accountOf = (owned: Ownership): Account => ({
    name: owned.owner,
    id: owned.ownerId,
    role: identities.hasSuccessor({ ...owned, createdAt: 0 })
      ? null
      : identities.lastingRoleOf(owned),
  });
  const named = (owner: string) =>
    identities.heldSince(owner) === undefined
      ? undefined
      : accountOf({ owner, ownerId: identities.principalIdOf(owner) });
  const namesake = named(recorded.name) ?? named(`user:${userName}`);
  const isSame =
    namesake?.id === recorded.id ||
    (namesake?.name === `user:${userName}` && users.find(userName)?.restoredFrom === recorded.id);
  const present = {
    project: services.findProject(ref.name),
    service: services.find(ref.name),
    volume: volumes.find(ref.name),
  }[ref.kind];
  const secret = password === undefined ? ownedBy(caller.principal) : secrets.find(password);
  if (!secret)
    throw new MusterError('CONFLICT', `the secret ${password} was removed during the restore`);
  return chooseOwner({
    admin: { ...accountOf(ownedBy(caller.principal)), role: 'admin' },
    passwordOwner: accountOf(secret),
    recorded,
    namesake,
    same: isSame ? namesake : undefined,
    present: present && accountOf(present),
  });
}

function actingAs(admin: AuthenticatedCaller, { name, id, role }: Account): AuthenticatedCaller {
  const principal = {
    kind: 'local',
    actor: name,
    id,
    role: role === 'admin' ? role : 'submitter',
  } as const;
  return { ...admin, principal, approver: admin };
}

function missingGrants(
  { granted, nodeDirectory }: RestoredOwnerDeps,
  owner: Account,
  spec: TaskSpec,
  nodeId: string,
) {
  const work = { owner: owner.name, ownerId: owner.id, createdAt: Number.POSITIVE_INFINITY };
  const shares = hostMountsOf(spec).flatMap((mount): Reference[] => {
    const { source, project, writable, create } = mount;
    const name =
      shareNameOf(source) ?? innermostShareOf(nodeDirectory.live(nodeId)?.shares ?? {}, source);
    if (project || !name || !granted.hostPathRefusal(work, spec, mount, nodeId)) return [];
    return [{ kind: 'share', name, access: writable || create ? 'write' : 'read' }];
  });
  return [...referencesOf(spec), ...shares].flatMap((reference) => {
    const resource = granted.resourceOf(reference.kind, reference.name);
    if (!resource || resource.ownerId === owner.id || granted.isGrantedTo(work, reference))
      return [];
    return { resource, access: reference.access };
  });
}

/** The ports and domains that only an admin can give to a service, unless it has them now. */
function newAddresses(
  { services }: RestoredOwnerDeps,
  { spec, domains }: DefinitionNeeds['services'][number],
): AccessItem[] {
  const namesOf = (of: TaskSpec, hosts: readonly string[] = []) => [
    ...publishedPortsOf(of).flatMap(({ port }) =>
      port < firstUnprivilegedPort ? `port:${port}` : [],
    ),
    ...hosts.map((host) => `domain:${host}`),
  ];
  const present = services.find(spec.name);
  return unapproved(
    namesOf(spec, domains).map((name) => ({
      name,
      description: 'an address that only admins assign',
    })),
    present && namesOf(present.spec, present.gateway?.domains),
  );
}
