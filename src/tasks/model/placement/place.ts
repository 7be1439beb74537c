import type { Candidate } from './candidate.ts';
import type { Demand } from './demand.ts';
import type { Explanation, NodeVerdict, RuleVerdict } from './explanation.ts';
import { rules, rulesUnseen } from './rules.ts';

/** The first rule that keeps the task from the node; null: it may run there. */
export function refusedBy(node: Candidate, demand: Demand, among = rules): string | null {
  for (const rule of among) if (!rule.passes(node, demand)) return rule.name;
  return null;
}

/** To fill a cache anew costs as much as a node that is so much fuller. */
const coldLoad = 0.5;

/**
 * How little the node suits the task: the fullest of its resources, with this task, as a share of capacity,
 * 0 to 1; for a task that is packed, what is left of it. One more for each other member of its group there,
 * and for a doubtful node, which so come after all others. Lower is better.
 */
export function costOf(node: Candidate, demand: Demand): number {
  const { capacity, reserved, gpus, isDoubtful } = node;
  const { resources } = demand;
  const share = (used: number, total: number) => (total > 0 ? used / total : 0);
  const load = Math.max(
    share(reserved.milliCpus + resources.milliCpus, capacity.milliCpus),
    share(reserved.memoryBytes + resources.memoryBytes, capacity.memoryBytes),
    gpus.count === 0 ? 0 : share(gpus.heldCount + (demand.gpus?.count ?? 0), gpus.count),
  );
  const others = demand.group === null ? 0 : (node.groups?.get(demand.group) ?? 0);
  const isCold = demand.caches.length > 0 && demand.caches.some((name) => !node.caches?.has(name));
  return (
    (demand.isPacked ? 1 - load : load) + others + Number(isDoubtful) + (isCold ? coldLoad : 0)
  );
}

/**
 * The least loaded node that admits the task, or for one that is packed the fullest; ties go to fewer
 * attempts, then to the first of them.
 */
export function place<Node extends Candidate>(nodes: Iterable<Node>, demand: Demand): Node | null {
  let best: Node | null = null;
  let least = { cost: Number.POSITIVE_INFINITY, attemptCount: Number.POSITIVE_INFINITY };
  for (const node of nodes) {
    if (refusedBy(node, demand) !== null) continue;
    const cost = costOf(node, demand);
    const { attemptCount } = node;
    const isBetter = cost === least.cost ? attemptCount < least.attemptCount : cost < least.cost;
    if (!isBetter) continue;
    best = node;
    least = { cost, attemptCount };
  }
  return best;
}

/** Could any of these nodes run it if it were online, empty and not drained? */
export function couldEverFit(nodes: Iterable<Candidate>, demand: Demand): boolean {
  for (const node of nodes) if (couldFit(node, demand)) return true;
  return false;
}

/** Those of them that could. */
export function nodesFor<Node extends Candidate>(nodes: Iterable<Node>, demand: Demand): Node[] {
  return [...nodes].filter((node) => couldFit(node, demand));
}

function couldFit(node: Candidate, demand: Demand): boolean {
  return rules.every((rule) => !rule.lasting || rule.passes(node, demand));
}

/** Every rule on every node that is known: the same rules that `place` applies. */
export function explain(nodes: Iterable<Candidate>, demand: Demand): Explanation {
  const verdicts: NodeVerdict[] = [];
  for (const node of nodes) {
    const fits = refusedBy(node, demand) === null;
    verdicts.push({
      node: node.name,
      fits,
      rules: (node.isSeen === false ? rulesUnseen : rules).map((rule) => ({
        rule: rule.name,
        pass: rule.passes(node, demand),
        detail: rule.describe(node, demand),
      })),
      ...(fits ? { score: Math.round(costOf(node, demand) * 1000) / 1000 } : {}),
    });
  }
  return { summary: summarise(verdicts, demand), nodes: verdicts };
}

/** Why the only node that has its volumes does not take it; undefined: there is more than that. */
function awayWithVolumes(
  verdicts: readonly NodeVerdict[],
  { volumes }: Demand,
): string | undefined {
  const isElsewhere = ({ rules: all }: NodeVerdict) =>
    all.some(({ rule, pass }) => rule === 'volumes' && !pass);
  const [only, ...others] = verdicts.filter((verdict) => !isElsewhere(verdict));
  const blocker = only && blockerOf(only);
  if (blocker === undefined || others.length > 0 || volumes.length === 0) return undefined;
  return `${only?.node}, where its volume ${volumes.join(', ')} is, cannot take it now: ${blocker.detail}`;
}

function summarise(verdicts: readonly NodeVerdict[], demand: Demand): string {
  if (verdicts.length === 0) return 'the cluster has no worker yet';
  const fitting = verdicts.filter((verdict) => verdict.fits);
  if (fitting.length > 0) {
    return `${fitting.length} of ${verdicts.length} nodes can take it now`;
  }
  return awayWithVolumes(verdicts, demand) ?? blockersText(ableVerdicts(verdicts));
}

/** Those of nodes that could take it at another time, or all: only what keeps these matters. */
export function ableVerdicts(verdicts: readonly NodeVerdict[]): readonly NodeVerdict[] {
  const able = verdicts.filter(({ rules: all }) =>
    all.every(({ rule, pass }) => pass || !lasting.has(rule)),
  );
  return able.length > 0 ? able : verdicts;
}

const lasting = new Set(rules.filter((rule) => rule.lasting).map(({ name }) => name));

/** So many nodes or tasks are named in a sentence. */
const namedMax = 3;

export function listed(names: readonly string[]): string {
  const rest = names.length - namedMax;
  const shown = rest === 1 ? names : names.slice(0, namedMax);
  return shown.join(', ') + (rest > 1 ? ` and ${rest} more` : '');
}

/** What keeps it from each of them, as the first one puts it. */
export function blockersText(verdicts: readonly NodeVerdict[]): string {
  const blocked = Map.groupBy(verdicts, (verdict) => blockerOf(verdict)?.rule);
  return [...blocked.values()]
    .map(
      (those) =>
        `${listed(those.map(({ node }) => node))}: ${those[0] && blockerOf(those[0])?.detail}`,
    )
    .join('; ');
}

export function blockerOf({ rules: all }: NodeVerdict): RuleVerdict | undefined {
  return all.find(({ pass }) => !pass);
}
