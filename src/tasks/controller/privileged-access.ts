/** Restricts privileged workloads, and the other members of their project networks, to admins. */

import type { Authoriser } from '../../access/controller.ts';
import { privilegedReasons } from '../../drivers/container/model/privileges.ts';
import { MusterError } from '../../lib/errors.ts';
import type { AuthenticatedCaller } from '../../platform/http/api/caller.ts';
import type { TaskSpec } from '../model/spec.ts';
import { membersOf } from './project-access.ts';
import type { SpecUsersDeps } from './spec-references.ts';

/** An image build has ended before its service joins the network. */
function runningPrivileges(spec: TaskSpec): readonly string[] {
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
  for (const member of project === undefined ? [] : membersOf(deps, project)) {
    const reasons = runningPrivileges(member.spec);
    if (reasons.length > 0)
      return `a member of the network of the project ${project} uses: ${reasons.join(', ')}`;
  }
  return undefined;
}

/** Throws PERMISSION_DENIED if there is an `adminReason` and the caller is not an admin. */
export function checkPrivilegedAccess(
  deps: SpecUsersDeps & { readonly access: Authoriser },
  { principal }: AuthenticatedCaller,
  spec: TaskSpec,
): void {
  if (deps.access.may({ principal }, 'workload.usePrivileges')) return;
  const reason = adminReason(deps, spec);
  if (reason === undefined) return;
  throw new MusterError('PERMISSION_DENIED', 'a privileged workload requires the admin role', {
    details: `${principal.actor} has the role ${principal.role}, and ${reason}`,
    suggestion: 'ask an admin to do this, or remove those settings',
  });
}

/**
 * Throws CONFLICT if a privileged workload would join a network in which another user is already waiting.
 * @param isTrusted Whether an owner is an admin, or owns the privileged workload.
 */
export function checkPrivilegedNetwork(
  deps: SpecUsersDeps,
  spec: TaskSpec,
  isTrusted: (owner: string) => boolean,
): void {
  const project = spec.project_network?.project;
  if (project === undefined || runningPrivileges(spec).length === 0) return;
  const intruder = membersOf(deps, project).find(
    ({ owner, spec: { role_max: roleMax = 'admin' } }) => !isTrusted(owner) || roleMax !== 'admin',
  );
  if (intruder === undefined) return;
  throw new MusterError('CONFLICT', `a privileged workload cannot join the network of ${project}`, {
    details: `the network is used by ${intruder.owner}, who is not an admin or used a lower role`,
    suggestion: 'remove that user’s work from the project, or choose another project name',
  });
}
