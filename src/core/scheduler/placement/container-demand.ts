/** Decides whether a node can apply a task's container settings, and may run it if it is privileged. */

import { hasRole } from '../../../domain/roles.ts';
import type { ContainerOptions } from '../../../domain/runtimes/container-options.ts';
import { type OciFeature, ociRequirements } from '../../../domain/runtimes/oci-features.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { privilegedReasons } from '../../../execution/runtimes/engine/model/privileges.ts';
import { runtimeFor } from '../../../execution/runtimes/model/runtimes.ts';
import type { Candidate } from './candidate.ts';
import { chooseLevel, type PolicyDemand } from './node-policy.ts';

export interface ContainerDemand {
  /** What a node needs if it runs the task without a container engine. */
  readonly ociFeatures: readonly OciFeature[];
  /** The names of the task's container settings. */
  readonly settings: readonly string[];
  readonly isPrivileged: boolean;
}

interface Demanded extends Pick<PolicyDemand, 'role' | 'isolationLevels' | 'network'> {
  readonly container: ContainerDemand | null;
}

/** Returns null if the task has no container settings and is not privileged. */
export function containerDemandOf(spec: TaskSpec): ContainerDemand | null {
  if (spec.image === undefined) return null;
  const isPrivileged = privilegedReasons(spec).length > 0;
  if (spec.container === undefined && !isPrivileged) return null;
  return {
    ociFeatures: ociFeaturesOf(spec.container ?? {}),
    settings: Object.keys(spec.container ?? {}),
    isPrivileged,
  };
}

/** Returns why the node cannot apply the container settings, or null if it can. */
export function containerRefusal(node: Candidate, demand: Demanded): string | null {
  // Without an acceptable level, the rule `isolation` reports the cause.
  if (demand.container === null || demand.isolationLevels?.length === 0) return null;
  const level = chooseLevel(node, demand);
  if (runtimeFor(level).takesContainerSettings) return null;
  // Otherwise the node needs an OCI runtime.
  const { oci_features: available = [] } = node.policy;
  const missing = demand.container.ociFeatures.find((name) => !available.includes(name));
  if (missing === undefined) return null;
  const engines = demand.isolationLevels?.includes('container') ? 'Docker, Podman or ' : '';
  if (missing === 'container')
    return `container settings (${demand.container.settings.join(', ') || 'privileges'}) need ${engines}${ociRequirements[missing]}: remove them, or run sudo muster setup on the node`;
  return `container settings need ${engines}${ociRequirements[missing]}: run muster doctor on the node`;
}

function ociFeaturesOf({ init, tty }: ContainerOptions): OciFeature[] {
  return ['container', ...(init ? (['init'] as const) : []), ...(tty ? (['tty'] as const) : [])];
}

/** Returns why the task may not run on the node with its privileges, or null if it may. */
export function privilegeRefusal(node: Candidate, { container, role }: Demanded): string | null {
  if (!container?.isPrivileged) return null;
  if (!hasRole(role, 'admin')) return 'the owner of a privileged workload must have the admin role';
  return node.isLent ? lentRule : null;
}

export const lentRule = 'the node is lent, and allows no host paths, privileges or builds';

/** Whether a spec needs a managed node. */
export function usesHost(spec: TaskSpec): boolean {
  return (
    privilegedReasons(spec).length > 0 ||
    hostMountsOf(spec).some(({ project }) => project !== undefined)
  );
}
