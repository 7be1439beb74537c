import { formatDuration } from '../../../lib/duration.ts';
import type { Resources } from '../../../tasks/model/placement/demand.ts';
import { Hours, momentText, type ZoneOffset } from './hours.ts';
import type { LendingRules, LendingState } from './rules.ts';

/** So long all that is measured must be well before a machine is lent again. */
export const quietMs = 60_000;

/** A moment on both clocks, and how the second is told in the place of the machine. */
interface LocalMoment {
  readonly nowMs: number;
  readonly wallMs: number;
  readonly zone: ZoneOffset;
}

/**
 * Is a machine lent? It closes at once, and opens after what closed it was over for a quiet minute, so
 * that it does not flap; for what the clock or the owner say it does not wait.
 */
export class LendingGate {
  readonly #machine: Resources;
  /** When each measured rule was broken last. */
  readonly #brokenAtMs = measuredRules.map(() => Number.NEGATIVE_INFINITY);
  #wasBroken = measuredRules.map(() => false);

  /** @param machine what there is to lend */
  constructor(machine: Resources) {
    this.#machine = machine;
  }

  /** @param heldBytes memory that tasks cannot have, as programs have it already */
  look(at: LocalMoment, wanted: LendingRules, now: Surroundings, heldBytes = 0): LendingState {
    const rules = endedBreak(wanted, at.wallMs);
    const clock = byClock(at, rules);
    const reasons = [...clock.reasons, ...this.#measured(at.nowMs, rules, now)];
    const isOpen = reasons.length === 0;
    // What is measured may change at any time: no clock knows when.
    const nextChangeAt = isOpen || clock.reasons.length > 0 ? clock.nextChangeAt : null;
    return {
      is_open: isOpen,
      reasons,
      next_change_at: nextChangeAt,
      cpus: rules.cpus ?? this.#machine.milliCpus / 1000,
      // CPUs can be shared by more than there are of them; memory that is not there ends tasks.
      memory_bytes: Math.max(
        0,
        Math.min(rules.memory_bytes ?? Infinity, this.#machine.memoryBytes - heldBytes),
      ),
      rules,
    };
  }

  /** The owner has changed the rules: what was wrong under the old ones does not count. */
  forget(): void {
    this.#brokenAtMs.fill(Number.NEGATIVE_INFINITY);
    this.#wasBroken.fill(false);
  }

  #measured(nowMs: number, rules: LendingRules, now: Surroundings): string[] {
    const found = measuredRules.map((rule, index) =>
      rule.broken(rules, now, this.#wasBroken[index] ?? false),
    );
    this.#wasBroken = found.map((reason) => reason !== null);
    return measuredRules.flatMap(({ over }, index) => {
      const reason = found[index] ?? null;
      if (reason !== null) this.#brokenAtMs[index] = nowMs;
      const sinceMs = nowMs - (this.#brokenAtMs[index] ?? 0);
      if (reason !== null) return [reason];
      return over !== null && sinceMs < quietMs ? [`${over} until a minute ago`] : [];
    });
  }
}

interface ByClock {
  readonly reasons: readonly string[];
  readonly nextChangeAt: number | null;
}

/** What the owner says of now, and when the clock alone changes that. */
function byClock({ wallMs, zone }: LocalMoment, rules: LendingRules): ByClock {
  const { is_on: isOn, off_until: untilMs } = rules;
  if (!isOn && untilMs === null) return { reasons: [notNow], nextChangeAt: null };
  const hours = rules.hours === null ? null : Hours.parse(rules.hours);
  // When the owner's break is over only the hours count.
  const fromMs = isOn ? wallMs : (untilMs ?? wallMs);
  const isWithin = hours === null || hours.allow(fromMs, zone);
  const changeMs = !isOn && isWithin ? fromMs : (hours?.nextChange(fromMs, zone) ?? null);
  if (isOn && isWithin) return { reasons: [], nextChangeAt: changeMs };
  const next = changeMs === null ? '' : `, next at ${momentText(changeMs, wallMs, zone)}`;
  const reason = isOn ? `its owner lends it ${rules.hours}` : notNow;
  return { reasons: [`${reason}${next}`], nextChangeAt: changeMs };
}

const notNow = 'its owner does not lend it now';

/** A break that the owner set an end to is over by itself. */
function endedBreak(rules: LendingRules, wallMs: number): LendingRules {
  const isOver = !rules.is_on && rules.off_until !== null && rules.off_until <= wallMs;
  return isOver ? { ...rules, is_on: true, off_until: null } : rules;
}

/** What the rules look at beside the clock. What is absent the machine cannot tell. */
export interface Surroundings {
  /** Charge, percent. */
  readonly battery?: number | undefined;
  readonly mains?: boolean | undefined;
  /** It has a battery even when it tells nothing of it. */
  readonly isPhone: boolean;
  /** °C */
  readonly temperature?: number | undefined;
  /** How long nobody has used the machine. */
  readonly idleMs?: number | undefined;
}

/** A rule about what is measured. One that the machine cannot check counts as broken. */
interface MeasuredRule {
  /** What it says while it is broken; null: it is kept, or not wanted. */
  broken(rules: LendingRules, now: Surroundings, wasBroken: boolean): string | null;
  /** What has ended when it is kept again; null: it needs no quiet time. */
  readonly over: string | null;
}

/** A machine that was too hot must be cooler than its limit by so many degrees. */
const coolerBy = 5;

/** In the order in which people are told of them. */
const measuredRules: readonly MeasuredRule[] = [
  {
    // It asks for a quiet time itself.
    over: null,
    broken({ idle_ms: wantedMs }, { idleMs }) {
      if (wantedMs === null) return null;
      if (idleMs === undefined) return 'it cannot tell whether somebody uses it';
      const wanted = formatDuration(wantedMs);
      return idleMs < wantedMs ? `somebody uses it; it is lent after ${wanted} without use` : null;
    },
  },
  {
    over: 'it ran on its battery',
    broken({ mains_only: isWanted }, now) {
      if (!isWanted || now.mains === true || hasNoBattery(now)) return null;
      return now.mains === false
        ? 'it runs on its battery, and is lent on mains only'
        : 'it cannot tell whether it runs on mains';
    },
  },
  {
    over: 'its battery was low',
    broken({ battery_min: least }, now) {
      if (least === null || hasNoBattery(now)) return null;
      if (now.battery === undefined) return 'it cannot tell how full its battery is';
      return now.battery < least ? `its battery has less than ${least} %` : null;
    },
  },
  {
    over: 'it was hot',
    broken({ temperature_max: most }, { temperature }, wasBroken) {
      if (most === null) return null;
      if (temperature === undefined) return 'it cannot tell how hot it is';
      if (temperature > most) return `it is hotter than ${most} °C`;
      const isCool = !wasBroken || temperature <= most - coolerBy;
      return isCool ? null : `it was hotter than ${most} °C and must cool to ${most - coolerBy} °C`;
    },
  },
];

function hasNoBattery({ battery, mains, isPhone }: Surroundings): boolean {
  return battery === undefined && mains === undefined && !isPhone;
}
