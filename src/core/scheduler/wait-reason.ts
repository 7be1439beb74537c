/** Explains why a task is waiting, including which tasks hold the resources that it needs. */

import { versionProblemText } from '../../domain/nodes/liveness.ts';
import { timedSpec } from '../../domain/tasks/assignment.ts';
import { publicTitle } from '../../domain/tasks/records.ts';
import { shortageNames } from '../../domain/tasks/shortage.ts';
import { progressOf } from '../../domain/tasks/states.ts';
import { formatDuration } from '../../lib/duration.ts';
import { formatSize } from '../../lib/size.ts';
import type { ActiveTask } from './active-task.ts';
import type { Obstacle } from './obstacles.ts';
import type { Candidate } from './placement/candidate.ts';
import type { Demand } from './placement/demand.ts';
import type { Explanation, RuleVerdict } from './placement/explanation.ts';
import {
  blockerOf,
  blockersText,
  couldEverFit,
  explain,
  feasibleVerdicts,
  listed,
  summarise,
} from './placement/place.ts';
import type { SlownessTable } from './placement/speeds.ts';
import { claimantKind, type PreemptionPlan } from './preemption.ts';
import type { SchedulerNode } from './scheduler-node.ts';
import type { Misfit } from './shortages.ts';

interface WaitContext {
  readonly nodes: readonly SchedulerNode[];
  obstacleOn(node: SchedulerNode): Obstacle | null;
  /** Describes the account's limit that holds the task back, or is null. */
  readonly reachedLimit: string | null;
  readonly table: SlownessTable | null;
  /** Returns one queued task of each earlier job array of the same account. */
  earlierArrays(): readonly ActiveTask[];
  taskOf(id: string): ActiveTask | undefined;
  readonly wallMs: number;
}

/**
 * Explains why a task is waiting. Returns the result of every placement rule on every node, and a
 * summary that names the tasks that hold the needed resources.
 */
export function whyWaiting(context: WaitContext, demand: Demand): Explanation {
  const { nodes, reachedLimit } = context;
  const found = explain(nodes, demand, context.table);
  const rejection = demand.policy?.rejection;
  if (rejection) return { ...found, summary: `held by policy: ${rejection}` };
  if (reachedLimit !== null && nodes.length > 0) return explainAccountLimit(found, reachedLimit);
  const verdicts = found.nodes.map((verdict, index) => {
    const node = nodes[index];
    const obstacle = node && verdict.fits ? context.obstacleOn(node) : null;
    if (obstacle === null) return verdict;
    const rule = { rule: obstacle.rule, pass: false, detail: describeObstacle(obstacle) };
    return { ...verdict, fits: false, rules: [...verdict.rules, rule] };
  });
  const fitting = verdicts.filter(({ fits }) => fits).length;
  // For a task with volumes, only the node that stores them matters.
  if (verdicts.length === 0 || fitting >= demand.nodeCount || demand.volumes.length > 0)
    return { summary: summarise(verdicts, demand), nodes: verdicts };
  const able = feasibleVerdicts(verdicts.filter(({ fits }) => !fits));
  const blocked = Map.groupBy(able, (verdict) => blockerOf(verdict)?.rule ?? '');
  const nodeOf = new Map(verdicts.map((verdict, index) => [verdict, nodes[index]]));
  const clauses = [...blocked].map(([rule, group]) => {
    const at = group.flatMap((verdict) => nodeOf.get(verdict) ?? []);
    return describeBlocker(rule, at, context, demand) ?? blockersText(group);
  });
  const usable = able.flatMap((verdict) => nodeOf.get(verdict) ?? []);
  const ahead = context.earlierArrays().filter((task) => couldEverFit(usable, task.demand));
  if (ahead.length > 0)
    clauses.push(
      `the waiting tasks of ${listed([...new Set(ahead.map(nameOf))])} start first, unless this work has a higher priority`,
    );
  if (demand.nodeCount > 1)
    clauses.unshift(
      `the job needs ${demand.nodeCount} nodes at once, and ${fitting} can run it now`,
    );
  return { summary: clauses.join('; '), nodes: verdicts };
}

function describeObstacle(obstacle: Obstacle): string {
  switch (obstacle.rule) {
    case 'vacancy':
      return `the free resources are reserved for the next replica of ${obstacle.service}`;
    case 'preemption':
      return `the free resources are reserved for the ${claimantKind(obstacle.task)} ${nameOf(obstacle.task)}`;
    case 'reserved':
      return `the node is reserved for ${nameOf(obstacle.task)}, which has waited longest`;
    case 'not started':
      return obstacle.reason;
    case 'failed here':
      return 'an earlier attempt has failed on the node, and another node has room';
    case 'array failed here':
      return `the job array avoids the node, where ${obstacle.count} attempts in a row have failed${obstacle.startError === null ? '' : ` (${obstacle.startError})`}`;
    case 'crowded':
    case 'too small':
      return 'areGpusBusy' in obstacle
        ? 'the GPUs are fully loaded, or their tasks have not been measured yet'
        : describeMisfit(obstacle);
    case 'recalled':
      return `${obstacle.node} will start the task sooner`;
    case 'slower':
      return `a task takes about ${Math.round(obstacle.slowness)} times as long on the node, so faster nodes will finish the rest of the job array sooner`;
  }
}

function describeMisfit({ rule, resource, slots, needBytes }: Misfit): string {
  const cause =
    needBytes === undefined
      ? `the node has run out of ${shortageNames[resource]}`
      : `the task is expected to need ${formatSize(needBytes)} of ${shortageNames[resource]}`;
  if (rule === 'too small') return `${cause}, so it waits for a larger node`;
  return slots > 0
    ? `${cause}, so the job array runs ${slots} at a time there`
    : `${cause}, which other tasks are using`;
}

/** Summarises how a claimant gets its node. `stopping` are the tasks there that are being stopped. */
export function explainPreemption(
  { node, victims }: PreemptionPlan,
  stopping: readonly ActiveTask[],
): string {
  if (victims.length > 0) return `the task preempts ${namesOf(victims)} on ${node.name}`;
  if (stopping.length === 0)
    return `the task starts on ${node.name} when the freed memory is reported`;
  const verb = stopping.some(({ preemptionReason }) => preemptionReason !== null)
    ? 'preemption'
    : 'cancellation';
  return `the task starts on ${node.name} after the ${verb} of ${namesOf(stopping)}`;
}

/** Explains a wait that is caused by the account's limit, regardless of free capacity. */
function explainAccountLimit({ nodes }: Explanation, detail: string): Explanation {
  const rule: RuleVerdict = { rule: 'account', pass: false, detail };
  return {
    summary: `${detail}: this task starts when other work of the account ends (muster users limit)`,
    nodes: nodes.map((one) => ({
      node: one.node,
      ...(one.policy && { policy: one.policy }),
      fits: false,
      rules: [rule, ...one.rules],
    })),
  };
}

function describeBlocker(
  rule: string,
  nodes: readonly SchedulerNode[],
  context: WaitContext,
  demand: Demand,
): string | undefined {
  const { resources } = demand;
  const names = listed(nodes.map(({ name }) => name));
  const most = (of: (node: SchedulerNode) => number) => Math.max(0, ...nodes.map(of));
  switch (rule) {
    case 'cpus': {
      const all = nodes.reduce((sum, { capacity }) => sum + capacity.milliCpus, 0) / 1000;
      const free = most((node) => node.capacity.milliCpus - node.reserved.milliCpus) / 1000;
      const what =
        free === 0
          ? `all ${all} CPUs of ${names} are reserved`
          : `the task needs ${resources.milliCpus / 1000} CPUs, and ${names} ${have(nodes)} at most ${free} free`;
      return `${what}: ${holders(nodes, context, demand, 'milliCpus')}`;
    }
    case 'memory': {
      const free = most((node) =>
        Math.min(node.capacity.memoryBytes - node.reserved.memoryBytes, node.memoryFreeBytes),
      );
      const needed = formatSize(resources.memoryBytes);
      return `the task needs ${needed} of memory, and ${names} ${have(nodes)} at most ${formatSize(free)} free: ${holders(nodes, context, demand, 'memoryBytes')}`;
    }
    case 'gpus':
      return `no GPU of ${names} is available: ${holders(nodes, context, demand, 'gpus')}`;
    case 'online':
      return [...Map.groupBy(nodes, absenceOf)]
        .map(([state, group]) => `${listed(group.map(({ name }) => name))} ${be(group)} ${state}`)
        .join('; ');
    case 'drain':
      return `${names} ${be(nodes)} being drained`;
    case 'lending':
      return nodes.length === 1
        ? `${names} is not accepting tasks: ${nodes[0]?.closedReason}`
        : undefined;
    case 'reserved': {
      const obstacle = nodes[0] && context.obstacleOn(nodes[0]);
      return obstacle?.rule === 'reserved'
        ? `${names} is reserved for ${nameOf(obstacle.task)}, which has waited longest`
        : undefined;
    }
    default:
      return undefined;
  }
}

/**
 * Names the tasks that hold a resource, largest first, with an estimate of the wait if possible.
 */
function holders(
  nodes: readonly SchedulerNode[],
  context: WaitContext,
  needed: Demand,
  resource: 'milliCpus' | 'memoryBytes' | 'gpus',
): string {
  const { taskOf, wallMs } = context;
  const ofGpus = resource === 'gpus';
  const amountOf = ({ demand }: ActiveTask) => demand.resources[ofGpus ? 'milliCpus' : resource];
  const tasks = nodes
    .flatMap((node) => [...node.allocation.tasks.keys()])
    .flatMap((id) => taskOf(id) ?? [])
    .filter((task) => (ofGpus ? task.demand.gpus !== null : amountOf(task) > 0))
    .toSorted((a, b) => amountOf(b) - amountOf(a));
  const named = ofGpus
    ? nodes.flatMap(({ gpus }) => gpus.all.flatMap((it) => it.outsideUse ?? []))
    : [];
  const outside = `used by processes outside Muster${named.length > 0 ? `: ${listed(named)}` : ''}`;
  if (tasks.length === 0) return outside;
  const text = `held by ${namesOf(tasks)}`;
  if (named.length > 0) return `${text}, and ${outside}`;
  const leftMs = Math.min(...nodes.map((node) => capacityAt(node, needed, context))) - wallMs;
  if (leftMs === Number.POSITIVE_INFINITY) return text;
  return `${text}, for up to about ${formatDuration(Math.ceil(leftMs / 1000) * 1000)}`;
}

/**
 * Estimates the wall-clock time at which the node will have enough capacity, or Infinity if
 * unknown.
 */
function capacityAt(
  node: SchedulerNode,
  { resources, gpus }: Demand,
  { taskOf, wallMs }: WaitContext,
): number {
  let milliCpus = node.capacity.milliCpus - node.reserved.milliCpus;
  let memoryBytes = Math.min(
    node.capacity.memoryBytes - node.reserved.memoryBytes,
    node.memoryFreeBytes,
  );
  let gpuCount = node.gpus.count - node.gpus.heldCount;
  const ends = [...node.allocation.tasks.keys()]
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

/** Estimates a task's wall-clock end time from its timeout and progress, or Infinity if unknown. */
function endOf({ record }: ActiveTask, wallMs: number): number {
  const { spec, startedAt, reason } = record;
  if (spec.lifetime === 'service') return Number.POSITIVE_INFINITY;
  const beganAt = startedAt ?? wallMs;
  const endsAt = beganAt + (timedSpec(record).timeout_ms ?? Number.POSITIVE_INFINITY);
  const percent = Number.parseFloat(progressOf(reason));
  const byProgress = percent > 0 ? beganAt + ((wallMs - beganAt) * 100) / percent : endsAt;
  return Math.max(wallMs, Math.min(endsAt, byProgress));
}

function nameOf({ record }: ActiveTask): string {
  return `${publicTitle(record.spec)} (${record.owner})`;
}

/** Counts tasks with the same name and owner, such as the elements of a job array. */
function namesOf(tasks: readonly ActiveTask[]): string {
  return listed(
    [...Map.groupBy(tasks, nameOf)].map(([name, { length }]) =>
      length === 1 ? name : `${length} tasks of ${name}`,
    ),
  );
}

const be = (nodes: readonly SchedulerNode[]) => (nodes.length === 1 ? 'is' : 'are');
const have = (nodes: readonly SchedulerNode[]) => (nodes.length === 1 ? 'has' : 'have');

function absenceOf({
  versionProblem,
  isAsleep,
}: Pick<Candidate, 'versionProblem' | 'isAsleep'>): string {
  if (versionProblem) return `not connected: ${versionProblemText(versionProblem)}`;
  return isAsleep ? 'asleep' : 'offline';
}
