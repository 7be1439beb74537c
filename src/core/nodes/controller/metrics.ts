/**
 * Keeps the metrics history of all nodes. While a client is viewing a node's metrics, the
 * node is *watched*, and reports more often.
 */
import type { Clock } from '../../../lib/ports/clock.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import { AttemptHistories, type UsagePoint } from '../inventory/model/attempt-histories.ts';
import {
  downsampleStepMs,
  type HistoryRange,
  historyRanges,
  NodeHistory,
  type Summary,
  storedStepMs,
} from '../inventory/model/node-history.ts';
import type { MetricsArchive } from './metrics-archive.ts';

/** Reporting interval of a watched node. It applies for `watchedForMs` after each request. */
export const watchedIntervalMs = 1000;
/** Maximum total sample rate when the whole cluster is watched. */
const clusterMeasurementsPerSecond = 100;
/** At this interval or above, heartbeats already provide the samples, so no request is sent. */
const clusterIntervalMsMax = 5000;
const watchedForMs = 15_000;
/** A watch request is renewed after this long. */
const renewWatchMs = 5000;

/** Metrics history of all nodes. The last day is in memory, and hourly summaries are on disk. */
export class NodeMetrics {
  readonly #clock: Clock;
  readonly #send: (nodeId: string, request: DataOf<'metrics_request'>) => void;
  readonly #histories = new Map<string, NodeHistory>();
  readonly #attempts = new Map<string, AttemptHistories>();
  readonly #archive: MetricsArchive;
  readonly #watches = new Map<string, { readonly atMs: number; readonly intervalMs: number }>();

  /** `deps.requestMetrics` sends a request to a node if its control link is open. */
  constructor(deps: {
    clock: Clock;
    archive: MetricsArchive;
    requestMetrics: (nodeId: string, request: DataOf<'metrics_request'>) => void;
  }) {
    this.#clock = deps.clock;
    this.#archive = deps.archive;
    this.#send = deps.requestMetrics;
  }

  /** Records a sample from a node. */
  record(nodeId: string, sample: DataOf<'metrics'>): void {
    const atMs = this.#clock.wallNow();
    const history = this.#histories.get(nodeId) ?? new NodeHistory();
    const attempts = this.#attempts.get(nodeId) ?? new AttemptHistories();
    this.#histories.set(nodeId, history);
    this.#attempts.set(nodeId, attempts);
    history.record(atMs, sample);
    attempts.record(atMs, sample);
  }

  /** Stores a summary of each node's samples since the last call. Rejects if the disk fails. */
  async save(): Promise<void> {
    const summaries = [...this.#histories].flatMap(([nodeId, history]) => {
      const summary = history.takeSummary();
      return summary === null ? [] : [[nodeId, summary] as const];
    });
    if (summaries.length > 0) await this.#archive.append(new Map(summaries), this.#clock.wallNow());
  }

  /**
   * Returns the summaries of a range, oldest first, and their usual distance in ms. Ranges of up to a
   * day use the 5-minute summaries, preceded by hourly ones for the time before the controller started.
   */
  async downsampled(
    nodeId: string,
    range: HistoryRange,
  ): Promise<{ readonly stepMs: number; readonly summaries: readonly Summary[] }> {
    const nowMs = this.#clock.wallNow();
    const sinceMs = nowMs - historyRanges[range];
    const stored = await this.#archive.read(nodeId, nowMs);
    const history = this.#histories.get(nodeId);
    const isHourly = range === '7d';
    const unsaved = history?.unsavedSummary;
    const fromMemory = isHourly ? (unsaved ? [unsaved] : []) : (history?.summaries(sinceMs) ?? []);
    const untilMs = fromMemory[0]?.at_ms ?? Number.POSITIVE_INFINITY;
    const earlier = stored.filter(({ at_ms: atMs }) => atMs >= sinceMs && atMs < untilMs);
    return {
      stepMs: isHourly ? storedStepMs : downsampleStepMs,
      // The clock may have been set back.
      summaries: [...earlier, ...fromMemory].toSorted((a, b) => a.at_ms - b.at_ms),
    };
  }

  /** Returns the resource usage of an attempt, as reported by the node that ran it. */
  attemptUsage(nodeId: string, taskId: string, attempt: number): readonly UsagePoint[] {
    return this.#attempts.get(nodeId)?.points(taskId, attempt) ?? [];
  }

  history(nodeId: string): NodeHistory | undefined {
    return this.#histories.get(nodeId);
  }

  /** Makes a node report metrics at the given interval for a short time. */
  watch(nodeId: string, intervalMs: number = watchedIntervalMs): void {
    const nowMs = this.#clock.now();
    const requested = this.#watches.get(nodeId);
    if (requested && nowMs - requested.atMs < renewWatchMs && requested.intervalMs <= intervalMs)
      return;
    this.#watches.set(nodeId, { atMs: nowMs, intervalMs });
    this.#send(nodeId, { interval_ms: intervalMs, for_ms: watchedForMs });
  }

  /** Watches all of these nodes. They report every second, or less often in a large cluster. */
  watchAll(nodeIds: readonly string[]): void {
    const intervalMs = (1000 * nodeIds.length) / clusterMeasurementsPerSecond;
    if (intervalMs >= clusterIntervalMsMax) return;
    for (const id of nodeIds) this.watch(id, Math.max(watchedIntervalMs, Math.ceil(intervalMs)));
  }

  /** Drops the history of a removed node. */
  forget(nodeId: string): void {
    this.#histories.delete(nodeId);
    this.#attempts.delete(nodeId);
    this.#watches.delete(nodeId);
  }
}
