import { formatDuration } from '../../lib/duration.ts';
import { limits } from '../../lib/limits.ts';
import { Count, nullable, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  named,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { AlertSchema } from './model/alert.ts';
import { alertRuleNames } from './model/rules.ts';

const nullableText = nullable(Type.String());
const RuleName = Type.Enum([...alertRuleNames]);
const Note = Type.Optional(Type.String({ maxLength: limits.alertNoteLengthMax }));

export const Alert = named('Alert', AlertSchema);

export const AlertRule = namedObject('AlertRule', {
  name: RuleName,
  about: Type.String(),
  enabled: Type.Boolean(),
  threshold: nullable(Type.Number({ description: 'above it is bad; null: it is so or not' })),
  unit: nullableText,
  hold_ms: { ...Count, description: 'bad for this long before it is an alert' },
  is_changed: Type.Boolean({ description: 'was it changed from what is built in?' }),
});
export type AlertRuleView = Wire<typeof AlertRule>;

export const Silence = namedObject('Silence', {
  id: Type.String(),
  rule: Type.Unsafe<(typeof alertRuleNames)[number] | null>({
    enum: [...alertRuleNames, null],
    description: 'null: all of them',
  }),
  node: nullable(Type.String({ description: 'null: all of them' })),
  until: Time,
  created_at: Time,
  by: Type.String(),
  note: nullableText,
});
export type SilenceView = Wire<typeof Silence>;

/** A way by which people are told, and how it does. */
export const AlertChannel = namedObject('AlertChannel', {
  name: Type.String({ description: 'webhook, email or command' }),
  target: Type.String({ description: 'where to, without secrets' }),
  state: Type.Enum(['ok', 'failing', 'unused']),
  waiting: { ...Count, description: 'alerts that it has not told yet' },
  last_sent_at: nullable(Time),
  last_failed_at: nullable(Time),
  problem: nullableText,
});
export type AlertChannelView = Wire<typeof AlertChannel>;

/** How a trial message went. */
export const AlertTrial = namedObject('AlertTrial', {
  channel: Type.String(),
  target: Type.String(),
  ok: Type.Boolean(),
  problem: nullableText,
});
export type AlertTrialView = Wire<typeof AlertTrial>;

export const alerts = defineEndpoints('cluster', {
  list: endpoint({
    route: 'GET /alerts',
    summary: 'List alerts: what fires, what may soon, what did',
    description: 'Of each the newest first.',
    role: 'viewer',
    output: Type.Array(refTo(Alert)),
  }),
  acknowledge: endpoint({
    route: 'POST /alerts/:id/acknowledge',
    summary: 'Acknowledge an alert: somebody looks after it',
    description: 'Channels are only told when it is over.',
    role: 'operator',
    input: { id: Type.String({ pattern: '^[0-9]{1,15}$' }), note: Note },
    output: refTo(Alert),
    audit: ({ id }) => ({ action: 'alert.acknowledge', subject: id }),
  }),
  rules: endpoint({
    route: 'GET /alerts/rules',
    summary: 'List the rules of alerts',
    role: 'viewer',
    output: Type.Array(refTo(AlertRule)),
  }),
  setRule: endpoint({
    route: 'POST /alerts/rules/:name',
    summary: 'Change a rule of alerts',
    description: 'What is absent stays.',
    role: 'admin',
    input: {
      name: RuleName,
      enabled: Type.Optional(Type.Boolean()),
      threshold: Type.Optional(Type.Number({ minimum: 0, description: 'above it is bad' })),
      hold_ms: Type.Optional(
        Type.Integer({
          minimum: 0,
          maximum: limits.timeoutMsMax,
          description: 'bad for this long before it is an alert',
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
    summary: 'Make a rule of alerts what it was at first',
    role: 'admin',
    input: { name: RuleName },
    output: refTo(AlertRule),
    audit: ({ name }) => ({
      action: 'alert.rule',
      subject: name,
      details: 'as it is built in',
    }),
  }),
  silences: endpoint({
    route: 'GET /alerts/silences',
    summary: 'List what nobody is told of for now',
    role: 'viewer',
    output: Type.Array(refTo(Silence)),
  }),
  silence: endpoint({
    route: 'POST /alerts/silences',
    summary: 'Silence a rule, a node, or all of them, for a while',
    description: 'Alerts fire all the same; what still does when it ends is told then.',
    role: 'operator',
    input: {
      rule: Type.Optional(RuleName),
      node: Type.Optional(Type.String({ maxLength: 128, description: 'name or id; default: all' })),
      for_ms: Type.Integer({ minimum: 1000, maximum: limits.alertSilenceMsMax }),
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
    summary: 'End a silence',
    role: 'operator',
    input: { id: Id },
    output: refTo(Silence),
    audit: ({ id }) => ({ action: 'alert.unsilence', subject: id }),
  }),
  channels: endpoint({
    route: 'GET /alerts/channels',
    summary: 'List the ways by which people are told, and how they do',
    description: 'They are set in `muster.toml` of the controller.',
    role: 'viewer',
    output: Type.Array(refTo(AlertChannel)),
  }),
  test: endpoint({
    route: 'POST /alerts/test',
    summary: 'Send a trial message through every channel',
    role: 'admin',
    output: Type.Array(refTo(AlertTrial)),
    audit: () => ({ action: 'alert.test', subject: 'channels' }),
  }),
});
