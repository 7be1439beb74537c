/** API schemas and endpoints for alerts, alert rules, silences and notification channels. */

import { taskLimits } from '../../domain/tasks/limits.ts';
import { ChannelName } from '../../domain/tasks/spec.ts';
import { formatDuration } from '../../lib/duration.ts';
import { Count, nullable, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  named,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { observabilityLimits } from '../limits.ts';
import { AlertSchema } from './model/alert.ts';
import { channelKinds, NewChannel } from './model/channel.ts';
import { alertRuleNames } from './model/rules.ts';

const nullableText = nullable(Type.String());
const RuleName = Type.Enum([...alertRuleNames]);
const Note = Type.Optional(Type.String({ maxLength: observabilityLimits.alertNoteLengthMax }));

export const Alert = namedObject('Alert', {
  ...AlertSchema.properties,
  rule: refTo(named('AlertKind', RuleName)),
});

export const AlertRule = namedObject('AlertRule', {
  name: RuleName,
  description: Type.String(),
  enabled: Type.Boolean(),
  threshold: nullable(
    Type.Number({
      description: 'values above this violate the rule; null for a boolean condition',
    }),
  ),
  unit: nullableText,
  hold_ms: { ...Count, description: 'how long the condition must hold before the alert fires' },
  is_modified: Type.Boolean({ description: 'whether the rule differs from its default' }),
});
export type AlertRuleView = Wire<typeof AlertRule>;

export const Silence = namedObject('Silence', {
  id: Type.String(),
  rule: Type.Unsafe<(typeof alertRuleNames)[number] | null>({
    enum: [...alertRuleNames, null],
    description: 'null matches all rules',
  }),
  node: nullable(Type.String({ description: 'null matches all nodes' })),
  until: Time,
  created_at: Time,
  by: Type.String(),
  note: nullableText,
});
export type SilenceView = Wire<typeof Silence>;

/** A notification channel and its delivery status. */
export const AlertChannel = namedObject('AlertChannel', {
  name: Type.String(),
  kind: Type.Enum([...channelKinds]),
  target: Type.String({ description: 'destination, with secrets redacted' }),
  state: Type.Enum(['ok', 'failing', 'unused']),
  waiting: { ...Count, description: 'number of undelivered notifications' },
  last_sent_at: nullable(Time),
  last_failed_at: nullable(Time),
  error: nullableText,
});
export type AlertChannelView = Wire<typeof AlertChannel>;

/** The result of sending a test notification to one channel. */
export const AlertTestResult = namedObject('AlertTestResult', {
  channel: Type.String(),
  target: Type.String(),
  ok: Type.Boolean(),
  error: nullableText,
});
export type AlertTestResultView = Wire<typeof AlertTestResult>;

export const alerts = defineEndpoints('cluster', {
  list: endpoint({
    route: 'GET /alerts',
    summary: 'List firing, pending and resolved alerts',
    description: 'Within each state, the newest alert comes first.',
    role: 'viewer',
    output: Type.Array(refTo(Alert)),
  }),
  acknowledge: endpoint({
    route: 'POST /alerts/:id/acknowledge',
    summary: 'Acknowledge an alert',
    description: 'No further notifications are sent until the alert resolves.',
    role: 'admin',
    input: { id: Type.String({ pattern: '^[0-9]{1,15}$' }), note: Note },
    output: refTo(Alert),
    audit: ({ id }) => ({ action: 'alert.acknowledge', subject: id }),
  }),
  rules: endpoint({
    route: 'GET /alerts/rules',
    summary: 'List alert rules',
    role: 'viewer',
    output: Type.Array(refTo(AlertRule)),
  }),
  setRule: endpoint({
    route: 'POST /alerts/rules/:name',
    summary: 'Change an alert rule',
    description: 'Omitted fields keep their values.',
    role: 'admin',
    input: {
      name: RuleName,
      enabled: Type.Optional(Type.Boolean()),
      threshold: Type.Optional(
        Type.Number({ minimum: 0, description: 'values above this violate the rule' }),
      ),
      hold_ms: Type.Optional(
        Type.Integer({
          minimum: 0,
          maximum: taskLimits.timeoutMsMax,
          description: 'how long the condition must hold before the alert fires',
        }),
      ),
    },
    output: refTo(AlertRule),
    audit: ({ name, enabled, threshold, hold_ms: holdMs }) => ({
      action: 'alert.rule',
      subject: name,
      details: [
        enabled === undefined ? [] : [enabled ? 'on' : 'off'],
        threshold === undefined ? [] : [`threshold ${threshold}`],
        holdMs === undefined ? [] : [`holds for ${formatDuration(holdMs)}`],
      ]
        .flat()
        .join(', '),
    }),
  }),
  resetRule: endpoint({
    route: 'DELETE /alerts/rules/:name',
    summary: 'Reset an alert rule to its defaults',
    role: 'admin',
    input: { name: RuleName },
    output: refTo(AlertRule),
    audit: ({ name }) => ({
      action: 'alert.rule',
      subject: name,
      details: 'reset to defaults',
    }),
  }),
  silences: endpoint({
    route: 'GET /alerts/silences',
    summary: 'List active silences',
    role: 'viewer',
    output: Type.Array(refTo(Silence)),
  }),
  silence: endpoint({
    route: 'POST /alerts/silences',
    summary: 'Silence alerts for a period, by rule or node',
    description:
      'Silenced alerts still fire. Those that are firing when the silence ends send their notification then.',
    role: 'admin',
    input: {
      rule: Type.Optional(RuleName),
      node: Type.Optional(Type.String({ maxLength: 128, description: 'name or id; default: all' })),
      for_ms: Type.Integer({ minimum: 1000, maximum: observabilityLimits.alertSilenceMsMax }),
      note: Note,
    },
    output: refTo(Silence),
    creates: true,
    audit: ({ rule = 'all', node = 'all nodes', for_ms: forMs }) => ({
      action: 'alert.silence',
      subject: `${rule} ${node}`,
      details: `for ${formatDuration(forMs)}`,
    }),
  }),
  endSilence: endpoint({
    route: 'DELETE /alerts/silences/:id',
    summary: 'Remove a silence',
    role: 'admin',
    input: { id: Id },
    output: refTo(Silence),
    audit: ({ id }) => ({ action: 'alert.unsilence', subject: id }),
  }),
  channels: endpoint({
    route: 'GET /alerts/channels',
    summary: 'List notification channels and their delivery status',
    role: 'viewer',
    output: Type.Array(refTo(AlertChannel)),
  }),
  addChannel: endpoint({
    route: 'POST /alerts/channels',
    summary: 'Add a notification channel',
    description: 'The settings are stored encrypted, and cannot be read back.',
    role: 'admin',
    input: {
      ...NewChannel.properties,
      test: Type.Optional(
        Type.Boolean({
          description: 'add the channel only if it accepts a test notification; default true',
        }),
      ),
    },
    output: refTo(AlertChannel),
    creates: true,
    audit: ({ kind, name = kind, command }) => ({
      action: 'channel.add',
      subject: name,
      details: command?.[0] ?? kind,
    }),
  }),
  removeChannel: endpoint({
    route: 'DELETE /alerts/channels/:name',
    summary: 'Remove a notification channel',
    role: 'admin',
    input: { name: ChannelName },
    output: refTo(AlertChannel),
    audit: ({ name }) => ({ action: 'channel.remove', subject: name }),
  }),
  test: endpoint({
    route: 'POST /alerts/test',
    summary: 'Send a test notification to one channel, or to all',
    role: 'admin',
    input: { channel: Type.Optional(ChannelName) },
    output: Type.Array(refTo(AlertTestResult)),
    audit: ({ channel = 'channels' }) => ({ action: 'alert.test', subject: channel }),
  }),
});
