/** Converts between a node's lending rules and the form that edits them. */
import type { LendingChange, LendingView } from '../../src/client/client.ts';
import { durationOf, numberOf, sizeOf, sizeUnits, timeUnits, withUnit } from './amounts.ts';
import { duration, plural, size } from './format.ts';
import type { FormError } from './task-form.ts';

type Rules = LendingView['rules'];

/** The form's raw values. An empty field disables its rule. */
export interface LendingForm {
  readonly hours: string;
  readonly idle: string;
  readonly sleepAfter: string;
  readonly battery: string;
  readonly temperature: string;
  readonly cpus: string;
  readonly memory: string;
  readonly isMainsOnly: boolean;
  readonly whenClosed: Rules['when_closed'];
}

export function lendingFormOf(rules: Rules): LendingForm {
  const text = (value: number | null) => (value === null ? '' : String(value));
  return {
    hours: rules.hours ?? '',
    idle: withUnit(rules.idle_ms, timeUnits),
    sleepAfter: withUnit(rules.sleep_after_ms ?? null, timeUnits),
    battery: text(rules.battery_min),
    temperature: text(rules.temperature_max),
    cpus: text(rules.cpus),
    memory: withUnit(rules.memory_bytes, sizeUnits),
    isMainsOnly: rules.mains_only,
    whenClosed: rules.when_closed,
  };
}

export type LendingChangeResult = { readonly ok: true; readonly change: LendingChange } | FormError;

/**
 * Returns the fields that differ from `rules`, or a syntax error. The node validates the values.
 */
export function lendingChangeOf(form: LendingForm, rules: Rules): LendingChangeResult {
  const change: Record<string, unknown> = {};
  for (const [field, rule, parse] of numericFields) {
    const text = form[field].trim();
    const value = text === '' ? null : parse(text);
    if (text !== '' && value === null) {
      return { ok: false, field: rule, problem: `invalid value ${JSON.stringify(text)}` };
    }
    if (value !== (rules[rule] ?? null)) change[rule] = value;
  }
  const hours = form.hours.trim() === '' ? null : form.hours.trim();
  if (hours !== rules.hours) change['hours'] = hours;
  if (form.isMainsOnly !== rules.mains_only) change['mains_only'] = form.isMainsOnly;
  if (form.whenClosed !== rules.when_closed) change['when_closed'] = form.whenClosed;
  return { ok: true, change };
}

const numericFields = [
  ['idle', 'idle_ms', durationOf],
  ['sleepAfter', 'sleep_after_ms', durationOf],
  ['battery', 'battery_min', numberOf],
  ['temperature', 'temperature_max', numberOf],
  ['cpus', 'cpus', numberOf],
  ['memory', 'memory_bytes', sizeOf],
] as const;

const whenClosedLabels: Readonly<Record<Rules['when_closed'], string>> = {
  finish: 'running tasks finish',
  pause: 'running tasks are paused',
  return: 'running tasks are rescheduled',
};

/** Summarises the rules as short phrases. Empty if the whole node is always available. */
export function lendingSummary(rules: Rules): readonly string[] {
  const conditions = [
    rules.hours,
    rules.idle_ms !== null && `after ${duration(rules.idle_ms)} idle`,
    rules.mains_only && 'on mains power',
    rules.battery_min !== null && `battery at least ${rules.battery_min} %`,
    rules.temperature_max !== null && `up to ${rules.temperature_max} °C`,
    rules.cpus !== null && plural(rules.cpus, 'CPU'),
    rules.memory_bytes !== null && `${size(rules.memory_bytes)} of memory`,
  ].filter((condition) => typeof condition === 'string');
  const mayClose = conditions.length > 0 || !rules.is_on;
  return mayClose ? [...conditions, `otherwise ${whenClosedLabels[rules.when_closed]}`] : [];
}
