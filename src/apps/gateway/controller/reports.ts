/** Collects request metrics and access logs from the gateways of all nodes. */

import type { Clock } from '../../../lib/ports/clock.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { AccessLogEntryView } from '../api.ts';
import type { GatewayReport, ServiceCounts } from '../model/access-log.ts';

/** Timeout per node, so that one hung node does not block the whole report. */
const reportTimeoutMs = 2000;

interface GatewaysDeps {
  readonly links: Pick<Links, 'nodeIds' | 'request'>;
  readonly clock: Clock;
  nameOf(nodeId: string): string | undefined;
  isService(name: string): boolean;
}

export interface GatewayMetrics {
  /** Open connections, by node name. */
  readonly connections: ReadonlyMap<string, number>;
  /** Totals across all gateways, by service. */
  readonly services: ReadonlyMap<string, ServiceCounts>;
}

/** Aggregates the reports of all gateways. */
export class Gateways {
  readonly #deps: GatewaysDeps;
  /** The counters in each node's previous report, by node id. */
  readonly #last = new Map<string, GatewayReport['services']>();
  readonly #totals = new Map<string, ServiceCounts>();

  constructor(deps: GatewaysDeps) {
    this.#deps = deps;
  }

  /**
   * Returns the current metrics. Totals are monotonic, even if a gateway restarts or is
   * unreachable.
   */
  async metrics(): Promise<GatewayMetrics> {
    const { isService } = this.#deps;
    const connections = new Map<string, number>();
    for (const [nodeId, node, report] of await this.#reports({ lines: 0 })) {
      connections.set(node, report.connections);
      const last = this.#last.get(nodeId) ?? {};
      this.#last.set(nodeId, report.services);
      for (const [name, counts] of Object.entries(report.services)) {
        // Ignore unknown services, so that a node cannot inflate the cardinality of metric labels.
        if (isService(name))
          this.#totals.set(name, accumulate(this.#totals.get(name), counts, last[name]));
      }
    }
    for (const name of this.#totals.keys()) if (!isService(name)) this.#totals.delete(name);
    return { connections, services: this.#totals };
  }

  /** Returns the latest `limit` access log entries of all gateways, oldest first. */
  async accessLog(limit: number, service?: string): Promise<readonly AccessLogEntryView[]> {
    const query = { lines: limit, ...(service !== undefined && { service }) };
    const lines = (await this.#reports(query)).flatMap(([nodeId, node, report]) =>
      report.lines.map(({ number, at, ms, ...line }) => ({
        at,
        view: {
          id: `${nodeId}-${at}-${number}`,
          time: isoTime(at),
          node,
          ...line,
          duration_ms: Math.round(ms),
        },
      })),
    );
    return lines
      .toSorted((a, b) => a.at - b.at)
      .slice(-limit)
      .map(({ view }) => view);
  }

  /** Requests a report from every connected node, and omits nodes that fail or time out. */
  async #reports(query: { readonly lines: number; readonly service?: string }) {
    const { links, clock, nameOf } = this.#deps;
    const reports = links.nodeIds.map(async (nodeId) => {
      const timeout = Promise.withResolvers<null>();
      const cancel = clock.after(reportTimeoutMs, () => timeout.resolve(null));
      const response = links.request(nodeId, 'access_log_request', query).catch(() => null);
      const report = await Promise.race([response, timeout.promise]).finally(cancel);
      return report === null ? [] : [[nodeId, nameOf(nodeId) ?? nodeId, report] as const];
    });
    return (await Promise.all(reports)).flat();
  }
}

/**
 * Adds the increase since the previous report to the total. A lower count means that the gateway
 * restarted.
 */
function accumulate(
  total: ServiceCounts | undefined,
  now: ServiceCounts,
  before: ServiceCounts | undefined,
): ServiceCounts {
  const sum = (counts: ServiceCounts) => counts.answers.reduce((all, one) => all + one, 0);
  const from = before !== undefined && sum(now) >= sum(before) ? before : undefined;
  const add = (all = 0, one = 0, known = 0) => all + Math.max(0, one - known);
  return {
    answers: now.answers.map((one, at) => add(total?.answers[at], one, from?.answers[at])),
    durations: now.durations.map((one, at) => add(total?.durations[at], one, from?.durations[at])),
    bytes: add(total?.bytes, now.bytes, from?.bytes),
    seconds: add(total?.seconds, now.seconds, from?.seconds),
  };
}
