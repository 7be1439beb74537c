/**
 * Keeps the metrics history of all nodes in memory. While a client is viewing a node's metrics, the
 * node is *watched*, and is asked to report more often.
 */
import type { Clock } from '../../../lib/ports/clock.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import { NodeHistory } from '../../inventory/model/node-history.ts';

/** Reporting interval of a watched node. It applies for `watchedForMs` after each request. */
export const watchedIntervalMs = 1000;
/** Maximum total sample rate when the whole fleet is watched. */
const fleetMeasurementsPerSecond = 100;
/** At this interval or above, heartbeats already provide the samples, so no request is sent. */
const fleetIntervalMsMax = 5000;
const watchedForMs = 15_000;
/** A watch request is renewed after this long. */
const renewWatchMs = 5000;

/** Metrics history of all nodes. It is held in the controller's memory and is lost on restart. */
export class NodeMetrics {
  readonly #clock: Clock;
  readonly #send: (nodeId: string, request: DataOf<'metrics_request'>) => void;
  readonly #histories = new Map<string, NodeHistory>();
  readonly #watches = new Map<string, { readonly atMs: number; readonly intervalMs: number }>();

  /** `deps.requestMetrics` sends a request to a node if its control link is open. */
  constructor(deps: {
    clock: Clock;
    requestMetrics: (nodeId: string, request: DataOf<'metrics_request'>) => void;
  }) {
    this.#clock = deps.clock;
    this.#send = deps.requestMetrics;
  }

  /** Records a sample from a member. */
  record(nodeId: string, sample: DataOf<'metrics'>): void {
    let history = this.#histories.get(nodeId);
    if (!history) {
      history = new NodeHistory();
      this.#histories.set(nodeId, history);
    }
    history.record(this.#clock.wallNow(), sample);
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
    const intervalMs = (1000 * nodeIds.length) / fleetMeasurementsPerSecond;
    if (intervalMs >= fleetIntervalMsMax) return;
    for (const id of nodeIds) this.watch(id, Math.max(watchedIntervalMs, Math.ceil(intervalMs)));
  }

  /** Drops the history of a removed node. */
  forget(nodeId: string): void {
    this.#histories.delete(nodeId);
    this.#watches.delete(nodeId);
  }
}
