/**
 * Evaluates the lending rules against the clock and the sensors, to decide whether a node accepts
 * tasks.
 */

import type { ZoneOffset } from '../../../../domain/nodes/hours.ts';
import type { LendingRules, LendingState } from '../../../../domain/nodes/lending-rules.ts';
import type { Resources } from '../../../../domain/nodes/resources.ts';
import { formatDuration } from '../../../../lib/duration.ts';
import { byClock, withExpiredPause } from './clock-rules.ts';

/**
 * After a battery or temperature rule was violated, how long it must hold again before lending
 * resumes.
 */
export const resumeDelayMs = 60_000;

/** The current monotonic and wall-clock time, and the machine's time zone. */
interface LocalMoment {
  readonly nowMs: number;
  readonly wallMs: number;
  readonly zone: ZoneOffset;
}

/**
 * Decides whether the machine accepts tasks under its owner's lending rules. The gate is open
 * (tasks are accepted) or closed. It closes as soon as a rule is violated. After a battery or
 * temperature violation it reopens only after `resumeDelayMs`, to prevent flapping. Schedule
 * changes and owner commands take effect immediately.
 */
export class LendingGate {
  readonly #machine: Resources;
  /** When each sensor-based rule in `measuredRules` was last violated. */
  readonly #violatedAtMs = measuredRules.map(() => Number.NEGATIVE_INFINITY);
  #wasViolated = measuredRules.map(() => false);

  /** @param machine The machine's total resources. */
  constructor(machine: Resources) {
    this.#machine = machine;
  }

  /**
   * Evaluates the rules.
   * @param heldBytes Memory that is already allocated and unavailable to tasks.
   */
  evaluate(
    at: LocalMoment,
    required: LendingRules,
    now: LendingConditions,
    heldBytes = 0,
  ): LendingState {
    const rules = withExpiredPause(required, at.wallMs);
    const clock = byClock(at, rules);
    const reasons = [...clock.reasons, ...this.#measured(at.nowMs, rules, now)];
    const isOpen = reasons.length === 0;
    // The next change is unpredictable if only sensor readings keep the gate closed.
    const nextChangeAt = isOpen || clock.reasons.length > 0 ? clock.nextChangeAt : null;
    return {
      is_open: isOpen,
      reasons,
      next_change_at: nextChangeAt,
      cpus: rules.cpus ?? this.#machine.milliCpus / 1000,
      // Cap memory at what the machine really has left. Unlike CPUs, it cannot be overcommitted
      // without getting tasks killed.
      memory_bytes: Math.max(
        0,
        Math.min(rules.memory_bytes ?? Infinity, this.#machine.memoryBytes - heldBytes),
      ),
      rules,
    };
  }

  /** Clears past violations. Called when the owner changes the rules. */
  resetViolations(): void {
    this.#violatedAtMs.fill(Number.NEGATIVE_INFINITY);
    this.#wasViolated.fill(false);
  }

  #measured(nowMs: number, rules: LendingRules, now: LendingConditions): string[] {
    const found = measuredRules.map((rule, index) =>
      rule.violation(rules, now, this.#wasViolated[index] ?? false),
    );
    this.#wasViolated = found.map((reason) => reason !== null);
    return measuredRules.flatMap(({ pastViolation: over }, index) => {
      const reason = found[index] ?? null;
      if (reason !== null) this.#violatedAtMs[index] = nowMs;
      const sinceMs = nowMs - (this.#violatedAtMs[index] ?? 0);
      if (reason !== null) return [reason];
      return over !== null && sinceMs < resumeDelayMs ? [`${over} within the last minute`] : [];
    });
  }
}

/** Sensor readings for the rules. A value is absent if the machine cannot measure it. */
export interface LendingConditions {
  /** Battery charge in percent. */
  readonly battery?: number | undefined;
  readonly mains?: boolean | undefined;
  /** True for a phone, which is assumed to have a battery even if it reports no battery state. */
  readonly isPhone: boolean;
  /** °C */
  readonly temperature?: number | undefined;
  /** Time since the last user activity. */
  readonly idleMs?: number | undefined;
}

/** A rule based on a sensor reading. It counts as violated if the reading is unavailable. */
interface MeasuredRule {
  /** Returns the reason if the rule is violated, or null if it holds or is not configured. */
  violation(rules: LendingRules, now: LendingConditions, wasViolated: boolean): string | null;
  /**
   * The reason to report for `resumeDelayMs` after a violation has ended. Null if lending may
   * resume at once.
   */
  readonly pastViolation: string | null;
}

/** Hysteresis in °C: an overheated machine must cool to this far below its limit. */
const hysteresis = 5;

/** Listed in the order in which their reasons are shown. */
const measuredRules: readonly MeasuredRule[] = [
  {
    // No resume delay is needed, because this rule already waits for an idle period.
    pastViolation: null,
    violation({ idle_ms: requiredMs }, { idleMs }) {
      if (requiredMs === null) return null;
      if (idleMs === undefined) return 'user activity cannot be detected';
      const required = formatDuration(requiredMs);
      return idleMs < requiredMs
        ? `the machine is in use; lending resumes after ${required} idle`
        : null;
    },
  },
  {
    pastViolation: 'on battery power',
    violation({ mains_only: isMainsOnly }, now) {
      if (!isMainsOnly || now.mains === true || hasNoBattery(now)) return null;
      return now.mains === false
        ? 'on battery power, and lending requires mains power'
        : 'the power source cannot be detected';
    },
  },
  {
    pastViolation: 'battery was low',
    violation({ battery_min: min }, now) {
      if (min === null || hasNoBattery(now)) return null;
      if (now.battery === undefined) return 'the battery level cannot be read';
      return now.battery < min ? `battery is below ${min} %` : null;
    },
  },
  {
    pastViolation: 'overheated',
    violation({ temperature_max: max }, { temperature }, wasViolated) {
      if (max === null) return null;
      if (temperature === undefined) return 'the temperature cannot be read';
      if (temperature > max) return `temperature is above ${max} °C`;
      const isCool = !wasViolated || temperature <= max - hysteresis;
      return isCool
        ? null
        : `temperature exceeded ${max} °C and must fall to ${max - hysteresis} °C`;
    },
  },
];

function hasNoBattery({ battery, mains, isPhone }: LendingConditions): boolean {
  return battery === undefined && mains === undefined && !isPhone;
}
