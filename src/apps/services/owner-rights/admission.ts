/** The admission step that limits stored work to the rights of its owner, for every caller. */

import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import type { CheckStep } from '../../../core/tasks/admission/admission.ts';
import { isSandboxed } from '../../../domain/runtimes/isolation.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { privilegedReasons } from '../../../execution/runtimes/engine/model/privileges.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Owned } from '../../../lib/principals.ts';
import { referencesOf, type SpecUsersDeps } from '../controller/spec-references.ts';
import type { GrantedAccess } from '../grants/controller.ts';
import { workloadsOf } from '../projects/admission.ts';

interface OwnerRightsDeps extends SpecUsersDeps {
  readonly granted: GrantedAccess;
  readonly identities: Pick<Identities, 'lastingRoleOf'>;
}

/**
 * Lists what a spec uses beyond the rights of the work's owner, who can enter the work. Placement checks the
 * rights that depend on a node: the runtime, the host network and shares.
 */
export function excessOf(deps: OwnerRightsDeps, work: Owned, spec: TaskSpec): readonly string[] {
  const { granted, identities } = deps;
  if (identities.lastingRoleOf(work) === 'admin') return [];
  const isForeign = (other: Owned | undefined) =>
    other !== undefined && other.ownerId !== work.ownerId;
  const { isolation = 'sandbox', project_network: network } = spec;
  return [
    ...privilegedReasons(spec),
    ...(spec.host_access ? ['host access'] : []),
    ...(isSandboxed(isolation) ? [] : [`isolation ${isolation}`]),
    ...(network && workloadsOf(deps, network.project).some(isForeign)
      ? [`the network of ${network.project}`]
      : []),
    ...referencesOf(spec)
      .filter(
        (it) => isForeign(granted.resourceOf(it.kind, it.name)) && !granted.isGrantedTo(work, it),
      )
      .map(({ kind, name }) => `the ${kind} ${name}`),
  ];
}

export function checkOwnerRights(deps: OwnerRightsDeps): CheckStep {
  return (spec, { work }) => {
    const excess = work ? excessOf(deps, work, spec) : [];
    if (!work || excess.length === 0) return;
    throw new MusterError(
      'CONFLICT',
      `the work of ${work.owner} may not use ${excess.join(', ')}`,
      {
        details: 'work has at most the rights of its owner',
        suggestion:
          'remove those settings, grant the resources to the owner, or remove the work and create it again as an admin',
      },
    );
  };
}
