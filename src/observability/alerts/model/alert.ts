/**
 * Alert records, delivery status, silences, the alert API schema and the formatting of
 * notifications.
 */

import { nullable, Time, Type, type Wire } from '../../../lib/schema.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { Reading } from './readings.ts';
import { remedyOf } from './remedies.ts';
import { type AlertRuleName, alertRuleNames, isServiceRule } from './rules.ts';

/** The alert state transitions. `docs/reference/states.md` is generated from this table. */
export const alertTransitions = {
  pending: {
    firing: 'the condition held for the hold time of the rule',
    ended: 'the condition cleared, or the data stopped, before the hold time passed',
  },
  firing: {
    resolved:
      'the condition stayed clear for the recovery time of the rule, there was no data for ten minutes, the node was removed, or the rule was disabled',
  },
  resolved: {},
  ended: {},
} as const;

/**
 * An alert's delivery status on one channel. `firing` and `resolved` are the last state delivered,
 * `trying` means that nothing has been delivered yet, and `given_up` that retries were exhausted.
 * The status is absent if the alert was silenced when it fired or the channel was added later.
 */
export type DeliveryStatus = 'trying' | 'firing' | 'resolved' | 'given_up';

export interface Acknowledgement {
  readonly by: string;
  /** Wall-clock milliseconds. */
  readonly at: number;
  readonly note: string | null;
}

/**
 * An alert with its latest reading, before its hold time has passed. Times are wall-clock
 * milliseconds.
 */
export interface PendingAlert extends Reading {
  /** A cluster-wide sequence number. */
  readonly number: number;
  /** When the reading first exceeded the threshold. */
  readonly since: number;
}

/** A stored alert that is firing or resolved. */
export interface AlertRecord extends PendingAlert {
  readonly state: 'firing' | 'resolved';
  readonly firedAt: number;
  readonly resolvedAt: number | null;
  /** Why the alert resolved, as shown to users. Null while it is firing. */
  readonly ending: string | null;
  readonly acknowledged: Acknowledgement | null;
  /** Delivery status by channel name. */
  readonly deliveries: Readonly<Record<string, DeliveryStatus>>;
}

/** Whether the alert's current state still has to be sent to the channel. */
export function needsDelivery(alert: AlertRecord, channel: string, silenced: boolean): boolean {
  const status = alert.deliveries[channel];
  if (alert.state === 'firing') {
    const isOpen = status === undefined || status === 'trying';
    return isOpen && !silenced && alert.acknowledged === null;
  }
  // Report a resolution only if the firing notification was sent or was due.
  return status === 'firing' || status === 'trying';
}

export function withDeliveryStatus(
  alert: AlertRecord,
  channel: string,
  status: DeliveryStatus,
): AlertRecord {
  return { ...alert, deliveries: { ...alert.deliveries, [channel]: status } };
}

/**
 * Suppresses notifications for matching alerts until it expires. Times are wall-clock milliseconds.
 */
export interface Silence {
  readonly id: string;
  /** Null matches any rule. */
  readonly rule: AlertRuleName | null;
  /** Null matches any node. */
  readonly nodeId: string | null;
  /** The node's name, for display. */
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

/** An alert as it appears in the API and in notifications. */
export const AlertSchema = Type.Object({
  id: Type.String(),
  rule: Type.Enum([...alertRuleNames]),
  state: Type.Enum(['pending', 'firing', 'resolved'], {
    description: 'pending: the condition is met, but the hold time has not passed yet',
  }),
  node: nullableText,
  node_id: nullableText,
  service: Type.Optional(Type.String({ description: 'only for the rules about services' })),
  mount_point: Type.Optional(
    Type.String({
      description: 'only for `disk_failed`, and for `disk_full` unless the disk holds task data',
    }),
  ),
  text: Type.String({
    description:
      'description of the condition; updated with the latest reading while the alert fires',
  }),
  remedy: Type.Optional(
    Type.String({ description: 'the next step, for rules whose `text` lacks one' }),
  ),
  value: nullable(Type.Number()),
  since: Time,
  fired_at: nullable(Time),
  resolved_at: nullable(Time),
  resolution: nullable(Type.String({ description: 'why the alert resolved' })),
  acknowledged_by: nullableText,
  acknowledged_at: nullable(Time),
  note: nullableText,
  is_silenced: Type.Boolean({
    description: 'whether a silence suppresses notifications for this alert',
  }),
  is_recovering: Type.Optional(
    Type.Boolean({
      description:
        'only for firing alerts in the list: the condition has cleared, but the recovery time has not passed',
    }),
  ),
});
export type AlertView = Wire<typeof AlertSchema>;

const pendingFields = {
  fired_at: null,
  resolved_at: null,
  resolution: null,
  acknowledged_by: null,
  acknowledged_at: null,
  note: null,
} as const;

export function pendingView(alert: PendingAlert, silenced: boolean): AlertView {
  return { ...commonFields(alert), ...pendingFields, state: 'pending', is_silenced: silenced };
}

export function alertView(alert: AlertRecord, silenced: boolean): AlertView {
  const { state, firedAt, resolvedAt, ending, acknowledged } = alert;
  return {
    ...commonFields(alert),
    state,
    fired_at: isoTime(firedAt),
    resolved_at: resolvedAt === null ? null : isoTime(resolvedAt),
    resolution: ending,
    acknowledged_by: acknowledged?.by ?? null,
    acknowledged_at: acknowledged ? isoTime(acknowledged.at) : null,
    note: acknowledged?.note ?? null,
    is_silenced: silenced,
  };
}

function commonFields(alert: PendingAlert) {
  const { number, rule, subject, node, nodeId, mountPoint, text, value, since } = alert;
  const remedy = remedyOf(rule, node ?? '', mountPoint);
  return {
    id: String(number),
    rule,
    node,
    node_id: nodeId,
    ...(isServiceRule(rule) && { service: subject }),
    ...(mountPoint !== undefined && { mount_point: mountPoint }),
    text,
    ...(remedy !== undefined && { remedy }),
    value,
    since: isoTime(since),
  };
}

/** A notification about one or more alerts that fired or resolved. */
export interface AlertMessage {
  /** One line. */
  readonly title: string;
  /** The plain-text body, with one line per alert. */
  readonly text: string;
  readonly cluster: { readonly id: string; readonly name: string };
  /** A link to the console. */
  readonly console: string;
  /** Whether this is a test notification. */
  readonly is_test: boolean;
  readonly alerts: readonly AlertView[];
}

interface MessageOptions {
  readonly cluster: AlertMessage['cluster'];
  /** `https://host:port` */
  readonly consoleOrigin: string;
  readonly isTest: boolean;
}

export function messageOf(
  alerts: readonly AlertView[],
  { cluster, consoleOrigin, isTest }: MessageOptions,
): AlertMessage {
  const address = `${consoleOrigin}/alerts`;
  const lines = alerts.map((alert) => (isTest ? alert.text : alertLine(alert)));
  return {
    title: `[${cluster.name}] ${isTest ? 'Test: ' : ''}${titleOf(alerts)}`,
    text: [...lines, '', address].join('\n'),
    cluster,
    console: address,
    is_test: isTest,
    alerts,
  };
}

/** Formats a line such as `FIRING  GPU 0 on rig (RTX) is at 91 °C`. */
function alertLine(alert: AlertView): string {
  const { state, rule, text, resolution } = alert;
  if (state !== 'resolved' || isServiceRule(rule))
    return `${state.toUpperCase()}  ${headlineOf(alert)}`;
  return `RESOLVED  ${text}; now: ${resolution ?? 'unknown'}`;
}

/** The text of an alert. For a service whose alert has resolved, its present state replaces the failure. */
function headlineOf({ rule, text, resolution }: AlertView): string {
  return isServiceRule(rule) ? (resolution ?? text) : text;
}

function titleOf(alerts: readonly AlertView[]): string {
  const [first, ...others] = alerts;
  if (first === undefined) return 'no alert';
  const state = first.state === 'resolved' ? 'resolved: ' : '';
  if (others.length === 0) return `${state}${headlineOf(first)}`;
  const firing = alerts.filter((alert) => alert.state !== 'resolved').length;
  return `${firing} alerts, ${alerts.length - firing} resolved`;
}
