/**
 * Makes isolation a placement requirement. A task gets less than a sandbox and its own network only if
 * it requests that, if the node's settings allow it, or if it is an admin's task on a managed node.
 * Without a sandbox, even an admin's task needs Landlock or the consent of the machine's owner.
 */

import { isSandboxed } from '../../../domain/runtimes/isolation.ts';
import type { Candidate } from './candidate.ts';
import { chooseLevel, chooseNetwork, type PolicyDemand } from './node-policy.ts';

/** The setting with which a node runs any work that it cannot isolate. */
export const unisolatedSetting = 'worker.isolation_min = "none"';

/** The two ways in which the owner of a machine without confinement can let it run the tasks of admins. */
export const unconfinedRemedies =
  'on Linux, run sudo muster setup; or, to let tasks use the files of the node’s user, set worker.allow_unconfined = "on" in muster.toml and run muster system restart';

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
  const level = chooseLevel(
    { isolationLevels: offered, policy },
    { isolationLevels: requested, network },
  );
  // Without root, a task outside a sandbox is the node's user, so a request does not suffice.
  const isImposed = requested === null || (policy.is_rootless && !isSandboxed(level));
  if (isImposed && !offered.has('sandbox')) return 'sandbox';
  if (network === null || network.isHost) return null;
  if (!isSandboxed(level)) return null;
  return chooseNetwork(network, level, policy.network_features) === 'host' ? 'network' : null;
}

/** Returns the gap, unless the machine's owner has consented to it. */
export function gapWithoutConsent(node: Node, needs: Needs): IsolationGap | null {
  const { allow_unisolated: isAllowed, host_network: rule } = node.policy;
  const gap = isAllowed ? null : isolationGap(node, needs);
  return rule === 'everyone' && gap === 'network' ? null : gap;
}

/**
 * Whether the node can provide packages. Without a sandbox, tasks need access to the cache at its real path.
 */
export function providesPackages({ isolationLevels, policy }: Node): boolean {
  return isolationLevels.has('sandbox') || (policy.is_confined && policy.is_rootless) === true;
}

/** Returns why the node may not run the task with less isolation, or null if it may or need not. */
export function consentRefusal(
  node: Node & Pick<Candidate, 'isLent'>,
  demand: Needs & Pick<PolicyDemand, 'role'>,
): string | null {
  const gap = gapWithoutConsent(node, demand);
  if (gap === null) return null;
  if (demand.role === 'admin' && !node.isLent) {
    const { is_confined: isConfined, allow_unconfined: isAllowed } = node.policy;
    return gap === 'network' || isConfined || isAllowed
      ? null
      : `the node has neither a sandbox nor Landlock, and its owner has not allowed unconfined tasks: ${unconfinedRemedies}`;
  }
  const rule = node.isLent
    ? 'which a lent node does not allow'
    : 'which only the work of admins may';
  return `the task would run ${gapText[gap]}, ${rule}: on the node, run muster doctor to see what is missing, or set ${unisolatedSetting}`;
}
