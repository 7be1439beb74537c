/** Controller module that stops the work whose owner has lost the admin role or the host network. */

import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import type { Owned } from '../../../lib/principals.ts';
import type { ControllerModule } from '../../../platform/controller.ts';
import { stopWork } from '../controller/owned-work.ts';
import type { Workloads } from '../grants/controller.ts';
import { excessOf } from './admission.ts';

interface OwnerRightsModule extends ControllerModule {
  /** Stops the work of these owners that exceeds their rights. A cancelled replica is replaced. */
  enforce(owners: ReadonlySet<string>): Promise<void>;
}

export function ownerRightsModule(
  deps: Workloads & { readonly identities: Identities },
): OwnerRightsModule {
  const {
    identities,
    queue: { dispatcher: tasks },
  } = deps;
  /** PAM can demote a user while the controller starts, before the work is loaded. */
  let early: string[] | undefined = [];

  function reasonToStop(work: Owned & { readonly id: string; readonly spec: TaskSpec }) {
    const { id, owner, spec } = work;
    // A disabled or removed owner cannot enter the work.
    if ((identities.roleOfAnyOwner(owner) ?? 'admin') === 'admin') return undefined;
    const { isAdmin, hasHostNetwork } = tasks.rightsOf(id);
    if (isAdmin || excessOf({ ...deps, tasks }, work, spec).length > 0)
      return `${owner} is no longer an admin`;
    return spec.host_network && hasHostNetwork && !identities.hasHostNetwork(owner)
      ? `${owner} may no longer use the host network`
      : undefined;
  }

  async function enforce(owners: ReadonlySet<string>): Promise<void> {
    if (early) early.push(...owners);
    else await stopWork(deps, owners, reasonToStop);
  }

  return {
    enforce,
    async start() {
      // The previous controller may have failed after it stored a demotion, but before it stopped the work.
      const owners = new Set(early);
      for (const { owner, assignedRole } of tasks.activeTasks())
        if (assignedRole === 'admin') owners.add(owner);
      early = undefined;
      await enforce(owners);
    },
  };
}
