/** The admission steps for project networks, and for the privileged workloads that can be in them. */
import type { Authoriser } from '../../../cluster/access/controller.ts';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import { type CheckStep } from '../../../core/tasks/admission/admission.ts';
import { sharedProjectOf, sharedProjectPrefix } from '../../../domain/runtimes/project-network.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { privilegedReasons } from '../../../execution/runtimes/engine/model/privileges.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Owned } from '../../../lib/principals.ts';
import { type SpecUsersDeps } from '../controller/spec-references.ts';

interface NetworkStepDeps extends SpecUsersDeps {
  readonly access: Authoriser;
  readonly identities: Pick<Identities, 'lastingRoleOf'>;
}

/** Only the planner may set these fields, which give access to the files of a service. */
export function withoutContainerId(spec: TaskSpec): TaskSpec {
  const { container_id: id, layer_id: layerId, data_volume: volume, ...rest } = spec;
  return (id ?? layerId ?? volume) === undefined ? spec : rest;
}

export function checkProjectNetwork(deps: NetworkStepDeps): CheckStep {
  const { access, identities, services } = deps;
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
    const owner = work ? access.ownerOf(work, identities.lastingRoleOf(work)) : caller;
    const intruder = [
      ...services.all.filter((it) => it.project?.name === project),
      ...members,
    ].find((member) => !access.may(owner, 'project.join', member));
    if (intruder === undefined) return;
    // A higher role would not help a caller who can already manage the other user's work.
    const code = access.may(caller, 'project.manage', intruder) ? 'CONFLICT' : 'PERMISSION_DENIED';
    throw new MusterError(code, `you may not join the network of the project ${project}`, {
      details: `the network is used by ${intruder.owner}`,
      suggestion: 'choose another project name, or have that work removed',
    });
  };
}

export function checkPrivileges({ access }: Pick<NetworkStepDeps, 'access'>): CheckStep {
  return (spec, { caller }) => {
    const reasons = privilegedReasons(spec);
    if (reasons.length === 0 || access.may(caller, 'workload.usePrivileges')) return;
    const { actor, role } = caller.principal;
    throw new MusterError('PERMISSION_DENIED', 'a privileged workload requires the admin role', {
      reason: { code: 'admin_required' },
      details: `${actor} has the role ${role}, and the workload uses: ${reasons.join(', ')}`,
      suggestion: 'ask an admin to do this, or remove those settings',
    });
  };
}

export function checkHostAccess({ access }: Pick<NetworkStepDeps, 'access'>): CheckStep {
  return (spec, { caller }) => {
    if (!spec.host_access || access.may(caller, 'workload.usePrivileges')) return;
    throw new MusterError('PERMISSION_DENIED', 'host access requires the admin role', {
      reason: { code: 'admin_required' },
      suggestion: 'use a volume or a share, or ask an admin to do this',
    });
  };
}

/** An image build has ended before its service joins the network. */
export function runningPrivileges(spec: TaskSpec): readonly string[] {
  return privilegedReasons({ ...spec, build: undefined });
}

/** Yields everything that is in the network, or can start a task in it without another check. */
export function* workloadsOf(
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
