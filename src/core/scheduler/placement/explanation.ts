/** Types that explain a placement decision, and the error for a task that no node can ever run. */

import { hostNetworkCommand } from '../../../domain/runtimes/network-mode.ts';
import { MusterError } from '../../../lib/errors.ts';
import { suggestionFor } from '../../../lib/suggestions.ts';
import { selectorFieldNames } from './selector.ts';
import type { PolicyVerdict } from './task-policy.ts';

/** The result of one rule for one node. */
export interface RuleVerdict {
  readonly rule: string;
  readonly pass: boolean;
  /** Human-readable, such as `needs 4 CPUs, 1.5 of 2 are free`. */
  readonly detail: string;
}

export interface NodeVerdict {
  /** Node name. */
  readonly node: string;
  readonly fits: boolean;
  readonly rules: readonly RuleVerdict[];
  /** Lower is better. Present only if the task fits. */
  readonly score?: number;
  /** The result of each policy rule. Absent if the cluster has no policy. */
  readonly policy?: readonly PolicyVerdict[];
  /** The sum of the enforced `prefer` rules, if they exist and can be evaluated. Higher is better. */
  readonly preference?: number;
}

/**
 * Why a task is waiting, or would wait, for each node. Returned by `GET /api/v1/tasks/{id}/why`.
 */
export interface Explanation {
  /** The explanation in one sentence. */
  readonly summary: string;
  readonly nodes: readonly NodeVerdict[];
}

/** Why no node could ever run a task, and the change that would help. */
export interface Refusal extends Explanation {
  readonly remedy: string | undefined;
}

/** Maximum numbers of node names and of reasons in an error. */
const namesShownMax = 10;
const reasonsShownMax = 4;

/** Returns the error for a selector that matches no node, or undefined if it matches one. */
function noMatchingNode({ nodes }: Explanation, selector: string): MusterError | undefined {
  const verdicts = nodes.flatMap(({ node, rules }) =>
    rules.filter(({ rule }) => rule === 'node').map(({ pass, detail }) => ({ node, pass, detail })),
  );
  if (verdicts.some(({ pass }) => pass)) return undefined;
  if (/[:=<>]/.test(selector)) {
    return new MusterError('UNSATISFIABLE', `no node matches ${selector}`, {
      details: verdicts
        .slice(0, 3)
        .map(({ node, detail }) => `${node}: ${detail}`)
        .join('; '),
      suggestion: `select by ${selectorFieldNames}, or a label; or wait for a matching node: --queue-if-unsatisfiable`,
    });
  }
  const names = nodes.map(({ node }) => node);
  return new MusterError('UNSATISFIABLE', `no node is named ${selector}`, {
    details: `known nodes: ${shortList(names)}`,
    suggestion: suggestionFor(
      selector,
      names,
      'see: muster nodes list; or wait for such a node: --queue-if-unsatisfiable',
    ),
  });
}

/**
 * Returns the UNSATISFIABLE error for a task. It lists each distinct reason with the nodes it
 * applies to.
 * @param selector The task's node selector.
 */
export function impossibleTask(explanation: Refusal, selector?: string): MusterError {
  const missing = selector === undefined ? undefined : noMatchingNode(explanation, selector);
  if (missing !== undefined) return missing;
  return new MusterError('UNSATISFIABLE', 'no node of this cluster could ever run this task', {
    details: reasonsText(explanation.nodes) || explanation.summary,
    suggestion: explanation.remedy ?? 'add a worker with: muster nodes invite',
  });
}

/**
 * Returns the UNSATISFIABLE error for a multi-node job that needs more nodes than could ever run it.
 * @param excluded The verdicts of the other nodes, with only the permanent rules.
 */
export function tooFewNodes(
  needed: number,
  available: number,
  excluded: readonly NodeVerdict[],
  lacksPermissionOn: (node: string) => boolean,
): MusterError {
  const closed = excluded.flatMap(({ node, rules }) => {
    const failed = rules.filter(({ pass }) => !pass);
    return failed.length === 1 && failed[0]?.rule === 'network' ? node : [];
  });
  const details = [
    `--nodes ${needed} needs ${needed === 1 ? '1 node' : `${needed} nodes`}, and ${available} of the cluster’s ${available + excluded.length} could run the job`,
    ...(excluded.length > 0 ? [reasonsText(excluded)] : []),
  ].join('; ');
  if (available + closed.length < needed) {
    return new MusterError('UNSATISFIABLE', 'the cluster has too few nodes for this job', {
      details,
      suggestion:
        'lower --nodes or the requirements, add a node with muster nodes invite, or wait for one with --queue-if-unsatisfiable',
    });
  }
  const needPermission = closed.filter(lacksPermissionOn);
  const names = shortList(closed);
  return new MusterError('UNSATISFIABLE', 'a multi-node job needs the host network', {
    details,
    suggestion: hostNetworkSuggestion(names, available + needPermission.length >= needed),
  });
}

/**
 * Returns the commands that permit the host network for a multi-node job.
 * @param isPermissionEnough Whether an admin's permission would open it on enough nodes.
 */
export function hostNetworkSuggestion(
  nodes: string,
  isPermissionEnough: boolean,
  actor?: string,
): string {
  const byOwner = `on ${nodes}, set worker.host_network = "everyone" in muster.toml and run: muster system restart`;
  const byAdmin = `an admin can run: ${hostNetworkCommand(actor)}`;
  return isPermissionEnough ? `${byAdmin}; or ${byOwner}` : byOwner;
}

/** Lists each distinct reason why the nodes cannot run a task, with the nodes that it applies to. */
function reasonsText(nodes: readonly NodeVerdict[]): string {
  const reasons = new Map<string, string[]>();
  // The error shows only the first few reasons. Put the nodes that match the task's selector first,
  // so that their reasons are the ones shown.
  const isSkipped = ({ rules }: NodeVerdict) =>
    Number(rules.some(({ rule, pass }) => rule === 'node' && !pass));
  for (const { node, rules } of nodes.toSorted((a, b) => isSkipped(a) - isSkipped(b))) {
    const blocker = rules.find((rule) => !rule.pass);
    const reason = `${blocker?.rule} – ${blocker?.detail}`;
    reasons.set(reason, [...(reasons.get(reason) ?? []), node]);
  }
  return [...reasons]
    .slice(0, reasonsShownMax)
    .map(([reason, names]) => `${shortList(names)}: ${reason}`)
    .join('; ');
}

function shortList(names: readonly string[]): string {
  return `${names.slice(0, namesShownMax).join(', ')}${names.length > namesShownMax ? ' …' : ''}`;
}
