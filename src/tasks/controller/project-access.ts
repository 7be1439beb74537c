/** Decides who may join the network of a project. */
import { MusterError } from '../../lib/errors.ts';
import type { TaskSpec } from '../model/spec.ts';
import type { SpecUsersDeps } from './spec-references.ts';

interface Owned {
  readonly owner: string;
  readonly createdAt: number;
}

export interface ProjectCaller {
  readonly isOperator: boolean;
  /** Whether the caller owns the resource. */
  owns(resource: Owned): boolean;
  /** Whether the resource's owner is the caller or an operator. */
  trusts(resource: Owned): boolean;
}

/**
 * Throws unless the caller may add a member to the project's network. The project's owner and operators
 * may. Any user can claim a free project name, so the network must also have no member of another user.
 * Otherwise an attacker could join first and wait for the project.
 * @param holder The existing service or schedule that the member belongs to, if any.
 */
export function checkProjectAccess(
  deps: SpecUsersDeps,
  project: string,
  caller: ProjectCaller,
  holder: Owned | undefined,
): void {
  const members = [...membersOf(deps, project)];
  const [first] = deps.services.all
    .filter((service) => service.project?.name === project)
    .toSorted((a, b) => a.createdAt - b.createdAt);
  // An operator may change work whose owner is already a member of the network, because that owner
  // gains no new access.
  const isMember = holder && members.some(({ owner }) => owner === holder.owner);
  if (isMember && caller.isOperator) return;
  // Owning the project is not enough, because any user can create a project with the name of an
  // existing network. The caller must also own a member.
  const ownsProject = first && caller.owns(first) && members.some((member) => caller.owns(member));
  if (ownsProject && (!holder || caller.trusts(holder))) return;
  const intruder = [...(first ? [first] : []), ...members].find((member) => {
    if (!caller.isOperator) return !caller.owns(member);
    if (holder && !caller.trusts(holder)) return member.owner !== holder.owner;
    return !caller.trusts(member) && member.owner !== first?.owner;
  });
  if (intruder === undefined) return;
  const code = caller.isOperator ? 'CONFLICT' : 'PERMISSION_DENIED';
  throw new MusterError(code, `you may not join the network of the project ${project}`, {
    details: `the network is used by ${intruder.owner}`,
    suggestion: 'choose another project name',
  });
}

/** Yields everything that is in the network, or can start a task in it without another check. */
export function* membersOf(
  { services, groups, schedules, tasks }: SpecUsersDeps,
  project: string,
): Generator<Owned & { readonly spec: TaskSpec }> {
  const joins = (spec: TaskSpec) => spec.project_network?.project === project;
  for (const service of services.all) {
    if (joins(service.spec)) yield service;
    const rollback = service.isProven ? undefined : service.earlier[0]?.spec;
    if (rollback && joins(rollback)) yield { ...service, spec: rollback };
  }
  for (const creator of [...groups.unfinished(), ...schedules.all])
    if (joins(creator.spec)) yield creator;
  for (const task of tasks.activeTasks()) if (joins(task.spec)) yield task;
}
