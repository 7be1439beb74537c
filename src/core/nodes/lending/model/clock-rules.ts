/** Evaluates the lending rules that depend only on the time: the on/off switch and the hours. */
import { Hours, momentText, type ZoneOffset } from '../../../../domain/nodes/hours.ts';
import type { LendingRules } from '../../../../domain/nodes/lending-rules.ts';

const turnedOffReason = 'lending is turned off';

/** Returns why the on/off switch or the hours forbid new tasks, or null if they do not. */
export function closedByClock(
  rules: LendingRules,
  wallMs: number,
  zone: ZoneOffset,
): string | null {
  return byClock({ wallMs, zone }, withExpiredPause(rules, wallMs)).reasons[0] ?? null;
}

interface ByClock {
  readonly reasons: readonly string[];
  readonly nextChangeAt: number | null;
}

/** Evaluates the on/off switch and the hours, and computes when their result next changes. */
export function byClock(
  { wallMs, zone }: { readonly wallMs: number; readonly zone: ZoneOffset },
  rules: LendingRules,
): ByClock {
  const { is_on: isOn, off_until: untilMs } = rules;
  if (!isOn && untilMs === null) return { reasons: [turnedOffReason], nextChangeAt: null };
  const hours = rules.hours === null ? null : Hours.parse(rules.hours);
  // If lending is paused, evaluate the hours from the end of the pause.
  const fromMs = isOn ? wallMs : (untilMs ?? wallMs);
  const isWithin = hours === null || hours.allow(fromMs, zone);
  const changeMs = !isOn && isWithin ? fromMs : (hours?.nextChange(fromMs, zone) ?? null);
  if (isOn && isWithin) return { reasons: [], nextChangeAt: changeMs };
  const next =
    changeMs === null
      ? ''
      : `, next at ${momentText(changeMs, wallMs, zone)} ${zoneText(zone(changeMs))}`;
  const reason = isOn ? `outside lending hours (${rules.hours})` : turnedOffReason;
  return { reasons: [`${reason}${next}`], nextChangeAt: changeMs };
}

/** The reader of a reason can be in another time zone than the node. */
function zoneText(offsetMinutes: number): string {
  if (offsetMinutes === 0) return 'UTC';
  const minutes = Math.abs(offsetMinutes);
  const rest = minutes % 60 === 0 ? '' : `:${minutes % 60}`;
  return `UTC${offsetMinutes < 0 ? '-' : '+'}${Math.floor(minutes / 60)}${rest}`;
}

/** Turns lending back on if a timed pause has expired. */
export function withExpiredPause(rules: LendingRules, wallMs: number): LendingRules {
  const isOver = !rules.is_on && rules.off_until !== null && rules.off_until <= wallMs;
  return isOver ? { ...rules, is_on: true, off_until: null } : rules;
}
