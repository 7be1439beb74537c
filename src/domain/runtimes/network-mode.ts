/** The networks in which an attempt can run, and the machine owner's rule for the host network. */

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
export const hostNetworkRules = ['everyone', 'operators', 'forbid'] as const;
export type HostNetworkRule = (typeof hostNetworkRules)[number];

/**
 * Parses the value of `worker.host_network`. Validation excludes unknown values, but one would mean
 * `forbid`.
 */
export function hostNetworkRuleOf(text: string): HostNetworkRule {
  return hostNetworkRules.find((rule) => rule === text) ?? 'forbid';
}

/**
 * Returns why the machine's owner does not let a task use the host network, or null if it may.
 * @param isOperator Whether the task's owner has at least the operator role.
 */
export function hostNetworkRefusal(rule: HostNetworkRule, isOperator: boolean): string | null {
  if (rule === 'forbid') return "the node's owner forbids the host network (worker.host_network)";
  if (rule === 'everyone' || isOperator) return null;
  return 'the host network requires the operator role, unless the node sets worker.host_network = "everyone"';
}

export const protocols = ['tcp', 'udp'] as const;
export type Protocol = (typeof protocols)[number];
