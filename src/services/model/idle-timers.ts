/**
 * Decides when services with an idle timeout sleep and wake.
 *
 * Invariants: a sleeping service has no entry here, and any reported use wakes it. The timeout counts only
 * while a replica is ready, so a slow start is never interrupted.
 */
import { activityIntervalMs } from '../../gateway/model/idle.ts';
import { gatewaySettingsOf, type ServiceRecord } from './service.ts';

/** Time for a gateway to notice an open connection (it checks once per second) and to deliver its report. */
const reportDelayMs = 2500;

interface Decision {
  readonly isAsleep: boolean;
  /** When to decide again even if nothing changes, or Infinity. */
  readonly checkAfterMs: number;
}

export class IdleTimers {
  /** When each service was last used, in monotonic ms, by service id. */
  readonly #usedAtMs = new Map<string, number>();

  markUsed(serviceId: string, nowMs: number): void {
    this.#usedAtMs.set(serviceId, nowMs);
  }

  /** Makes the next decision put the service to sleep, unless a client uses it first. */
  expire(serviceId: string): void {
    this.#usedAtMs.set(serviceId, -Infinity);
  }

  /** When the service was last used. Undefined if it cannot sleep, or if a request may be in progress. */
  unusedSince(service: ServiceRecord, nowMs: number): number | undefined {
    const { idle_ms: idleMs } = gatewaySettingsOf(service);
    const usedAtMs = this.#usedAtMs.get(service.id);
    if (idleMs === null || usedAtMs === undefined || service.isAsleep) return undefined;
    return nowMs - usedAtMs > activityIntervalMs(idleMs) + reportDelayMs ? usedAtMs : undefined;
  }

  forget(serviceId: string): void {
    this.#usedAtMs.delete(serviceId);
  }

  decide(service: ServiceRecord, hasReadyReplica: boolean, nowMs: number): Decision {
    const { id, isAsleep, isProven, isStopped } = service;
    const { idle_ms: idleMs } = gatewaySettingsOf(service);
    const maySleep = idleMs !== null && isProven && !isStopped && service.replicas > 0;
    if (maySleep && isAsleep) return { isAsleep: !this.#usedAtMs.has(id), checkAfterMs: Infinity };
    if (!maySleep || !hasReadyReplica) {
      this.forget(id);
      return { isAsleep: false, checkAfterMs: Infinity };
    }
    const usedAtMs = this.#usedAtMs.get(id) ?? nowMs;
    // Gateways do not report every request, so the service may have been used a little later.
    const leftMs = usedAtMs + idleMs + activityIntervalMs(idleMs) - nowMs;
    if (leftMs > 0) this.markUsed(id, usedAtMs);
    else this.forget(id);
    return leftMs > 0
      ? { isAsleep: false, checkAfterMs: leftMs }
      : { isAsleep: true, checkAfterMs: Infinity };
  }
}
