/**
 * Chooses a node for a task by filtering with the placement rules and scoring, and explains the
 * result.
 */
import type { Candidate } from './candidate.ts';
import type { Demand } from './demand.ts';
import type { Explanation, NodeVerdict, RuleVerdict } from './explanation.ts';
import { isRemote } from './remote-mounts.ts';
import { rules, unregisteredNodeRules } from './rules.ts';
import { type SlownessTable, slownessOf } from './speeds.ts';

/** Returns the name of the first rule that rejects the node, or null if the task may run there. */
export function firstFailedRule(node: Candidate, demand: Demand, among = rules): string | null {
  for (const rule of among) if (!rule.passes(node, demand)) return rule.name;
  return null;
}

/**
 * Penalty for a node that lacks one of the task's cache directories. It counts as much as 50% load.
 */
const coldCacheCost = 0.5;
/** Penalty for a node that would mount a share over the network. It outweighs any load. */
const remoteShareCost = 1;

/**
 * Scores a node for a task; lower is better. The base cost is the utilisation (0 to 1) that the
 * node's fullest resource would have with the task added. For `placement: pack`, it is 1 minus that
 * utilisation.
 *
 * Penalties are added to the base cost: 1 for each task on the node that this task should be spread
 * away from, such as a replica of the same service; 1 if the node's last attempt was lost; and
 * `coldCacheCost` if the node lacks one of the task's caches.
 * @param table Adds `slownessCost`, unless it is null.
 */
function costOf(node: Candidate, demand: Demand, table: SlownessTable | null): number {
  const { capacity, reserved, gpus } = node;
  const { resources } = demand;
  const fraction = (used: number, total: number) => (total > 0 ? used / total : 0);
  const load = Math.max(
    fraction(reserved.milliCpus + resources.milliCpus, capacity.milliCpus),
    fraction(reserved.memoryBytes + resources.memoryBytes, capacity.memoryBytes),
    gpus.count === 0 ? 0 : fraction(gpus.heldCount + (demand.gpus?.count ?? 0), gpus.count),
  );
  const isCold = demand.caches.length > 0 && demand.caches.some((name) => !node.caches?.has(name));
  const penalties = riskOf(node, demand) + (isCold ? coldCacheCost : 0);
  const isFar =
    demand.mounts.length > 0 && demand.mounts.some((it) => !it.optional && isRemote(node, it));
  const slow = slownessCost(node, table, isCold || isFar);
  return (demand.isPacked ? 1 - load : load) + penalties + (isFar ? remoteShareCost : 0) + slow;
}

/**
 * The cost of a node that takes twice as long. The smallest difference that counts then outweighs any load.
 */
const halfSpeedCost = 2;

/** On unequal nodes, a node without the task's data also counts as half as fast. */
function slownessCost(node: Candidate, table: SlownessTable | null, lacksData: boolean): number {
  if (table === null) return 0;
  return halfSpeedCost * (Math.log2(slownessOf(node, table)) + Number(lacksData));
}

/** The penalties in `costOf` that protect the availability of work. */
function riskOf({ groups, wasLastAttemptLost }: Candidate, { group }: Demand): number {
  return (group === null ? 0 : (groups?.get(group) ?? 0)) + Number(wasLastAttemptLost);
}

/**
 * How well a node suits a task. The fields are compared in this order, so a policy's preference
 * outweighs load, but never puts all replicas of a service on one node.
 */
export interface Rank {
  /** 0 unless a policy has a preference. Lower is better. */
  risk: number;
  /** Higher is better. */
  preference: number;
  cost: number;
}

/** Updates `rank` in place, because rankings call this for every placement. */
export function setRank(
  rank: Rank,
  node: Candidate,
  demand: Demand,
  table: SlownessTable | null,
): Rank {
  rank.cost = costOf(node, demand, table);
  if (demand.policy?.hasPreference) {
    rank.risk = riskOf(node, demand);
    rank.preference = demand.policy.preference(node);
  }
  return rank;
}

/** Negative if `a` is better, and 0 for a tie. */
export function compareRanks(a: Rank, b: Rank): number {
  // Two preferences of -Infinity give NaN, which `||` treats as a tie.
  return a.risk - b.risk || b.preference - a.preference || a.cost - b.cost;
}

/**
 * Returns the best-ranked node that admits the task, or null if none does. Ties go to the node with
 * fewer attempts, then to the first in the list.
 */
export function place<Node extends Candidate>(
  nodes: Iterable<Node>,
  demand: Demand,
  table: SlownessTable | null = null,
): Node | null {
  let best: { readonly node: Node; readonly rank: Rank } | null = null;
  for (const node of nodes) {
    if (firstFailedRule(node, demand) !== null) continue;
    const rank = setRank({ risk: 0, preference: 0, cost: 0 }, node, demand, table);
    const order: number =
      best === null
        ? -1
        : compareRanks(rank, best.rank) || node.attemptCount - best.node.attemptCount;
    if (order < 0) best = { node, rank };
  }
  return best?.node ?? null;
}

/** Whether any of the nodes could run the task if it were online, empty and not draining. */
export function couldEverFit(nodes: Iterable<Candidate>, demand: Demand): boolean {
  for (const node of nodes) if (couldFit(node, demand)) return true;
  return false;
}

/** Returns the nodes that could run the task if they were online, empty and not draining. */
export function nodesFor<Node extends Candidate>(nodes: Iterable<Node>, demand: Demand): Node[] {
  return [...nodes].filter((node) => couldFit(node, demand));
}

function couldFit(node: Candidate, demand: Demand): boolean {
  return rules.every((rule) => !rule.isPermanent || rule.passes(node, demand));
}

/** Returns the results of the permanent rules for the nodes that could never run the task. */
export function explainExcluded(nodes: readonly Candidate[], demand: Demand): NodeVerdict[] {
  return explain(nodes, demand)
    .nodes.map((one) => ({ ...one, rules: one.rules.filter(({ rule }) => lasting.has(rule)) }))
    .filter((one) => blockerOf(one) !== undefined);
}

/** Evaluates every rule on every node. These are the same rules that `place` applies. */
export function explain(
  nodes: Iterable<Candidate>,
  demand: Demand,
  table: SlownessTable | null = null,
): Explanation {
  const verdicts: NodeVerdict[] = [];
  for (const node of nodes) {
    const fits = firstFailedRule(node, demand) === null;
    const { policy } = demand;
    const preference = policy?.hasPreference ? policy.preference(node) : Number.NaN;
    const refusal = policy?.rejection ?? policy?.refusal(node);
    // A permanent violation fails both rules, but is listed only once.
    const isRepeated = Boolean(refusal) && refusal === policy?.permanentRefusal(node);
    const shown = (node.hasRegistered === false ? unregisteredNodeRules : rules).filter(
      ({ name }) =>
        policy === null ? !name.startsWith('policy') : !(isRepeated && name === 'policy now'),
    );
    verdicts.push({
      node: node.name,
      fits,
      ...(policy && { policy: policy.verdicts(node) }),
      ...(Number.isFinite(preference) && { preference }),
      rules: shown.map((rule) => ({
        rule: rule.name,
        pass: rule.passes(node, demand),
        detail: rule.describe(node, demand),
      })),
      ...(fits ? { score: Math.round(costOf(node, demand, table) * 1000) / 1000 } : {}),
    });
  }
  return { summary: summarise(verdicts, demand), nodes: verdicts };
}

/**
 * A task with volumes must run on the node that stores them. If that node cannot run the task now,
 * returns the reason. Otherwise returns undefined.
 */
function volumeNodeBlocker(
  verdicts: readonly NodeVerdict[],
  { volumes }: Demand,
): string | undefined {
  const isElsewhere = ({ rules: all }: NodeVerdict) =>
    all.some(({ rule, pass }) => rule === 'volumes' && !pass);
  const [only, ...others] = verdicts.filter((verdict) => !isElsewhere(verdict));
  const blocker = only && blockerOf(only);
  if (blocker === undefined || others.length > 0 || volumes.length === 0) return undefined;
  return `${only?.node} has volume ${volumes.join(', ')} but cannot run the task now: ${blocker.detail}`;
}

/** Summarises the verdicts of all nodes in one sentence. */
export function summarise(verdicts: readonly NodeVerdict[], demand: Demand): string {
  if (verdicts.length === 0) return 'the cluster has no worker yet';
  const fitting = verdicts.filter((verdict) => verdict.fits);
  if (fitting.length > 0) {
    return `${fitting.length} of ${verdicts.length} nodes can run the task now`;
  }
  return volumeNodeBlocker(verdicts, demand) ?? blockersText(feasibleVerdicts(verdicts));
}

/**
 * Keeps only the results for nodes that could run the task later, because they pass every permanent
 * rule. If there is no such node, returns all results.
 */
export function feasibleVerdicts(verdicts: readonly NodeVerdict[]): readonly NodeVerdict[] {
  const able = verdicts.filter(({ rules: all }) =>
    all.every(({ rule, pass }) => pass || !lasting.has(rule)),
  );
  return able.length > 0 ? able : verdicts;
}

const lasting = new Set(rules.filter((rule) => rule.isPermanent).map(({ name }) => name));

/** Number of nodes or tasks that a message lists by name. */
const listedNamesMax = 3;

export function listed(names: readonly string[]): string {
  const rest = names.length - listedNamesMax;
  const shown = rest === 1 ? names : names.slice(0, listedNamesMax);
  return shown.join(', ') + (rest > 1 ? ` and ${rest} more` : '');
}

/**
 * Builds a message that explains why the nodes cannot run a task. Nodes that fail the same rule are
 * listed together, with the explanation for the first of them, which is marked if it is not true of all.
 */
export function blockersText(verdicts: readonly NodeVerdict[]): string {
  const blocked = Map.groupBy(verdicts, (verdict) => {
    const { rule = '', detail } = blockerOf(verdict) ?? {};
    // These rules cover several conditions, and each node can fail a different one.
    return ['node', 'online', 'served shares'].includes(rule) || rule.startsWith('policy')
      ? detail
      : rule;
  });
  return [...blocked.values()]
    .map((group) => {
      const names = group.map(({ node }) => node);
      const [detail, other] = new Set(group.map((verdict) => blockerOf(verdict)?.detail));
      return `${listed(names)}: ${detail}${other === undefined ? '' : ` (on ${names[0]}; the others differ)`}`;
    })
    .join('; ');
}

export function blockerOf({ rules: all }: NodeVerdict): RuleVerdict | undefined {
  return all.find(({ pass }) => !pass);
}
