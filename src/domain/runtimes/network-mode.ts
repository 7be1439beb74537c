/** The networks in which an attempt can run, and the machine owner's rule for the host network. */

import { userOfActor } from '../roles.ts';

/**
 * - `none`: the attempt's own network namespace, with only a loopback device.
 * - `outbound`: its own namespace with outbound access. The host's loopback addresses and abstract
 *   sockets are unreachable.
 * - `host`: the host's namespace. An attempt without a sandbox always runs there.
 */
export const networkModes = ['none', 'outbound', 'host'] as const;
export type NetworkMode = (typeof networkModes)[number];

/**
 * What a node can provide to a sandbox that has its own network namespace: outbound access, port
 * mappings and links, and project networks. Containers always have the first two.
 */
export const networkFeatures = ['outbound', 'ports', 'projects'] as const;
export type NetworkFeature = (typeof networkFeatures)[number];

/** The values of the setting `worker.host_network`: whose tasks may use the host network. */
export const hostNetworkRules = ['everyone', 'permitted', 'forbid'] as const;
export type HostNetworkRule = (typeof hostNetworkRules)[number];

/**
 * Parses the value of `worker.host_network`. Validation excludes unknown values, but one would mean
 * `forbid`.
 */
export function hostNetworkRuleOf(text: string): HostNetworkRule {
  return hostNetworkRules.find((rule) => rule === text) ?? 'forbid';
}

const hostNetworkNotPermitted =
  'the host network requires permission (muster users limit USER --host-network), unless the node sets worker.host_network = "everyone"';

/**
 * Returns why the machine's owner does not let a task use the host network, or null if it may.
 * @param isPermitted Whether the task's owner is an admin, or has an admin's permission.
 */
export function hostNetworkRefusal(rule: HostNetworkRule, isPermitted: boolean): string | null {
  if (rule === 'forbid') return "the node's owner forbids the host network (worker.host_network)";
  if (rule === 'everyone' || isPermitted) return null;
  return hostNetworkNotPermitted;
}

export const protocols = ['tcp', 'udp'] as const;
export type Protocol = (typeof protocols)[number];

/** The command with which an admin permits the host network for an actor such as `user:ben`. */
export const hostNetworkCommand = (actor = ''): string =>
  `muster users limit ${userOfActor(actor) ?? 'USER'} --host-network`;
