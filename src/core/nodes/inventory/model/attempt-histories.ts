/** In-memory time series of the resource usage of one node's attempts. */

import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import type { DataOf } from '../../../../platform/link/model/messages.ts';

/** The usage of an attempt during a short period. A null value was not measured. */
export interface UsagePoint {
  /** Unix time of the period's first sample, in ms. */
  readonly at_ms: number;
  /** Mean, in percent of one core. */
  readonly cpu_percent: number | null;
  /** Peak. */
  readonly memory_bytes: number | null;
  /** Peak of the sum over all GPUs. */
  readonly gpu_memory_bytes: number | null;
}

interface WeightedPoint extends UsagePoint {
  /** Number of CPU samples in the mean. */
  readonly weight: number;
}

interface AttemptHistory {
  points: WeightedPoint[];
  /** Minimum time between points. It doubles whenever `points` is full. */
  stepMs: number;
}

const firstStepMs = 1000;

/**
 * The usage of the latest attempts on a node. Each series covers the attempt's whole run with a bounded
 * number of points. Every node has its own instance, so a node cannot falsify or evict another's data.
 */
export class AttemptHistories {
  /** By `keyOf`, in the order of their first sample. */
  readonly #histories = new Map<string, AttemptHistory>();

  /** @param atMs Wall-clock time in ms. */
  record(atMs: number, { attempts = [], gpus = [] }: DataOf<'metrics'>): void {
    if (attempts.length === 0) return;
    const running = new Set(attempts.map((load) => keyOf(load.task_id, load.attempt)));
    const ended = [...this.#histories.keys()].filter((key) => !running.has(key));
    const processes = Map.groupBy(
      gpus.flatMap((gpu) => gpu.processes ?? []),
      ({ task_id: taskId }) => taskId,
    );
    for (const load of attempts) {
      const history = this.#historyFor(keyOf(load.task_id, load.attempt), ended);
      if (history === null) continue;
      const onGpus = processes.get(load.task_id)?.map(({ memory_bytes: bytes }) => bytes ?? 0);
      append(history, {
        at_ms: atMs,
        cpu_percent: load.cpu_percent ?? null,
        memory_bytes: load.memory_bytes ?? null,
        gpu_memory_bytes: onGpus?.reduce((sum, bytes) => sum + bytes) ?? null,
        weight: load.cpu_percent === undefined ? 0 : 1,
      });
    }
  }

  /** Returns the points of an attempt, oldest first. Empty if it has no history. */
  points(taskId: string, attempt: number): readonly UsagePoint[] {
    const points = this.#histories.get(keyOf(taskId, attempt))?.points ?? [];
    return points.map(({ weight: _weight, ...point }) => point);
  }

  /** Makes room by removing the first of `ended`. Returns null if every history is of a running attempt. */
  #historyFor(key: string, ended: string[]): AttemptHistory | null {
    const existing = this.#histories.get(key);
    if (existing) return existing;
    if (this.#histories.size >= clusterLimits.attemptsWithHistoryMax) {
      const oldest = ended.shift();
      if (oldest === undefined) return null;
      this.#histories.delete(oldest);
    }
    const history = { points: [], stepMs: firstStepMs };
    this.#histories.set(key, history);
    return history;
  }
}

function keyOf(taskId: string, attempt: number): string {
  return `${taskId} ${attempt}`;
}

function append(history: AttemptHistory, point: WeightedPoint): void {
  addOrMerge(history, point);
  while (history.points.length > clusterLimits.attemptPointsMax) {
    history.stepMs *= 2;
    for (const earlier of history.points.splice(0)) addOrMerge(history, earlier);
  }
}

function addOrMerge({ points, stepMs }: AttemptHistory, point: WeightedPoint): void {
  const last = points.at(-1);
  if (last === undefined || point.at_ms - last.at_ms >= stepMs) points.push(point);
  else points[points.length - 1] = merged(last, point);
}

function merged(a: WeightedPoint, b: WeightedPoint): WeightedPoint {
  const weight = a.weight + b.weight;
  const cpuSum = (a.cpu_percent ?? 0) * a.weight + (b.cpu_percent ?? 0) * b.weight;
  return {
    at_ms: a.at_ms,
    cpu_percent: weight === 0 ? null : cpuSum / weight,
    memory_bytes: larger(a.memory_bytes, b.memory_bytes),
    gpu_memory_bytes: larger(a.gpu_memory_bytes, b.gpu_memory_bytes),
    weight,
  };
}

function larger(a: number | null, b: number | null): number | null {
  return a === null || b === null ? (a ?? b) : Math.max(a, b);
}
