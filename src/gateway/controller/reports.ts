import type { Clock } from '../../lib/ports/clock.ts';
import { isoTime } from '../../lib/wall-time.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import type { AccessLogEntryView } from '../../services/api.ts';
import type { GatewayReport, ServiceCounts } from '../model/access-log.ts';

/** One that hangs must not hold up the figures of all. */
const answerMs = 2000;

interface GatewaysDeps {
  readonly links: Pick<Links, 'nodeIds' | 'request'>;
  readonly clock: Clock;
  nameOf(nodeId: string): string | undefined;
  isService(name: string): boolean;
}

export interface GatewayFigures {
  /** Open ones, by the name of the node. */
  readonly connections: ReadonlyMap<string, number>;
  /** Of all gateways together, by service. */
  readonly services: ReadonlyMap<string, ServiceCounts>;
}

/** What is asked of services, through the gateways of all nodes. */
export class Gateways {
  readonly #deps: GatewaysDeps;
  /** What each has counted when it was asked last, by node. */
  readonly #last = new Map<string, GatewayReport['services']>();
  readonly #totals = new Map<string, ServiceCounts>();

  constructor(deps: GatewaysDeps) {
    this.#deps = deps;
  }

  /** Sums only grow, whichever gateway begins anew or is away. */
  async figures(): Promise<GatewayFigures> {
    const { isService } = this.#deps;
    const connections = new Map<string, number>();
    for (const [nodeId, node, report] of await this.#reports({ lines: 0 })) {
      connections.set(node, report.connections);
      const last = this.#last.get(nodeId) ?? {};
      this.#last.set(nodeId, report.services);
      for (const [name, counts] of Object.entries(report.services)) {
        // Whatever a node says, there are no more labels than services.
        if (isService(name))
          this.#totals.set(name, grown(this.#totals.get(name), counts, last[name]));
      }
    }
    for (const name of this.#totals.keys()) if (!isService(name)) this.#totals.delete(name);
    return { connections, services: this.#totals };
  }

  /** Published ports that cannot be had on some node, and why: in words. */
  async takenPorts(): Promise<ReadonlyMap<number, string>> {
    const reports = await this.#reports({ lines: 0 });
    const taken = reports.flatMap(([, node, { taken_ports: ports = [] }]) =>
      ports.map(({ port, problem }) => {
        return [port, `port ${port} of ${node} does not lead to it: ${problem}`] as const;
      }),
    );
    return new Map(taken);
  }

  /** The oldest first. */
  async visits(limit: number, service?: string): Promise<readonly AccessLogEntryView[]> {
    const asked = { lines: limit, ...(service !== undefined && { service }) };
    const lines = (await this.#reports(asked)).flatMap(([nodeId, node, report]) =>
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

  /** Of those that answer. */
  async #reports(asked: { readonly lines: number; readonly service?: string }) {
    const { links, clock, nameOf } = this.#deps;
    const reports = links.nodeIds.map(async (nodeId) => {
      const late = Promise.withResolvers<null>();
      const cancel = clock.after(answerMs, () => late.resolve(null));
      const answer = links.request(nodeId, 'access_log_request', asked).catch(() => null);
      const report = await Promise.race([answer, late.promise]).finally(cancel);
      return report === null ? [] : [[nodeId, nameOf(nodeId) ?? nodeId, report] as const];
    });
    return (await Promise.all(reports)).flat();
  }
}

/** Who counts less than before has begun anew. */
function grown(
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
