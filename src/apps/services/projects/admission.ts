/** The admission steps for project networks, and for the privileged workloads that can be in them. */
import type { Authoriser } from '../../../cluster/access/controller.ts';
import {
  type AdmissionRequest,
  type CheckStep,
  workOf,
} from '../../../core/tasks/admission/admission.ts';
import { sharedProjectOf, sharedProjectPrefix } from '../../../domain/runtimes/project-network.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { volumesOf } from '../../../domain/tasks/storage-spec.ts';
import { privilegedReasons } from '../../../execution/runtimes/engine/model/privileges.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Owned } from '../../../lib/principals.ts';
import { type SpecUsersDeps, volumeAccessNeeded } from '../controller/spec-references.ts';
import { type ServiceRecord, usesSecret, usesVolume } from '../model/service.ts';

interface NetworkStepDeps extends SpecUsersDeps {
  readonly access: Authoriser;
}

/** Only the planner may set the id, which gives access to the files of a service's container. */
export function withoutContainerId(spec: TaskSpec): TaskSpec {
  const { container_id: id, ...rest } = spec;
  return id === undefined ? spec : rest;
}

export function checkProjectNetwork(deps: NetworkStepDeps): CheckStep {
  const { access, services } = deps;
  return (spec, { caller, work }) => {
    const project = spec.project_network?.project;
    if (project === undefined) return;
    const members = [...workloadsOf(deps, project)];
    const isShared = project.startsWith(sharedProjectPrefix);
    // Otherwise any user could occupy the router of another before its first use.
    if (
      isShared &&
      members.length === 0 &&
      project !== sharedProjectOf(work?.owner ?? caller.principal.actor)
    ) {
      throw new MusterError(
        'CONFLICT',
        `${project} is reserved for the networks of another owner`,
        {
          suggestion: 'have the owner of the project deploy it, or choose another project name',
        },
      );
    }
    const [founder] = services.all
      .filter(
        (service) =>
          (isShared ? service.spec.project_network?.project : service.project?.name) === project,
      )
      .toSorted((a, b) => a.createdAt - b.createdAt);
    if (access.may(caller, 'project.join', { work, founder, members })) return;
    const intruder = [...(founder ? [founder] : []), ...members].find(
      (member) => !access.may(caller, 'project.shareNetwork', { ...member, work, founder }),
    );
    if (intruder === undefined) return;
    // A higher role would not help a caller who can already manage the other user's work.
    const code = access.may(caller, 'project.manage', intruder) ? 'CONFLICT' : 'PERMISSION_DENIED';
    throw new MusterError(code, `you may not join the network of the project ${project}`, {
      details: `the network is used by ${intruder.owner}`,
      suggestion: 'choose another project name',
    });
  };
}

/** Restricts privileged workloads, and the other members of their project networks. */
export function checkPrivileges(deps: NetworkStepDeps): CheckStep {
  return (spec, { caller }) => {
    if (deps.access.may(caller, 'workload.usePrivileges')) return;
    const reason = adminReason(deps, spec);
    if (reason === undefined) return;
    const { actor, role } = caller.principal;
    throw new MusterError('PERMISSION_DENIED', 'a privileged workload requires the admin role', {
      reason: { code: 'admin_required' },
      details: `${actor} has the role ${role}, and ${reason}`,
      suggestion: 'ask an admin to do this, or remove those settings',
    });
  };
}

/** Keeps a privileged workload out of a network in which another user is already waiting. */
export function checkPrivilegedNetwork(deps: NetworkStepDeps): CheckStep {
  return (spec, request) => {
    const project = spec.project_network?.project;
    if (project === undefined || runningPrivileges(spec).length === 0) return;
    const intruder = workloadsOf(deps, project).find((member) => {
      const facts = { ...member, work: workOf(request), roleCap: member.spec.role_max };
      return !deps.access.may(request.caller, 'project.exposePrivileges', facts);
    });
    if (intruder === undefined) return;
    throw new MusterError(
      'CONFLICT',
      `a privileged workload cannot join the network of ${project}`,
      {
        details: `the network is used by ${intruder.owner}, who is not an admin or used a lower role`,
        suggestion: 'remove that user’s work from the project, or choose another project name',
      },
    );
  };
}

type HostAccessDeps = Pick<NetworkStepDeps, 'services' | 'access'>;

/**
 * Reserves a project with privileges or host paths for admins, including its network and volumes. Even in the
 * project's own directory, a container can leave files that give root on the node.
 */
export function checkHostAccess(deps: HostAccessDeps): CheckStep {
  return (spec, request) => {
    if (spec.host_access && !deps.access.may(request.caller, 'workload.usePrivileges'))
      throw adminsOnly(spec.host_access.project);
    if (spec.lifetime === 'service') checkServiceRemoval(deps, spec.name ?? '', request);
    const network = spec.project_network?.project;
    if (network === undefined && spec.volumes === undefined) return;
    // Even a read-only mount fills an empty volume with the files of its image.
    const written = volumesOf(spec).filter(
      ({ name, no_copy: noCopy }) =>
        volumeAccessNeeded(spec, name) === 'write' || (spec.image !== undefined && !noCopy),
    );
    protect(
      deps,
      request,
      (service) =>
        (network !== undefined && service.spec.project_network?.project === network) ||
        written.some(({ name }) => usesVolume(service, name)),
    );
  };
}

/** Like `checkHostAccess`, for a new value of a secret. */
export function checkSecretChange(
  deps: HostAccessDeps,
  name: string,
  request: AdmissionRequest,
): void {
  protect(deps, request, (service) => usesSecret(service, name));
}

/** Like `checkHostAccess`, for reading or granting another owner's secret, which may be a way to sign in. */
export function checkSecretUse(
  deps: HostAccessDeps,
  secret: Owned & { readonly name: string },
  request: AdmissionRequest,
): void {
  if (!deps.access.owns(request.caller, secret)) checkSecretChange(deps, secret.name, request);
}

/** Like `checkSecretUse`, for reading, copying or granting another owner's volume. */
export function checkVolumeUse(
  deps: HostAccessDeps,
  volume: Owned & { readonly name: string },
  request: AdmissionRequest,
): void {
  if (!deps.access.owns(request.caller, volume))
    protect(deps, request, (service) => usesVolume(service, volume.name));
}

/** Like `checkHostAccess`, for removing or replacing a service, which would end that protection. */
export function checkServiceRemoval(
  deps: HostAccessDeps,
  name: string,
  request: AdmissionRequest,
): void {
  protect(deps, request, (service) => service.name === name);
}

/** Throws unless the caller is an admin, if an affected service belongs to a project with host access. */
function protect(
  { services, access }: HostAccessDeps,
  { caller }: AdmissionRequest,
  isAffected: (service: ServiceRecord) => boolean,
): void {
  if (access.may(caller, 'workload.usePrivileges')) return;
  const projects = new Set(
    services.all.flatMap(({ spec }) =>
      spec.host_access && (spec.host_access.node_id || runningPrivileges(spec).length > 0)
        ? spec.host_access.project
        : [],
    ),
  );
  for (const service of projects.size > 0 ? services.all : []) {
    const project = service.spec.host_access?.project ?? service.project?.name ?? '';
    if (projects.has(project) && isAffected(service)) throw adminsOnly(project);
  }
}

function adminsOnly(project: string): MusterError {
  return new MusterError(
    'PERMISSION_DENIED',
    `only admins can change or enter the project ${project}, which has host access`,
    {
      reason: { code: 'admin_required' },
      suggestion: 'ask an admin to do this',
    },
  );
}

/** An image build has ended before its service joins the network. */
export function runningPrivileges(spec: TaskSpec): readonly string[] {
  return privilegedReasons({ ...spec, build: undefined });
}

/**
 * Describes why only admins may control the workload, or returns undefined. A privileged container trusts
 * its project's network: a proxy for the Docker socket, for example, gives root to every member.
 */
export function adminReason(deps: SpecUsersDeps, spec: TaskSpec): string | undefined {
  const own = privilegedReasons(spec);
  if (own.length > 0) return `the workload uses: ${own.join(', ')}`;
  const project = spec.project_network?.project;
  for (const member of project === undefined ? [] : workloadsOf(deps, project)) {
    const reasons = runningPrivileges(member.spec);
    if (reasons.length > 0)
      return `a member of the network of the project ${project} uses: ${reasons.join(', ')}`;
  }
  return undefined;
}

/** Yields everything that is in the network, or can start a task in it without another check. */
function* workloadsOf(
  { services, arrays, schedules, tasks }: SpecUsersDeps,
  project: string,
): Generator<Owned & { readonly spec: TaskSpec }> {
  const joins = (spec: TaskSpec) => spec.project_network?.project === project;
  for (const service of services.all) {
    if (joins(service.spec)) yield service;
    const rollback = service.isProven ? undefined : service.earlier[0]?.spec;
    if (rollback && joins(rollback)) yield { ...service, spec: rollback };
  }
  for (const creator of [...arrays.unfinished(), ...schedules.all])
    if (joins(creator.spec)) yield creator;
  for (const task of tasks.activeTasks()) if (joins(task.spec)) yield task;
}
