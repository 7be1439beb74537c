/** Reports the use of services that scale to zero, and holds their clients while a replica starts. */
import type { Clock } from '../../../lib/ports/clock.ts';
import { gatewayLimits } from '../limits.ts';
import { activityIntervalMs } from '../model/idle.ts';
import type { ServiceRoutes } from '../model/routes.ts';

/** A held client repeats its report this often, because the controller may have been unreachable. */
const wakeIntervalMs = 1000;

interface IdleService {
  readonly intervalMs: number;
  readonly replicaIds: readonly string[];
  reportedAtMs: number;
}

/** A request or connection that waits for a replica. See `RequestMemory` for the limits. */
interface HeldClient {
  readonly service: string;
  readonly deadlineMs: number;
  /** Whether a replica is ready or the client has disconnected. */
  isOver(): boolean;
  release(): void;
}

export class IdleServices {
  readonly #clock: Clock;
  readonly #report: (service: string) => void;
  #services = new Map<string, IdleService>();
  readonly #held = new Set<HeldClient>();

  /** @param report Notifies the controller that the service is in use. */
  constructor(clock: Clock, report: (service: string) => void) {
    this.#clock = clock;
    this.#report = report;
  }

  setRoutes({ services, links = [], idle = [] }: ServiceRoutes): void {
    const routes = Map.groupBy([...services, ...links], ({ name }) => name);
    const entries = idle.map(({ name, timeout_ms: timeoutMs }): [string, IdleService] => {
      const replicaIds = (routes.get(name) ?? []).flatMap(({ replicas }) =>
        replicas.map(({ id }) => id),
      );
      const intervalMs = replicaIds.length === 0 ? wakeIntervalMs : activityIntervalMs(timeoutMs);
      const reportedAtMs = this.#services.get(name)?.reportedAtMs ?? Number.NEGATIVE_INFINITY;
      return [name, { intervalMs, replicaIds, reportedAtMs }];
    });
    this.#services = new Map(entries);
  }

  /** Notes a request or a connection. Has no effect on a service without an idle timeout. */
  markUsed(name: string): void {
    const service = this.#services.get(name);
    if (service === undefined) return;
    const now = this.#clock.now();
    if (now - service.reportedAtMs < service.intervalMs) return;
    service.reportedAtMs = now;
    this.#report(name);
  }

  /**
   * Returns a promise that resolves when `isOver` becomes true or the hold times out, and never rejects.
   * Returns null if the service does not scale to zero, or if there is nothing to wait for.
   */
  hold(service: string, isOver: () => boolean): Promise<void> | null {
    if (!this.#services.has(service) || isOver()) return null;
    this.markUsed(service);
    const deadlineMs = this.#clock.now() + gatewayLimits.gatewayHoldMsMax;
    return new Promise((release) => void this.#held.add({ service, deadlineMs, isOver, release }));
  }

  /** Stops holding the current clients of a service that cannot be woken. */
  release(service: string): void {
    for (const client of this.#held)
      if (client.service === service && this.#held.delete(client)) client.release();
  }

  /** Releases clients, and counts open streams and held clients as use. */
  sweep(isBusy: (replicaId: string) => boolean): void {
    const now = this.#clock.now();
    for (const client of this.#held) {
      if (now < client.deadlineMs && this.#services.has(client.service) && !client.isOver()) {
        this.markUsed(client.service);
        continue;
      }
      this.#held.delete(client);
      client.release();
    }
    for (const [name, { replicaIds }] of this.#services)
      if (replicaIds.some(isBusy)) this.markUsed(name);
  }
}
