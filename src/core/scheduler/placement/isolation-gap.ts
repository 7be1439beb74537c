/**
 * Makes isolation a placement requirement. A task gets less than a sandbox and its own network only if
 * it requests that, if the machine's owner has consented, or if its owner started the node.
 */

import { isSandboxed } from '../../../domain/runtimes/isolation.ts';
import type { Candidate } from './candidate.ts';
import { chooseLevel, chooseNetwork, type PolicyDemand } from './node-policy.ts';

/** The command with which a machine's owner consents. */
export const allowUnisolatedCommand = 'muster restart --allow-unisolated';

/** What a task would lack on a node, although it did not request that. Both imply the host network. */
export type IsolationGap = 'sandbox' | 'network';

export const gapText: Readonly<Record<IsolationGap, string>> = {
  sandbox: 'without a sandbox',
  network: 'on the host network',
};

type Node = Pick<Candidate, 'isolationLevels' | 'policy'>;
type Needs = Pick<PolicyDemand, 'isolationLevels' | 'network'>;

/** Identifies the nodes that the owner of a task started. */
export interface Starter {
  /** Equal for owners that started the same nodes. */
  readonly key: string;
  hasStarted(nodeId: string): boolean;
}

export function isolationGap(
  { isolationLevels: offered, policy }: Node,
  { isolationLevels: requested, network }: Needs,
): IsolationGap | null {
  // Such a node runs nothing, which the rule `isolation` reports.
  if (offered.size === 0) return null;
  if (requested === null && !offered.has('sandbox')) return 'sandbox';
  if (network === null || network.isHost) return null;
  const level = chooseLevel(offered, requested);
  if (!isSandboxed(level)) return null;
  return chooseNetwork(network, level, policy.network_features) === 'host' ? 'network' : null;
}

/** Returns the gap, unless the machine's owner has consented to it. */
export function gapWithoutConsent(node: Node, needs: Needs): IsolationGap | null {
  const { allow_unisolated: isAllowed, host_network: rule } = node.policy;
  const gap = isAllowed ? null : isolationGap(node, needs);
  return rule === 'everyone' && gap === 'network' ? null : gap;
}

/** Returns why the node may not run the task with less isolation, or null if it may or need not. */
export function consentRefusal(
  node: Node & Pick<Candidate, 'id'>,
  demand: Needs & { readonly starter: Starter | null },
): string | null {
  const gap = gapWithoutConsent(node, demand);
  if (gap === null || demand.starter?.hasStarted(node.id)) return null;
  return `the task would run ${gapText[gap]}, and the node's owner has not allowed that: on the node, run muster doctor to see what is missing, or ${allowUnisolatedCommand}`;
}
