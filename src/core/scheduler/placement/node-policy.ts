/**
 * Applies the policy that a machine's owner sets: whose tasks may run there, and who may use the
 * host network. The checks depend on the isolation level and network that a task would get, so
 * those are chosen here too. The scheduler runs the checks to choose a node, and the node repeats
 * them for each assignment.
 */

import type { NodePolicy } from '../../../domain/nodes/policy.ts';
import { type ApiRole, hasRole } from '../../../domain/roles.ts';
import {
  type IsolationLevel,
  isAtLeast,
  isSandboxed,
  levelNumber,
} from '../../../domain/runtimes/isolation.ts';
import {
  hostNetworkRefusal,
  type NetworkFeature,
  type NetworkMode,
} from '../../../domain/runtimes/network-mode.ts';
import { hasRestrictedPort } from '../../../domain/tasks/port-spec.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { runtimeFor } from '../../../execution/runtimes/model/runtimes.ts';

/** Assumed for a node that reports no policy. */
export const defaultPolicy: NodePolicy = {
  min_role: 'submitter',
  host_network: 'permitted',
  allow_unisolated: false,
  network_features: [],
};

/** The network access that a task requests. */
export interface NetworkDemand {
  readonly isHost: boolean;
  /**
   * Whether the task needs outbound access in a sandbox. The next field is the same for a
   * container.
   */
  readonly isOutboundInSandbox: boolean;
  readonly isOutboundInContainer: boolean;
  readonly hasPorts: boolean;
  readonly isPublished: boolean;
  readonly hasLinks: boolean;
  /** Whether the task's ports must be reachable only through Muster, which excludes the host network. */
  readonly needsIsolation: boolean;
  readonly isInProject?: boolean;
}

/** The part of a task's `Demand` that a policy applies to. */
export interface PolicyDemand {
  /** The role of the task's owner. */
  readonly role: ApiRole;
  /** See `TaskOwner`. */
  readonly hasHostNetwork?: boolean;
  /** Acceptable isolation levels. Null means the node's highest level, up to sandbox. */
  readonly isolationLevels: readonly IsolationLevel[] | null;
  /** Null if the task requests no network access. */
  readonly network: NetworkDemand | null;
}

/** Returns the network access that a spec requests, or null if it requests none. */
export function networkDemandOf(spec: TaskSpec): NetworkDemand | null {
  const { network, host_network: isHost = false, image } = spec;
  const hasPorts = spec.ports !== undefined;
  const hasLinks = spec.links !== undefined;
  const isPublished = hasPorts && Object.values(spec.ports ?? {}).some((port) => port.publish);
  const needsIsolation = hasPorts && (spec.host_network === false || hasRestrictedPort(spec));
  if (spec.project_network !== undefined) {
    const isOutbound = network !== false && spec.project_network.internal !== true;
    const outbound = { isOutboundInSandbox: isOutbound, isOutboundInContainer: isOutbound };
    return {
      isHost,
      ...outbound,
      hasPorts,
      isPublished,
      hasLinks,
      needsIsolation,
      isInProject: true,
    };
  }
  if (!network && !isHost && !hasPorts && !hasLinks) return null;
  return {
    isHost,
    // Servers in images expect outbound access, because Docker and Podman always provide it.
    isOutboundInSandbox: network ?? (hasPorts && image !== undefined),
    isOutboundInContainer: hasPorts || (network ?? hasLinks),
    hasPorts,
    isPublished,
    hasLinks,
    needsIsolation,
  };
}

/** Whether a task needs a network besides its own loopback. Without a sandbox, it then gets the host's. */
export const usesNetwork = (spec: TaskSpec): boolean => networkDemandOf(spec) !== null;

/** What a node offers. A `Candidate` is one. */
interface LevelOffer {
  readonly isolationLevels: Iterable<IsolationLevel>;
  readonly policy: Pick<NodePolicy, 'lacks_engine_egress'>;
}

/**
 * Returns the level at which a node runs a task: the highest acceptable one that it offers. An engine that
 * lacks the task's network is the last resort.
 */
export function chooseLevel(
  { isolationLevels: offered, policy }: LevelOffer,
  { isolationLevels: acceptable, network }: Pick<PolicyDemand, 'isolationLevels' | 'network'>,
): IsolationLevel {
  const needsEgress = network?.isOutboundInContainer && !network.isHost && !network.isInProject;
  const rank = (level: IsolationLevel) =>
    level === 'container' && needsEgress && policy.lacks_engine_egress ? 0 : levelNumber(level);
  let best: IsolationLevel = 'none';
  for (const level of offered) {
    const isAcceptable = acceptable?.includes(level) ?? isAtLeast('sandbox', level);
    if (isAcceptable && rank(level) >= rank(best)) best = level;
  }
  return best;
}

/**
 * Returns the network in which a node runs a task. If the node cannot create the isolated network
 * that the task needs, the result is `host`. `networkRefusal` then decides whether the task may use
 * the host network.
 */
export function chooseNetwork(
  demand: NetworkDemand | null,
  level: IsolationLevel,
  features: readonly NetworkFeature[],
): NetworkMode {
  const { network } = runtimeFor(level);
  if (network === 'host' || demand?.isHost) return 'host';
  if (demand === null) return 'none';
  if (network === 'engine' || demand.isInProject)
    return demand.isOutboundInContainer ? 'outbound' : 'none';
  if ((demand.hasPorts || demand.hasLinks) && !features.includes('ports')) return 'host';
  if (!demand.isOutboundInSandbox) return 'none';
  return features.includes('outbound') ? 'outbound' : 'host';
}

/** Returns why the node does not run tasks of an owner with this role, or null if it does. */
export function roleRefusal({ min_role: minRole }: NodePolicy, role: ApiRole): string | null {
  // `submitter` is the lowest setting and accepts every task. This includes tasks whose owner was
  // demoted to viewer after submitting them.
  if (minRole === 'submitter' || hasRole(role, minRole)) return null;
  return 'the node runs only tasks of the admin role, which is the default for a controller that was started without root; its owner can set worker.min_role = "submitter"';
}

/**
 * Checks whether the node's policy allows the network in which the task would run there. Returns
 * the reason if it does not, otherwise null.
 */
export function networkRefusal(
  policy: NodePolicy,
  levels: Iterable<IsolationLevel>,
  { network, role, hasHostNetwork = false, isolationLevels: acceptable }: PolicyDemand,
): string | null {
  // A node without a sandbox, such as a phone, cannot keep any task off its network. It still runs
  // tasks that request no network access, unless its owner forbids the host network.
  if (network === null && policy.host_network !== 'forbid') return null;
  // Such a task runs nowhere, which the rule `isolation` reports.
  if (acceptable?.length === 0) return null;
  const level = chooseLevel(
    { isolationLevels: levels, policy },
    { isolationLevels: acceptable, network },
  );
  if (chooseNetwork(network, level, policy.network_features) !== 'host') return null;
  const cannotCreate = 'the node cannot create a network for the task (run muster doctor on it)';
  if (network?.hasLinks) return `${cannotCreate}, and links do not work on the host network`;
  if (network?.needsIsolation) {
    const remedy = isolationRemedy(network, level, policy.network_features);
    return `the ports would be open on the node's network, which bypasses --auth, --expose or the address of --publish: ${remedy}`;
  }
  if (network?.isPublished && !network.isHost) {
    const remedy = isolationRemedy(network, level, policy.network_features);
    return `clients of the published port would appear to come from 127.0.0.1, which many servers trust: ${remedy}; or accept that with --host-network`;
  }
  const refusal = hostNetworkRefusal(policy.host_network, role === 'admin' || hasHostNetwork);
  if (refusal === null || network?.isHost) return refusal;
  const cause = !isSandboxed(level) ? 'the task would run without a sandbox' : cannotCreate;
  return `${cause}, and ${refusal}`;
}

/** Whether the node refuses the task's network only because its owner lacks an admin's permission. */
export function lacksHostNetworkPermission(
  policy: NodePolicy,
  levels: ReadonlySet<IsolationLevel> | readonly IsolationLevel[],
  demand: PolicyDemand,
): boolean {
  return (
    networkRefusal(policy, levels, demand) !== null &&
    networkRefusal(policy, levels, { ...demand, hasHostNetwork: true }) === null
  );
}

/** Returns what must change so that a task for which `chooseNetwork` returns `host` gets its own network. */
function isolationRemedy(
  { isHost }: NetworkDemand,
  level: IsolationLevel,
  features: readonly NetworkFeature[],
): string {
  if (isHost) return 'remove --host-network';
  if (!isSandboxed(level))
    return 'use --isolation sandbox, on a node that has bubblewrap and was started as root (sudo muster setup)';
  if (features.includes('ports'))
    return 'install slirp4netns and iproute2 on the node: sudo muster setup';
  const orProject = features.includes('projects') ? ', or deploy an image from a Compose file' : '';
  return `use a node that was started as root (sudo muster setup)${orProject}`;
}
