/**
 * Makes isolation a placement requirement. A task gets less than a sandbox and its own network only if
 * it requests that, if the node's settings allow it, or if it is an admin's task on a managed node.
 */

import { isSandboxed } from '../../../domain/runtimes/isolation.ts';
import type { Candidate } from './candidate.ts';
import { chooseLevel, chooseNetwork, type PolicyDemand } from './node-policy.ts';

/** The setting with which a node runs any work that it cannot isolate. */
export const unisolatedSetting = 'worker.isolation_min = "none"';

/** What a task would lack on a node, although it did not request that. Both imply the host network. */
export type IsolationGap = 'sandbox' | 'network';

const gapText: Readonly<Record<IsolationGap, string>> = {
  sandbox: 'without a sandbox',
  network: 'on the host network',
};

export interface UnisolatedNode {
  readonly name: string;
  readonly gap: IsolationGap;
}

/** A warning names at most this many nodes. */
const namesMax = 3;

/** Returns one warning for each kind of gap. */
export function isolationWarnings(nodes: readonly UnisolatedNode[]): readonly string[] {
  return [...Map.groupBy(nodes, ({ gap }) => gap)].map(([gap, group]) => {
    const names = group.slice(0, namesMax).map(({ name }) => name);
    const others = group.length > namesMax ? ` and ${group.length - namesMax} more` : '';
    return `your work runs ${gapText[gap]} on ${names.join(', ')}${others}, which cannot isolate it; to fix this, run there: sudo muster setup (muster doctor shows the cause; this warning is not repeated)`;
  });
}

type Node = Pick<Candidate, 'isolationLevels' | 'policy'>;
type Needs = Pick<PolicyDemand, 'isolationLevels' | 'network'>;

export function isolationGap(
  { isolationLevels: offered, policy }: Node,
  { isolationLevels: requested, network }: Needs,
): IsolationGap | null {
  // Such a node runs nothing, which the rule `isolation` reports.
  if (offered.size === 0) return null;
  if (requested === null && !offered.has('sandbox')) return 'sandbox';
  if (network === null || network.isHost) return null;
  const level = chooseLevel(
    { isolationLevels: offered, policy },
    { isolationLevels: requested, network },
  );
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
  node: Node & Pick<Candidate, 'isLent'>,
  demand: Needs & Pick<PolicyDemand, 'role'>,
): string | null {
  const gap = gapWithoutConsent(node, demand);
  if (gap === null || (demand.role === 'admin' && !node.isLent)) return null;
  const rule = node.isLent
    ? 'which a lent node does not allow'
    : 'which only the work of admins may';
  return `the task would run ${gapText[gap]}, ${rule}: on the node, run muster doctor to see what is missing, or set ${unisolatedSetting}`;
}
