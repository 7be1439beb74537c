/** Applies grants to the references in specs, and stops the work whose owner has lost a grant. */

import { hash } from 'node:crypto';
import { type Actor, type Authoriser } from '../../../cluster/access/controller.ts';
import type { Use } from '../../../cluster/access/model/conditions.ts';
import type { Grants } from '../../../cluster/accounts/controller/grants.ts';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import type { Resource } from '../../../cluster/accounts/model/grants.ts';
import type { NodeDirectory } from '../../../core/nodes/controller/directory.ts';
import { placementRole } from '../../../core/scheduler/placement/demand.ts';
import { type AdmissionRequest, workOf } from '../../../core/tasks/admission/admission.ts';
import type { ShareUser } from '../../../domain/nodes/share-identity.ts';
import {
  hostPathOf,
  innermostShareOf,
  isInside,
  type MountRequest,
  noProject,
  shareNameOf,
  shareNamesAround,
} from '../../../domain/nodes/shares.ts';
import type { HostPathTerms } from '../../../domain/tasks/assignment.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { submittedSpecOf, taskSpecOf } from '../../../domain/tasks/share-batch.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { MusterError } from '../../../lib/errors.ts';
import { type Owned, ownedBy, ownedByCluster } from '../../../lib/principals.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import {
  type ReasonToStop,
  stopWork,
  type WorkSources,
  withoutForbiddenVersions,
} from '../controller/owned-work.ts';
import type { Services } from '../controller/services.ts';
import { type Reference, referencesOf } from '../controller/spec-references.ts';
import type { ServiceSecrets, ServiceVolumes } from '../controller/storage.ts';
import { existingPathsOf } from '../model/created-paths.ts';
import { type ServiceRecord } from '../model/service.ts';
import { runningPrivileges } from '../projects/admission.ts';
import { mayMount, unlockedPathsOf } from '../projects/model/project.ts';

interface GrantedAccessDeps {
  readonly access: Authoriser;
  readonly nodeDirectory: Pick<NodeDirectory, 'allLive' | 'live'>;
  readonly grants: Pick<Grants, 'all' | 'allows' | 'hasWithdrawn'>;
  readonly identities: Pick<Identities, 'roleOfAnyOwner' | 'lastingRoleOf'>;
  readonly services: Pick<Services, 'all' | 'find' | 'findProject' | 'projects'>;
  readonly volumes: Pick<ServiceVolumes, 'find'>;
  readonly secrets: Pick<ServiceSecrets, 'find'>;
}

/** The field of a spec that refers to each kind of resource. */
export const specFields = { service: 'links', volume: 'volumes', secret: 'secrets' } as const;

/**
 * Returns the share with this directory or name, on every node that has it. Shares belong to the cluster,
 * so only admins can grant one.
 */
export function shareNamed(name: string): Resource {
  return { kind: 'share', name, ...ownedByCluster, createdAt: 0 };
}

function shareReferenceOf({ source, writable, create }: MountRequest): Reference {
  return { kind: 'share', name: source, access: writable || create ? 'write' : 'read' };
}

/** Like `hostPathRefusal`, for a path that an admin has approved for this work on one node. */
function ownPathRefusal(
  { owner }: Owned,
  isAdmin: boolean,
  spec: TaskSpec,
  source: string,
  nodeId?: string,
) {
  const id = spec.host_access?.node_id;
  if (isAdmin && id !== undefined && id === (nodeId ?? id)) return undefined;
  const message = isAdmin
    ? `no admin has approved ${source} on this node`
    : `only the work of an admin may use ${source} without a share`;
  return new MusterError('PERMISSION_DENIED', message, {
    details: `the work belongs to ${owner}`,
    suggestion: `share the directory with muster shares create ${shellWords([source])}, and use --mount`,
  });
}

/** Looks up the access that grants give to work. */
export class GrantedAccess {
  readonly #deps: GrantedAccessDeps;

  constructor(deps: GrantedAccessDeps) {
    this.#deps = deps;
  }

  /** Returns the resource that has a name now. */
  resourceOf(kind: Reference['kind'], name: string): Resource | undefined {
    if (kind === 'share') return shareNamed(name);
    const found = this.#deps[`${kind}s`].find(name);
    if (found === undefined) return undefined;
    const { owner, ownerId, createdAt } = found;
    return { kind, name, owner, ownerId, createdAt };
  }

  /**
   * Whether a grant gives work this access. Only a grant to the work's owner counts, so that a grantee
   * cannot pass a resource on, and revoking the grant finds all work that relies on it.
   */
  isGranted(reference: Reference, request: AdmissionRequest): boolean {
    return this.isGrantedTo(workOf(request), reference);
  }

  isGrantedTo(work: Owned, { kind, name, access }: Reference): boolean {
    const resource = this.resourceOf(kind, name);
    return resource !== undefined && this.#deps.grants.allows(resource, work, access);
  }

  /**
   * Decides whether the owner of work may use a host path now, and returns the error if not. Admission, each
   * assignment and each copy call this, because a stored spec proves nothing about its owner's rights. The
   * node checks separately that it still offers the path.
   * @param nodeId Undefined until the work has a node.
   * @param deployedProject The project whose deployment stores the spec together with its approvals.
   */
  hostPathRefusal(
    work: Owned,
    spec: TaskSpec,
    mount: MountRequest,
    nodeId?: string,
    deployedProject?: string,
  ): MusterError | undefined {
    const { access, identities, services } = this.#deps;
    const { source, project } = mount;
    const role = placementRole(spec, identities.lastingRoleOf(work) ?? 'submitter');
    if (project === undefined)
      return (
        this.misnamedShare(mount, nodeId) ??
        this.#shareRefusal(access.ownerOf(work, role), work, mount, nodeId)
      );
    if (project === noProject) return ownPathRefusal(work, role === 'admin', spec, source, nodeId);
    if (role !== 'admin')
      return new MusterError(
        'PERMISSION_DENIED',
        `only the work of an admin may use ${source} of the project ${project}`,
        {
          reason: { code: 'admin_required' },
          details: `the work belongs to ${work.owner}`,
          suggestion:
            'have an admin remove the project and deploy it again, or mount a shared directory',
        },
      );
    const { project: named, node_id: id = '' } = spec.host_access ?? {};
    const isApproved =
      project === deployedProject || mayMount(services.findProject(project)?.hosts?.[id], mount);
    if (isApproved && named === project && id === (nodeId ?? id)) return undefined;
    return new MusterError(
      'PERMISSION_DENIED',
      `no admin has approved ${source} for this work of the project ${project}`,
      {
        suggestion: 'deploy the project on the node that has the path, or mount a shared directory',
      },
    );
  }

  /** Returns the rights from which a node derives the identity of work in the share of a mount. */
  shareUserOf(work: Owned, spec: TaskSpec, mount: MountRequest, nodeId?: string): ShareUser {
    const { access, grants, identities } = this.#deps;
    const role = placementRole(spec, identities.lastingRoleOf(work) ?? 'submitter');
    const owner = access.ownerOf(work, role);
    if (role === 'admin') return { is_admin: true, grants: [] };
    const mayWrite = !this.#shareRefusal(owner, work, { ...mount, writable: true }, nodeId);
    const names = enclosingShareNames(mount).filter((name) => {
      const isGranted = grants.allows(shareNamed(name), work, 'write');
      return access.may(owner, 'share.mount', { ...shareNamed(name), isGranted, isShared: false });
    });
    return { is_admin: false, grants: mayWrite ? names : [] };
  }

  /** Throws PERMISSION_DENIED unless the caller, whose role may be below the owner's, may use a share. */
  requireShare(mount: MountRequest, request: AdmissionRequest): void {
    const refusal = this.#shareRefusal(request.caller, workOf(request), mount);
    if (refusal) throw refusal;
  }

  /**
   * Returns an error unless the mount is in the share that it names. Without a node, nothing checks
   * this. A node that has not registered since the controller started has unknown shares, but runs nothing.
   */
  misnamedShare({ source, share }: MountRequest, nodeId = ''): MusterError | undefined {
    const node = this.#deps.nodeDirectory.live(nodeId);
    if (share === undefined || !node?.hasRegistered) return undefined;
    if (shareNamesAround(node.shares, source).includes(share)) return undefined;
    return new MusterError(
      'PERMISSION_DENIED',
      `${source} is not in the share ${share} on ${node.name}`,
      {
        suggestion: 'see muster shares list, and deploy again',
      },
    );
  }

  #shareRefusal(
    actor: Actor,
    work: Owned,
    mount: MountRequest,
    nodeId?: string,
  ): MusterError | undefined {
    if (this.#deps.access.may(actor, 'workload.usePrivileges')) return undefined;
    const { name, access } = shareReferenceOf(mount);
    const offers = this.#offersOf(name, nodeId);
    const around = offers.find(({ project }) => project !== undefined);
    if (around && access === 'write') {
      return new MusterError(
        'PERMISSION_DENIED',
        `only admins may write to the share ${around.share}`,
        {
          details: `it contains the files of the project ${around.project}`,
          suggestion: 'have an admin share a directory in it that contains no project',
        },
      );
    }
    const isGranted = this.#coversMount(work, mount);
    const isOpen = offers.length > 0 && offers.every((offer) => offer.isOpen) && !around;
    const isShared = access === 'read' && isOpen && this.#hasDefaultAccess(work, name);
    if (this.#deps.access.may(actor, 'share.mount', { ...shareNamed(name), isGranted, isShared }))
      return undefined;
    const grantee = work.owner;
    const share = shellWords([shareNameOf(name) ?? offers[0]?.share ?? name]);
    const command = `muster shares grant ${share} ${grantee}${access === 'write' ? ' --write' : ''}`;
    const isInactive = this.#deps.identities.roleOfAnyOwner(grantee) === null;
    return new MusterError(
      'PERMISSION_DENIED',
      `using the shared directory ${name} requires a grant or the admin role`,
      {
        details: `${grantee} has no grant for ${access} access to a share that contains it`,
        suggestion: isInactive
          ? `${grantee} is disabled or removed: enable the account, or remove the work and create it again as your own`
          : `an admin can run: ${command}`,
      },
    );
  }

  /**
   * The shares that a source can refer to. A whole share counts, because a symbolic link can lead anywhere
   * in it. Lent nodes count only once work may use their files, so that they cannot block other work.
   */
  #offersOf(source: string, nodeId: string | undefined) {
    const { nodeDirectory, services } = this.#deps;
    return [...nodeDirectory.allLive()].flatMap(({ id, shares, isLent, isUntrusted }) => {
      const share = innermostShareOf(shares, hostPathOf(shares, source) ?? '');
      const mayServe = shareNameOf(source) !== undefined && !isUntrusted;
      const mayRun = nodeId === undefined ? !isLent : id === nodeId;
      if (share === undefined || !(mayServe || mayRun)) return [];
      const project = services.projects.find(({ hosts }) =>
        isInside(hosts?.[id]?.directory ?? '', share),
      );
      // A privileged container may run what it finds in its paths, or follow a link that replaces one.
      const privileged = services.all.find(
        ({ spec }) =>
          spec.host_access?.node_id === id &&
          runningPrivileges(spec).length > 0 &&
          hostMountsOf(spec).some(({ source: path }) => path !== share && isInside(path, share)),
      );
      // An admin who shares exactly the path that a project writes to means to publish it.
      const holdsProjectData = services.projects.some(({ hosts }) =>
        Object.entries(hosts?.[id]?.paths ?? {}).some(
          ([path, access]) => access === 'write' && path !== share && isInside(path, share),
        ),
      );
      return {
        share,
        project: project?.name ?? privileged?.spec.host_access?.project,
        isOpen: !isLent && !holdsProjectData && shares.open_directories?.includes(share),
      };
    });
  }

  /** A revoked grant also ends the access that its holder would have by default. */
  #hasDefaultAccess({ owner }: Owned, source: string): boolean {
    const { access, grants } = this.#deps;
    const isWithdrawn = (name: string) => grants.hasWithdrawn(shareNamed(name), owner, 'read');
    return access.sharing !== 'off' && !enclosingShareNames({ source }).some(isWithdrawn);
  }

  #coversMount(work: Owned, mount: MountRequest): boolean {
    const { access } = shareReferenceOf(mount);
    return enclosingShareNames(mount).some((name) =>
      this.#deps.grants.allows(shareNamed(name), work, access),
    );
  }

  /** Summarises the role and the grants that give an owner access to shares. See `Assignment`. */
  shareRightsOf(owner: string): string {
    const role = this.#deps.identities.roleOfAnyOwner(owner) ?? '';
    const grants = this.#deps.grants.all
      .filter(({ grantee, resource }) => grantee === owner && resource.kind === 'share')
      .map(({ resource, accepted }) => `${accepted} ${resource.name}`);
    return grants.length === 0 ? role : hash('sha256', JSON.stringify([role, grants.toSorted()]));
  }

  /** Whether the caller has a grant on the service. */
  coversService({ principal }: Actor, name: string): boolean {
    const service = this.resourceOf('service', name);
    const grantee = { ...ownedBy(principal), createdAt: 0 };
    return service !== undefined && this.#deps.grants.allows(service, grantee, 'read');
  }

  /** Whether the task is a replica of a service on which the caller has a grant. */
  coversReplica(caller: Actor, { spec, group }: Pick<TaskRecord, 'spec' | 'group'>): boolean {
    const service = this.#deps.services.find(spec.name);
    return (
      service !== undefined && service.id === group?.id && this.coversService(caller, service.name)
    );
  }

  /** Returns the facts that the access rules read about a reference to `target`. */
  useOf(
    target: Owned,
    reference: Reference<keyof typeof specFields>,
    request: AdmissionRequest,
  ): Use {
    return {
      ...target,
      work: request.work,
      isGranted: this.isGranted(reference, request),
      isAlreadyUsed: request.alreadyUses?.(specFields[reference.kind], reference.name) ?? false,
    };
  }

  /** The error for a caller who may not use another owner's secret or volume. */
  refusal(
    caller: AuthenticatedCaller,
    target: Owned,
    { kind, name, access }: Reference,
  ): MusterError {
    const isReadable =
      access === 'write' && this.isGranted({ kind, name, access: 'read' }, { caller });
    return new MusterError(
      'PERMISSION_DENIED',
      `using the ${kind} ${name} requires a grant or the admin role`,
      {
        details: `the ${kind} belongs to ${target.owner}, and ${caller.principal.actor} has no accepted grant for ${access} access`,
        suggestion: isReadable
          ? `mount the whole volume read-only with --volume ${name}:PATH:ro, or get a grant with --write`
          : `choose another name, get a grant from the owner, or accept a pending grant with: muster ${kind}s accept ${name}`,
      },
    );
  }

  /** Returns a reference in the spec for which the grant to the work's owner was revoked or reduced. */
  revokedReference(work: Owned, spec: TaskSpec): Reference | undefined {
    const { access, grants, identities } = this.#deps;
    const submitted = submittedSpecOf(spec);
    const shares = [...new Set([submitted, taskSpecOf(submitted)])]
      .flatMap(hostMountsOf)
      .filter((mount) => mount.project === undefined && !this.#coversMount(work, mount))
      .flatMap((mount) =>
        enclosingShareNames(mount).map((name) => ({ ...shareReferenceOf(mount), name })),
      );
    return [...referencesOf(submitted), ...shares].find((reference) => {
      const resource = this.resourceOf(reference.kind, reference.name);
      if (!resource || !grants.hasWithdrawn(resource, work.owner, reference.access)) return false;
      const role = placementRole(spec, identities.roleOfAnyOwner(work.owner) ?? 'submitter');
      return !access.may(access.ownerOf(work, role), 'grant.ignoreRevocation', resource);
    });
  }
}

export function hostPathTerms(
  granted: GrantedAccess,
  services: Pick<Services, 'all' | 'projects'>,
  task: TaskRecord,
  nodeId: string,
): HostPathTerms {
  const refused = hostMountsOf(task.spec).flatMap((mount) => {
    const refusal = granted.hostPathRefusal(task, task.spec, mount, nodeId);
    return refusal ? [{ ...mount, refusal }] : [];
  });
  const error = refused.find(({ optional }) => !optional)?.refusal;
  const omitted = refused.flatMap(({ optional, target }) => (optional ? target : []));
  const unlocked = task.spec.host_access ? unlockedPathsOf(services.projects, nodeId) : [];
  const users = hostMountsOf(task.spec)
    .filter(({ project }) => project === undefined)
    .map((mount) => [mount.target, granted.shareUserOf(task, task.spec, mount, nodeId)] as const);
  return {
    existing: existingPathsOf(services.all, task, nodeId),
    ...(users.length > 0 && { users: Object.fromEntries(users) }),
    ...(unlocked.length > 0 && { unlocked }),
    ...(omitted.length > 0 && { omitted }),
    ...(error && { refusal: `${error.message}; ${error.suggestion}` }),
  };
}

export interface Workloads extends WorkSources {
  readonly granted: GrantedAccess;
}

function revocationIn(granted: GrantedAccess): ReasonToStop {
  return (work) => {
    const revoked = granted.revokedReference(work, work.spec);
    return revoked && `the grant on the ${revoked.kind} ${revoked.name} was revoked`;
  };
}

/** Drops the version history if the previous version relies on a revoked grant. */
export function withoutRevokedVersions(
  granted: GrantedAccess,
  service: ServiceRecord,
): ServiceRecord {
  return withoutForbiddenVersions(service, revocationIn(granted));
}

/** Stops the work of these owners that relies on a revoked grant. See `stopWork`. */
export function stopRevokedWork(
  workloads: Workloads,
  owners: ReadonlySet<string>,
): Promise<string[]> {
  return stopWork(workloads, owners, revocationIn(workloads.granted));
}

/** Returns the names of the shares that could contain a mount: its `share`, its source and each parent. */
function enclosingShareNames({ source, share }: MountRequest): readonly string[] {
  const parts = source.split('/');
  const names = parts.map((_, at) => parts.slice(0, at + 1).join('/') || '/');
  // A source with a name can be on another node, so a node that ignores `misnamedShare` could mount it.
  return share !== undefined && shareNameOf(source) === undefined ? [...names, share] : names;
}
