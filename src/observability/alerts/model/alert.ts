import { nullable, Time, Type, type Wire } from '../../../lib/schema.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { Reading } from './readings.ts';
import { type AlertRuleName, alertRuleNames } from './rules.ts';

/** Every step of an alert, as data: `docs/reference/states.md` is generated from here. */
export const alertTransitions = {
  pending: {
    firing: 'it was bad for as long as its rule holds',
    ended: 'it was good again, or not measured, before that',
  },
  firing: {
    resolved:
      'it was good for as long as its rule wants, was not measured for ten minutes, its node is no member any more, or its rule was switched off',
  },
  resolved: {},
  ended: {},
} as const;

/**
 * How far a channel is with an alert: the state it was told of; `trying`: it was not told yet; `given_up`:
 * it could not be told. Absent: it was silenced when it began, or the channel is newer.
 */
export type Told = 'trying' | 'firing' | 'resolved' | 'given_up';

export interface Acknowledgement {
  readonly by: string;
  /** Wall-clock ms. */
  readonly at: number;
  readonly note: string | null;
}

/** Bad, but not yet for long enough; as it was measured last. Times are wall-clock ms. */
export interface PendingAlert extends Reading {
  /** Grows by one with every alert of the cluster. */
  readonly number: number;
  /** Since when it was bad. */
  readonly since: number;
}

/** An alert that fires or did, as it is stored. */
export interface AlertRecord extends PendingAlert {
  readonly state: 'firing' | 'resolved';
  readonly firedAt: number;
  readonly resolvedAt: number | null;
  /** Why it is over, for people; null while it fires. */
  readonly ending: string | null;
  readonly acknowledged: Acknowledgement | null;
  /** By channel. */
  readonly told: Readonly<Record<string, Told>>;
}

/** What has to be told to a channel now: nothing, that it fires, or that it is over. */
export function isOwed(alert: AlertRecord, channel: string, isQuiet: boolean): boolean {
  const told = alert.told[channel];
  if (alert.state === 'firing') {
    const isOpen = told === undefined || told === 'trying';
    return isOpen && !isQuiet && alert.acknowledged === null;
  }
  // Of what was not to be told, the end is no news.
  return told === 'firing' || told === 'trying';
}

export function withTold(alert: AlertRecord, channel: string, told: Told): AlertRecord {
  return { ...alert, told: { ...alert.told, [channel]: told } };
}

/** For a while nobody is told of what fits. Times are wall-clock ms. */
export interface Silence {
  readonly id: string;
  /** Null: any. */
  readonly rule: AlertRuleName | null;
  /** Id of the node; null: any. */
  readonly nodeId: string | null;
  /** Its name, for people. */
  readonly node: string | null;
  readonly until: number;
  readonly createdAt: number;
  readonly by: string;
  readonly note: string | null;
}

export function isSilenced(
  { rule, nodeId }: Pick<AlertRecord, 'rule' | 'nodeId'>,
  silences: readonly Silence[],
  wallMs: number,
): boolean {
  return silences.some(
    (silence) =>
      wallMs < silence.until &&
      (silence.rule === null || silence.rule === rule) &&
      (silence.nodeId === null || silence.nodeId === nodeId),
  );
}

const nullableText = nullable(Type.String());

/** An alert as people and programs are shown it, and as messages about it carry it. */
export const AlertSchema = Type.Object({
  id: Type.String(),
  rule: Type.Enum([...alertRuleNames]),
  state: Type.Enum(['pending', 'firing', 'resolved'], {
    description: 'pending: bad, but not yet for long enough',
  }),
  node: nullableText,
  node_id: nullableText,
  text: Type.String({ description: 'how it is; while it fires, as measured last' }),
  value: nullable(Type.Number()),
  since: Time,
  fired_at: nullable(Time),
  resolved_at: nullable(Time),
  resolution: nullable(Type.String({ description: 'why it is over' })),
  acknowledged_by: nullableText,
  acknowledged_at: nullable(Time),
  note: nullableText,
  is_silenced: Type.Boolean({ description: 'nobody is told of it now' }),
});
export type AlertView = Wire<typeof AlertSchema>;

const nothingYet = {
  fired_at: null,
  resolved_at: null,
  resolution: null,
  acknowledged_by: null,
  acknowledged_at: null,
  note: null,
} as const;

export function pendingView(alert: PendingAlert, isQuiet: boolean): AlertView {
  return { ...facts(alert), ...nothingYet, state: 'pending', is_silenced: isQuiet };
}

export function alertView(alert: AlertRecord, isQuiet: boolean): AlertView {
  const { state, firedAt, resolvedAt, ending, acknowledged } = alert;
  return {
    ...facts(alert),
    state,
    fired_at: isoTime(firedAt),
    resolved_at: resolvedAt === null ? null : isoTime(resolvedAt),
    resolution: ending,
    acknowledged_by: acknowledged?.by ?? null,
    acknowledged_at: acknowledged ? isoTime(acknowledged.at) : null,
    note: acknowledged?.note ?? null,
    is_silenced: isQuiet,
  };
}

function facts({ number, rule, node, nodeId, text, value, since }: PendingAlert) {
  return { id: String(number), rule, node, node_id: nodeId, text, value, since: isoTime(since) };
}

/** What a channel tells people: one or more alerts that began or are over. */
export interface AlertMessage {
  /** One line. */
  readonly title: string;
  /** All of it as plain text, a line for each alert. */
  readonly text: string;
  readonly cluster: { readonly id: string; readonly name: string };
  /** Where the console is. */
  readonly console: string;
  /** It was only sent to try the channel. */
  readonly is_test: boolean;
  readonly alerts: readonly AlertView[];
}

interface MessageParts {
  readonly cluster: AlertMessage['cluster'];
  /** `https://host:port` */
  readonly consoleOrigin: string;
  readonly isTest: boolean;
}

export function messageOf(
  alerts: readonly AlertView[],
  { cluster, consoleOrigin, isTest }: MessageParts,
): AlertMessage {
  const address = `${consoleOrigin}/alerts`;
  const lines = alerts.map(alertLine);
  return {
    title: `[${cluster.name}] ${isTest ? 'Test: ' : ''}${titleOf(alerts)}`,
    text: [...lines, '', address].join('\n'),
    cluster,
    console: address,
    is_test: isTest,
    alerts,
  };
}

/** `FIRING  GPU 0 of rig has 91 °C` */
function alertLine({ state, text, resolution }: AlertView): string {
  if (state !== 'resolved') return `${state.toUpperCase()}  ${text}`;
  return `RESOLVED  ${text}; now: ${resolution ?? 'unknown'}`;
}

function titleOf(alerts: readonly AlertView[]): string {
  const [first, ...others] = alerts;
  if (first === undefined) return 'no alert';
  const state = first.state === 'resolved' ? 'resolved: ' : '';
  if (others.length === 0) return `${state}${first.text}`;
  const firing = alerts.filter((alert) => alert.state !== 'resolved').length;
  return `${firing} alerts, ${alerts.length - firing} resolved`;
}
