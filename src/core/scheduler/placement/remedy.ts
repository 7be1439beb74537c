/** Finds the change that would let a task run, if every node fails a permanent rule. */
import { missingShare } from '../../../domain/nodes/shares.ts';
import { hostNetworkCommand } from '../../../domain/runtimes/network-mode.ts';
import { isPortableSystem } from '../../../lib/operating-system.ts';
import type { Candidate } from './candidate.ts';
import type { Demand } from './demand.ts';
import { lacksHostNetworkPermission } from './node-policy.ts';
import { firstMissingShare, rules, unregisteredNodeRules } from './rules.ts';

type Remedy = (node: Candidate, demand: Demand) => string;

const setUp: Remedy = ({ name, platform }) =>
  isPortableSystem(platform)
    ? 'use a Linux node'
    : `on ${name}, run \`sudo muster setup\` to install what is missing, or \`muster doctor\` to list it`;

/** The remedy for each permanent rule, by its name. */
export const remedies: Readonly<Record<string, Remedy>> = {
  node: () => 'select another node; see: muster nodes list',
  trust: ({ name }, { trustNeed }) =>
    trustNeed === 'default'
      ? 'add --allow-untrusted'
      : `use a trusted node; if the owner of ${name} may see your secrets and data, an admin can run: muster nodes trust ${name}`,
  reach: () => 'use nodes that accept connections from each other, on a LAN or a VPN',
  lifetime: () => 'use a permanent node, or a pool whose workers stay long enough for the work',
  role: ({ name }) =>
    `have an admin submit the work, or set worker.min_role = "submitter" on ${name}`,
  driver: () => 'remove the driver from the spec, or name one that the node has',
  features: setUp,
  isolation: (node, demand) =>
    `request an isolation level that the node offers; or ${setUp(node, demand)}`,
  container: setUp,
  privileged: () => 'remove the privileges, or have an admin run the work on a managed node',
  'system port': ({ name }, { network }) =>
    `use a port above 1023, or ${network?.isHost ? 'remove --host-network' : `run \`sudo muster setup\` on ${name}`}`,
  network(node, demand) {
    if (!demand.network?.isHost) return setUp(node, demand);
    return lacksHostNetworkPermission(node.policy, node.isolationLevels, demand)
      ? `an admin can run: ${hostNetworkCommand()}`
      : 'run the work without the host network';
  },
  platform: () =>
    'request the platform of an existing node, or add a suitable node with: muster nodes invite',
  consent: setUp,
  tags: ({ name }) => `remove the tag from the task, or add it to worker.tags on ${name}`,
  size: () => 'request fewer resources, or add a larger node with: muster nodes invite',
  'gpu-kind': () => 'request GPUs that one node has; to list them, run: muster gpus',
  mounts(node, demand) {
    const mount = firstMissingShare(node, demand);
    if (mount === undefined || mount.project !== undefined)
      return 'run the work on the managed node that has the directory';
    const command = missingShare(node.shares ?? {}, mount);
    return node.isLent
      ? `the owner of ${node.name} can run: ${command}`
      : `if ${node.name} has the files, an admin can run: ${command} --node ${node.name}`;
  },
  'served shares': () =>
    'run the work on the node that serves the share; see: muster shares list --all',
  'single writer': () => 'mount the share read-only, or run the job on one node',
  volumes: ({ name }) =>
    `run the work on the node of its volume, or run: muster volumes move VOLUME ${name}`,
  verify: () => 'add another node to verify the result, with: muster nodes invite',
  policy: () => 'change the task so that the policy allows it; see: muster policy show',
};

/** Returns the remedy for the selected node that fails the fewest rules, or undefined without any node. */
export function remedyFor(nodes: readonly Candidate[], demand: Demand): string | undefined {
  const obstacles = nodes.map((node) => {
    const failed = (node.hasRegistered === false ? unregisteredNodeRules : rules)
      .filter((rule) => rule.isPermanent && !rule.passes(node, demand))
      .map(({ name }) => name);
    return {
      node,
      rule: failed[0] ?? '',
      count: failed.includes('node') ? rules.length : failed.length,
    };
  });
  const [nearest] = obstacles
    .filter(({ count }) => count > 0)
    .toSorted((a, b) => a.count - b.count);
  return nearest && remedies[nearest.rule]?.(nearest.node, demand);
}
