/**
 * Learns from the attempts that end: how fast each node is for a kind of task, and on which nodes a task or
 * its array fails. Placement reads the results through `slownessFor` and avoidance.ts.
 */

import type { AttemptOutcome } from '../../domain/tasks/outcome.ts';
import { buildsEnvironment } from '../../domain/tasks/packages.ts';
import type { TaskRecord } from '../../domain/tasks/records.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { blobsOf } from '../../domain/tasks/storage-spec.ts';
import type { ActiveTask, ArrayTerms, Contender } from './active-task.ts';
import type { AttemptEnd } from './after-attempt.ts';
import type { Bundles } from './bundles.ts';
import { faultOf } from './fault.ts';
import type { NodeSet } from './node-set.ts';
import { type Demand, demandOf } from './placement/demand.ts';
import { MemoryHistory, type MemoryUse, noUse } from './placement/memory-use.ts';
import { type Estimate, kindOf, RunHistory } from './placement/run-history.ts';
import { noSpeeds, type SlownessTable, slownessOf } from './placement/speeds.ts';

/** Shared inputs of this size can take a slow link longer than a short task takes. */
export const largeInputBytes = 1 << 20;
/** The part of a failure's reason that a waiting task keeps for explanations. */
export const reasonLengthMax = 300;

export class Experience {
  readonly #history = new RunHistory();
  readonly #memory = new MemoryHistory();
  readonly #gpuMemory = new MemoryHistory();
  readonly #nodes: NodeSet;
  readonly #bundles: Bundles;

  constructor(nodes: NodeSet, bundles: Bundles) {
    this.#nodes = nodes;
    this.#bundles = bundles;
  }

  /** Returns how much longer the task would take on each node, or null if that plays no part. */
  slownessFor({ account, demand, template, array }: Contender): SlownessTable | null {
    const { lifetime, placement, nodes } = template;
    if (lifetime === 'service' || (placement ?? nodes) !== undefined || array?.isPinned)
      return null;
    const learned = this.#history.hasSpeeds
      ? this.#history.speedsOf(kindOf(account, template))
      : noSpeeds;
    return this.#nodes.speeds.tableFor(learned, isCpuBound(demand));
  }

  /** Returns the memory that the items of the task's array have used, or else earlier tasks of its kind. */
  memoryUseOf({ account, template, array }: Contender): MemoryUse {
    if (this.#memory.isEmpty) return noUse;
    const own = array && this.#memory.get(array.id);
    return own ?? this.#memory.get(kindOf(account, template)) ?? noUse;
  }

  /** Like `memoryUseOf`, for each GPU of a packed task. Undefined if no such task has been measured. */
  gpuUseOf({ account, template, array }: Contender): MemoryUse | undefined {
    const own = array && this.#gpuMemory.get(array.id);
    return own ?? this.#gpuMemory.get(kindOf(account, template));
  }

  /** Estimates a task's run time and memory from similar tasks. Null if none has completed. */
  estimate(account: string, spec: TaskSpec, nodeId: string | null): Estimate | null {
    return this.#history.estimate(kindOf(account, spec), nodeId);
  }

  /** Records how the current attempt has ended. Call this while the task still has its slot. */
  attemptEnded(
    wallMs: number,
    task: ActiveTask,
    {
      end,
      reason,
      outcome,
    }: { end: AttemptEnd; reason: string | null; outcome: AttemptOutcome | null },
  ): void {
    const { record } = task;
    const nodeId = record.nodeId ?? '';
    const times = { assignedAt: record.assignedAt ?? wallMs, endedAt: wallMs };
    const results = this.#bundles.runOf(task)?.results;
    if (end === 'completed' && outcome) {
      const slowness = slownessOf({ id: nodeId }, this.slownessFor(task));
      const itemMs = this.#bundles.prefetchOf(task)?.itemMs;
      const slotMs = itemMs ?? wallMs - times.assignedAt;
      results?.succeeded(nodeId, times.assignedAt, slotMs / slowness);
      const isOutlasted = this.#bundles.isOutlasted(task);
      return this.#learn(task, { ...record, outcome, endedAt: wallMs }, isOutlasted, itemMs);
    }
    const fault = faultOf(end, outcome);
    // A node that has stopped responding gets no task anyway, and may return with this very attempt.
    if (fault === null || (end === 'lost' && outcome === null)) return;
    const failure = { fault, reason: reason?.slice(0, reasonLengthMax) ?? '', at: wallMs };
    results?.failed(nodeId, failure, times);
    const others = fault === 'start' ? (results?.nodesWithStartError(failure.reason) ?? []) : [];
    task.recordFailure([nodeId, ...others], failure);
  }

  /** Adds a completed task from the stored history. */
  restore(account: string, record: TaskRecord, array: ArrayTerms | undefined): void {
    const template = array?.spec ?? record.spec;
    this.#learn({ account, template, demand: demandOf(template) }, record, false);
  }

  #learn(
    { account, template, demand }: Pick<Contender, 'account' | 'template' | 'demand'>,
    { nodeId, outcome, assignedAt, endedAt, group, bundle }: TaskRecord,
    isOutlasted: boolean,
    prefetchedItemMs?: number,
  ): void {
    if (nodeId === null || outcome === null || assignedAt === null || endedAt === null) return;
    if (outcome.reused_from || !endsWithItsWork(template)) return;
    const elapsedMs = Math.max(0, endedAt - assignedAt);
    const executionMs = Math.min(outcome.execution_ms, elapsedMs);
    const run = {
      nodeId,
      isTrusted: this.#nodes.get(nodeId)?.isUntrusted === false,
      assignedAt,
      endedAt,
      executionMs,
      // A task in a bundle has also waited for the others. Unless it was prefetched, its files are small.
      totalMs: bundle === undefined ? elapsedMs : (prefetchedItemMs ?? executionMs),
      hasSharedPreparation: needsPreparation(template),
      isOutlasted,
    };
    const reportedOf = (id: string) =>
      isCpuBound(demand) ? (this.#nodes.speeds.reported.get(id) ?? 1) : 1;
    const cohortId = group?.kind === 'array' ? group.id : '';
    const kind = kindOf(account, template);
    this.#history.record(kind, outcome, { cohortId, run, reportedOf });
    // An untrusted node could keep the work off the other nodes by reporting a large peak.
    if (this.#nodes.get(nodeId)?.isUntrusted) return;
    const { anon_peak_bytes: peakBytes = 0, gpu_memory_peak_bytes: gpuBytes } = outcome.usage ?? {};
    // Any other task's peak may be what its framework has taken in advance.
    if (gpuBytes && demand.gpus?.isPacked)
      for (const key of cohortId === '' ? [kind] : [kind, cohortId])
        this.#gpuMemory.add(key, gpuBytes, true);
    this.#memory.add(kind, peakBytes);
    // Even small items must replace the estimate that the array has inherited from its kind.
    if (cohortId !== '')
      this.#memory.add(cohortId, peakBytes, this.#memory.get(kind) !== undefined);
  }
}

/** Whether the speed of one CPU says anything about the task. */
function isCpuBound({ gpus, resources }: Demand): boolean {
  return gpus === null && resources.milliCpus >= 1000;
}

/** A server, such as the worker of remote functions, and a terminal live for as long as their user likes. */
export function endsWithItsWork({ lifetime, ports, terminal }: TaskSpec): boolean {
  return lifetime !== 'service' && ports === undefined && !terminal;
}

function needsPreparation(spec: TaskSpec): boolean {
  if (buildsEnvironment(spec) || (spec.image ?? spec.sync ?? spec.task_inputs) !== undefined)
    return true;
  return blobsOf(spec).reduce((sum, blob) => sum + blob.size_bytes, 0) >= largeInputBytes;
}
