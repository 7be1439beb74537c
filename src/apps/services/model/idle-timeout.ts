/**
 * Decides when services with an idle timeout sleep and wake.
 *
 * Invariants: a sleeping service has no time of last use, and any reported use wakes it. The timeout counts
 * only while a replica is ready, so a slow start is never interrupted.
 */
import { activityIntervalMs } from '../../gateway/model/idle.ts';
import { gatewaySettingsOf, type ServiceRecord } from './service.ts';

/** Time for a gateway to notice an open connection (it checks once per second) and to deliver its report. */
const reportDelayMs = 2500;

interface SleepDecision {
  readonly isAsleep: boolean;
  /** The time of last use to pass to the next decision. */
  readonly usedAtMs: number | null;
  /** When to decide again even if nothing changes, or Infinity. */
  readonly checkAfterMs: number;
}

/**
 * @param usedAtMs When the service was last used, or null. -Infinity makes it sleep early.
 * @param isNeeded Whether a service that depends on this one is awake.
 */
export function decideSleep(
  service: ServiceRecord,
  usedAtMs: number | null,
  hasReadyReplica: boolean,
  nowMs: number,
  isNeeded = false,
): SleepDecision {
  const { isAsleep, isProven, isStopped } = service;
  const { idle_ms: idleMs } = gatewaySettingsOf(service);
  const maySleep = idleMs !== null && isProven && !isStopped && service.replicas > 0 && !isNeeded;
  if (maySleep && isAsleep)
    return { isAsleep: usedAtMs === null, usedAtMs, checkAfterMs: Infinity };
  if (!maySleep || !hasReadyReplica)
    return { isAsleep: false, usedAtMs: null, checkAfterMs: Infinity };
  const sinceMs = usedAtMs ?? nowMs;
  // Gateways do not report every request, so the service may have been used a little later.
  const leftMs = sinceMs + idleMs + activityIntervalMs(idleMs) - nowMs;
  return leftMs > 0
    ? { isAsleep: false, usedAtMs: sinceMs, checkAfterMs: leftMs }
    : { isAsleep: true, usedAtMs: null, checkAfterMs: Infinity };
}

/** Whether the service can sleep, and was last used so long ago that no request can be in progress. */
export function isUnused(service: ServiceRecord, usedAtMs: number, nowMs: number): boolean {
  const { idle_ms: idleMs } = gatewaySettingsOf(service);
  if (idleMs === null || service.isAsleep) return false;
  return nowMs - usedAtMs > activityIntervalMs(idleMs) + reportDelayMs;
}
