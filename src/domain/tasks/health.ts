/**
 * The health of an attempt, derived from the results of its probes.
 *
 * An attempt is starting, ready or unhealthy. A successful probe always makes it ready. A ready attempt
 * becomes unhealthy after `retries` consecutive failures. A starting attempt becomes unhealthy after
 * `start_ms` or, on Docker's schedule, after `retries` failures outside `start_period_ms`. Readiness and
 * liveness are separate: `on_unhealthy` decides whether an unhealthy attempt is also restarted.
 */
import type { ImageCheck } from '../runtimes/image-check.ts';
import type { TaskSpec } from './spec.ts';

export interface Health {
  readonly isReady: boolean;
  readonly isUnhealthy: boolean;
  /** Number of consecutive failed probes that count. */
  readonly failures: number;
  /** Why the last probe failed, or null if it succeeded. */
  readonly problem: string | null;
}

/** The new health and the action that follow from a probe result. */
interface Verdict extends Health {
  /** Why the attempt must be stopped, or null if it may continue. */
  readonly stopReason: string | null;
  /** Delay before the next probe. */
  readonly nextProbeMs: number;
}

export const unknownHealth: Health = {
  isReady: false,
  isUnhealthy: false,
  failures: 0,
  problem: null,
};

export const awaitingProbe: Health = {
  ...unknownHealth,
  problem: 'waiting for the first health check',
};

const defaults = {
  interval_ms: 5000,
  timeout_ms: 5000,
  start_ms: 120_000,
  start_interval_ms: 5000,
  retries: 3,
} as const;

/** The minimum probe interval during startup. */
const startupProbeMsMin = 100;

/** Docker's defaults, where they differ from Muster's. */
export const dockerCheckDefaults = { interval_ms: 30_000, timeout_ms: 30_000, start_period_ms: 0 };

type Requested = NonNullable<TaskSpec['health']>;
export type Settings = Requested &
  Required<Pick<Requested, keyof typeof defaults>> & {
    /** Set if every probe fails with this reason. */
    readonly problem?: string;
  };

/** @param image The health check of the image, which applies only with `health.from_image`. */
export function healthSettings(
  { health: requested, lifetime }: Pick<TaskSpec, 'health' | 'lifetime'>,
  image: ImageCheck | null = null,
): Settings {
  // A batch task may open its port late or never, so only a check that it requested can end it.
  const health: Requested =
    requested ?? (lifetime === 'service' ? {} : { on_unhealthy: 'unready' });
  const own = { ...defaults, ...health };
  if (health.from_image === undefined || health.disable) return own;
  if (image === null) return { ...own, disable: health.from_image === 'or_none' };
  if ('problem' in image) {
    const problem = `the HEALTHCHECK of the image is invalid, because ${image.problem}; replace or disable it`;
    return { ...own, start_period_ms: 0, interval_ms: defaults.interval_ms, retries: 1, problem };
  }
  const { start_period_ms: periodMs, ...merged } = {
    ...defaults,
    ...dockerCheckDefaults,
    ...image,
    ...health,
  };
  // A spec with `start_ms` and without Docker's `start_period_ms` needs no start period.
  if (health.start_ms !== undefined && health.start_period_ms === undefined) return merged;
  // A deployment or update waits for the first check. An image that is checked every few minutes therefore
  // gets a start period, in which it is checked at the default interval.
  const { interval_ms: defaultMs } = dockerCheckDefaults;
  if (periodMs === 0 && health.interval_ms === undefined && merged.interval_ms > defaultMs)
    return { ...merged, start_period_ms: merged.interval_ms, start_interval_ms: defaultMs };
  return { ...merged, start_period_ms: periodMs };
}

/**
 * The delay before the first probe. Checks that were written for Docker rely on it. For example, PostgreSQL's
 * image runs a temporary server during its first seconds, which passes `pg_isready`.
 */
export function firstProbeMs(settings: Settings): number {
  const { start_period_ms: periodMs } = settings;
  if (periodMs === undefined || settings.disable) return 0;
  return periodMs > 0
    ? Math.min(settings.start_interval_ms, settings.interval_ms)
    : settings.interval_ms;
}

/** The time within which a working attempt passes its next probe, unless its image sets a longer interval. */
export function probeGapMsMax({ health }: Pick<TaskSpec, 'health'>): number {
  const usual = health?.from_image === undefined ? defaults : dockerCheckDefaults;
  return (health?.interval_ms ?? usual.interval_ms) + defaults.timeout_ms;
}

/**
 * Whether a starting attempt may get requests, as in Docker, whose schedule delays the first probe. On the
 * host network, only a probe shows that the port belongs to the attempt.
 */
export function servesWhileStarting(
  { isReady, isUnhealthy }: Health,
  settings: Settings,
  hasOwnNetwork: boolean,
): boolean {
  return !isReady && !isUnhealthy && hasOwnNetwork && firstProbeMs(settings) > 0;
}

/**
 * Applies a probe result.
 * @param problem Why the probe failed, or null if it succeeded.
 * @param ageMs How long the attempt has been running.
 */
export function applyProbe(
  before: Health,
  problem: string | null,
  ageMs: number,
  settings: Settings,
): Verdict {
  const { interval_ms: intervalMs, start_ms: startMs, start_period_ms: periodMs } = settings;
  const passed = { isReady: true, isUnhealthy: false, failures: 0, problem };
  if (problem === null) return { ...passed, stopReason: null, nextProbeMs: intervalMs };
  const isStarting = !before.isReady && !before.isUnhealthy;
  if (isStarting && ageMs < (periodMs ?? startMs)) {
    // By default, probe often at first and back off in proportion to the attempt's age.
    const delayMs =
      periodMs === undefined ? Math.max(startupProbeMsMin, ageMs / 4) : settings.start_interval_ms;
    return {
      ...unknownHealth,
      problem,
      stopReason: null,
      nextProbeMs: Math.min(intervalMs, delayMs),
    };
  }
  const failures = before.failures + 1;
  const isLate = isStarting && periodMs === undefined;
  const isUnhealthy = before.isUnhealthy || isLate || failures >= settings.retries;
  const reason = isLate
    ? `health check did not pass within ${startMs / 1000} s: ${problem}`
    : `health check failed: ${problem}`;
  return {
    isReady: before.isReady && !isUnhealthy,
    isUnhealthy,
    failures,
    problem,
    stopReason: isUnhealthy && settings.on_unhealthy !== 'unready' ? reason : null,
    nextProbeMs: intervalMs,
  };
}
