import { formatDuration } from '../../../lib/duration.ts';
import { formatSize } from '../../../lib/size.ts';
import type { Demand } from '../placement/demand.ts';
import type { Explanation, RuleVerdict } from '../placement/explanation.ts';
import { ableVerdicts, blockerOf, blockersText, explain, listed } from '../placement/place.ts';
import { progressOf } from '../states.ts';
import type { ActiveTask } from './active-tasks.ts';
import type { AccountLimits } from './fair-share.ts';
import type { FleetNode } from './fleet-node.ts';
import type { Reservation } from './reservation.ts';

interface Known {
  readonly nodes: readonly FleetNode[];
  readonly kept: Reservation;
  /** What keeps its account from starting more; null: nothing. */
  readonly bound: AccountLimits | null;
  taskOf(id: string): ActiveTask | undefined;
  readonly wallMs: number;
}

/**
 * Why a task waits: every rule on every node, and a sentence that says who has what it needs.
 * @param taskId absent: it is not submitted yet
 */
export function whyWaiting(known: Known, demand: Demand, taskId?: string): Explanation {
  const { nodes, kept, bound } = known;
  const found = explain(nodes, demand);
  if (bound !== null && nodes.length > 0) return whyBound(found, bound);
  const verdicts = found.nodes.map((verdict, index) => {
    const node = nodes[index];
    const other = node && kept.taskFor(node);
    if (!other || other.id === taskId) return verdict;
    const detail = `it is kept for ${nameOf(other)}, which has waited longest`;
    const rule: RuleVerdict = { rule: 'kept', pass: false, detail };
    return { ...verdict, fits: false, rules: [...verdict.rules, rule] };
  });
  if (verdicts.length === 0 || verdicts.some(({ fits }) => fits)) {
    return { summary: found.summary, nodes: verdicts };
  }
  // Where its volumes are is said there.
  if (demand.volumes.length > 0) return { summary: found.summary, nodes: verdicts };
  const able = ableVerdicts(verdicts);
  const blocked = Map.groupBy(able, (verdict) => blockerOf(verdict)?.rule ?? '');
  const nodeOf = new Map(verdicts.map((verdict, index) => [verdict, nodes[index]]));
  const parts = [...blocked].map(([rule, those]) => {
    const at = those.flatMap((verdict) => nodeOf.get(verdict) ?? []);
    return partOf(rule, at, known, demand) ?? blockersText(those);
  });
  return { summary: parts.join('; '), nodes: verdicts };
}

/** It waits for tasks of its own account, wherever there is room. */
function whyBound({ nodes }: Explanation, { name, maxRunning }: AccountLimits): Explanation {
  const detail = `${name} may run ${maxRunning} at once, and does`;
  const rule: RuleVerdict = { rule: 'account', pass: false, detail };
  return {
    summary: `${detail}: it begins when one of them has ended (muster users limit)`,
    nodes: nodes.map(({ node, rules }) => ({ node, fits: false, rules: [rule, ...rules] })),
  };
}

function partOf(
  rule: string,
  nodes: readonly FleetNode[],
  known: Known,
  demand: Demand,
): string | undefined {
  const { resources } = demand;
  const names = listed(nodes.map(({ name }) => name));
  const most = (of: (node: FleetNode) => number) => Math.max(0, ...nodes.map(of));
  switch (rule) {
    case 'cpus': {
      const all = nodes.reduce((sum, { capacity }) => sum + capacity.milliCpus, 0) / 1000;
      const free = most((node) => node.capacity.milliCpus - node.reserved.milliCpus) / 1000;
      const what =
        free === 0
          ? `all ${all} CPUs of ${names} are reserved`
          : `it needs ${resources.milliCpus / 1000} CPUs, and ${names} ${have(nodes)} at most ${free} free`;
      return `${what}: ${holders(nodes, known, demand)}`;
    }
    case 'memory': {
      const free = most((node) =>
        Math.min(node.capacity.memoryBytes - node.reserved.memoryBytes, node.memoryFreeBytes),
      );
      const wanted = formatSize(resources.memoryBytes);
      return `it needs ${wanted} of memory, and ${names} ${have(nodes)} at most ${formatSize(free)} free: ${holders(nodes, known, demand)}`;
    }
    case 'gpus':
      return `no GPU of ${names} is free for it: ${holders(nodes, known, demand, true)}`;
    case 'online':
      return `${names} ${nodes.length === 1 ? 'is' : 'are'} away`;
    case 'drain':
      return `${names} ${nodes.length === 1 ? 'is' : 'are'} being drained`;
    case 'lending':
      return nodes.length === 1 ? `${names} is not lent: ${nodes[0]?.closedBecause}` : undefined;
    case 'kept': {
      const task = nodes[0] && known.kept.taskFor(nodes[0]);
      return task ? `${names} is kept for ${nameOf(task)}, which has waited longest` : undefined;
    }
    default:
      return undefined;
  }
}

/** The tasks that have most of it, and for how long about, where that can be known. */
function holders(
  nodes: readonly FleetNode[],
  known: Known,
  wanted: Demand,
  ofGpus = false,
): string {
  const { taskOf, wallMs } = known;
  const tasks = nodes
    .flatMap((node) => [...node.tasks.keys()])
    .flatMap((id) => taskOf(id) ?? [])
    .filter(({ demand }) => !ofGpus || demand.gpus !== null)
    .toSorted((a, b) => b.demand.resources.milliCpus - a.demand.resources.milliCpus);
  if (tasks.length === 0) return 'programs that are no tasks have it';
  const text = `${listed(tasks.map(nameOf))} ${tasks.length === 1 ? 'has' : 'have'} them`;
  const leftMs = Math.min(...nodes.map((node) => roomAt(node, wanted, known))) - wallMs;
  if (leftMs === Number.POSITIVE_INFINITY) return text;
  return `${text}, for up to about ${formatDuration(Math.ceil(leftMs / 1000) * 1000)}`;
}

/** When enough of the node's tasks have ended: wall-clock ms; Infinity: nobody knows. */
function roomAt(node: FleetNode, { resources, gpus }: Demand, { taskOf, wallMs }: Known): number {
  let milliCpus = node.capacity.milliCpus - node.reserved.milliCpus;
  let memoryBytes = Math.min(
    node.capacity.memoryBytes - node.reserved.memoryBytes,
    node.memoryFreeBytes,
  );
  let gpuCount = node.gpus.count - node.gpus.heldCount;
  const ends = [...node.tasks.keys()]
    .flatMap((id) => taskOf(id) ?? [])
    .map((task) => ({ task, at: endOf(task, wallMs) }))
    .toSorted((a, b) => a.at - b.at);
  for (const { task, at } of ends) {
    milliCpus += task.demand.resources.milliCpus;
    memoryBytes += task.demand.resources.memoryBytes;
    gpuCount += node.gpus.reservations.of(task.id).length;
    const hasGpus = gpuCount >= (gpus?.count ?? 0);
    if (milliCpus >= resources.milliCpus && memoryBytes >= resources.memoryBytes && hasGpus) {
      return at;
    }
  }
  return Number.POSITIVE_INFINITY;
}

/** By its timeout, or by how far it says it is: wall-clock ms; Infinity: nobody knows. */
function endOf({ record }: ActiveTask, wallMs: number): number {
  const { spec, startedAt, reason } = record;
  if (spec.lifetime === 'service') return Number.POSITIVE_INFINITY;
  const beganAt = startedAt ?? wallMs;
  const endsAt = beganAt + (spec.timeout_ms ?? Number.POSITIVE_INFINITY);
  const percent = Number.parseFloat(progressOf(reason));
  const byProgress = percent > 0 ? beganAt + ((wallMs - beganAt) * 100) / percent : endsAt;
  return Math.max(wallMs, Math.min(endsAt, byProgress));
}

function nameOf({ id, record }: ActiveTask): string {
  const { name, command } = record.spec;
  return `${name ?? command[0]?.slice(0, 40) ?? id} (${record.owner})`;
}

const have = (nodes: readonly FleetNode[]) => (nodes.length === 1 ? 'has' : 'have');
