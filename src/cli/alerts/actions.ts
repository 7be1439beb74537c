/** Handlers for `muster alerts`. */

import { formatDuration } from '../../lib/duration.ts';
import { MusterError } from '../../lib/errors.ts';
import type {
  AlertChannelView,
  AlertRuleView,
  AlertTestResultView,
  SilenceView,
} from '../../observability/alerts/api.ts';
import type { AlertView } from '../../observability/alerts/model/alert.ts';
import { channelKinds } from '../../observability/alerts/model/channel.ts';
import type { AlertRuleName } from '../../observability/alerts/model/rules.ts';
import { type Cli, changing, listing } from '../cli.ts';
import type { Tone } from '../output.ts';
import { canPrompt, readSecret } from '../prompt.ts';
import {
  ago,
  columnsOf,
  type Fields,
  fieldsText,
  fromNow,
  viewOf,
  yesNo,
} from '../render/column.ts';

type Arguments = readonly string[];

const noChannels = 'no notification channels; add one with: muster alerts channels create ntfy';
const limitDefault = 20;

export async function listAlerts(
  cli: Cli,
  _: Arguments,
  { limit = limitDefault, firing = false }: { limit?: number; firing?: boolean },
): Promise<void> {
  const all = await cli.request('GET /alerts');
  const open = all.filter(({ state }) => state === 'firing' || (!firing && state === 'pending'));
  const resolved = firing ? [] : all.filter(({ state }) => state === 'resolved').slice(0, limit);
  await cli.showList(alertListView, [...open, ...resolved], 'no alerts');
}

export async function acknowledgeAlert(
  cli: Cli,
  [id = '']: Arguments,
  { note }: { note?: string },
): Promise<void> {
  const alert = await cli.request('POST /alerts/:id/acknowledge', { id, note });
  await cli.showChange(alertView, alert, `acknowledged the alert ${id}`);
}

export async function changeRule(
  cli: Cli,
  [name = '']: Arguments,
  options: { threshold?: number; for?: number; on?: boolean; off?: boolean; reset?: boolean },
): Promise<void> {
  const { threshold, for: holdMs, on = false, off = false, reset = false } = options;
  const change = {
    ...(on !== off && { enabled: on }),
    ...(threshold !== undefined && { threshold }),
    ...(holdMs !== undefined && { hold_ms: holdMs }),
  };
  const isChange = Object.keys(change).length > 0;
  if (isChange === reset || (on && off)) {
    throw new MusterError('INVALID_ARGUMENT', 'missing or conflicting flags for the rule', {
      suggestion: 'use --threshold, --for, --on or --off, or use --reset on its own',
    });
  }
  // The node validates the rule name.
  const ruleName = name as AlertRuleName;
  const rule = reset
    ? await cli.request('DELETE /alerts/rules/:name', { name: ruleName })
    : await cli.request('POST /alerts/rules/:name', { name: ruleName, ...change });
  const settings = fieldsText(alertRuleView, rule, ['enabled', 'threshold', 'hold_ms']);
  await cli.showChange(
    alertRuleView,
    rule,
    `${reset ? 'reset' : 'changed'} the rule ${name} (${settings})`,
  );
}

export async function silence(
  cli: Cli,
  _: Arguments,
  options: { for: number; rule?: AlertRuleName; node?: string; note?: string },
): Promise<void> {
  // `options` also contains the global flags, which must not be sent.
  const { for: forMs, node, rule, note } = options;
  const created = await cli.request('POST /alerts/silences', { for_ms: forMs, node, rule, note });
  await cli.showChange(
    silenceView,
    created,
    `created the silence ${created.id}, which ends ${fromNow(created.until)}`,
  );
}

/** Sends a test notification. Returns 1 if a channel fails or none exists. */
export async function testChannels(cli: Cli, [channel]: Arguments): Promise<number> {
  const results = await cli.request('POST /alerts/test', { channel });
  await cli.showList(alertTrialView, results, noChannels);
  return results.length > 0 && results.every(({ ok }) => ok) ? 0 : 1;
}

function alertTone({ state, acknowledged_by: by, is_silenced: isSilenced }: AlertView): Tone {
  if (state === 'resolved') return 'off';
  if (state === 'pending') return 'warning';
  return by !== null || isSilenced ? 'warning' : 'danger';
}

function stateText({ state, acknowledged_by: by, is_silenced: isSilenced }: AlertView): string {
  if (state === 'resolved') return state;
  const marks = [by === null ? [] : ['acknowledged'], isSilenced ? ['silenced'] : []].flat();
  return [state, ...marks].join(', ');
}

const listFields = {
  id: { align: 'right' },
  state: { text: stateText, tone: alertTone },
  rule: {},
  node: { mayShrink: true },
  since: { as: ago },
  resolved_at: { title: 'resolved', as: ago },
  text: { title: 'description', mayShrink: true },
} satisfies Partial<Fields<AlertView>>;
const alertListView = { id: ({ id }: AlertView) => id, columns: columnsOf<AlertView>(listFields) };

/** Detailed view of one alert. */
const alertView = viewOf<AlertView>('id', {
  ...listFields,
  remedy: { value: ({ state, remedy }) => (state === 'resolved' ? null : (remedy ?? null)) },
  mount_point: [],
  is_recovering: [],
  resolution: {},
  acknowledged_by: { title: 'acknowledged by' },
  note: {},
  // Hide the following fields, because the state and description columns already show their
  // content.
  is_silenced: [],
  acknowledged_at: [],
  fired_at: [],
  value: [],
  node_id: [],
  service: [],
});

const alertRuleView = viewOf<AlertRuleView>('name', {
  name: {},
  enabled: {
    title: 'state',
    as: (isOn) => (isOn ? 'on' : 'off'),
    tone: ({ enabled }) => (enabled ? 'ok' : 'off'),
  },
  threshold: {
    title: 'threshold',
    text: ({ threshold, unit }) => (threshold === null ? '-' : `${threshold} ${unit ?? ''}`),
    align: 'right',
  },
  hold_ms: { title: 'for', as: formatDuration, align: 'right' },
  is_modified: { title: 'set by', as: (isChanged) => (isChanged ? 'you' : 'default') },
  description: { mayShrink: true },
  unit: [],
});

export const listRules = listing(
  alertRuleView,
  (cli) => cli.request('GET /alerts/rules'),
  'no rules',
);

const silenceView = viewOf<SilenceView>('id', {
  id: {},
  rule: { none: 'all' },
  node: { none: 'all' },
  until: { title: 'ends', as: fromNow },
  by: { mayShrink: true },
  note: { mayShrink: true },
  created_at: [],
});

export const listSilences = listing(
  silenceView,
  (cli) => cli.request('GET /alerts/silences'),
  'no active silences',
);
export const removeSilence = changing(
  silenceView,
  (cli, id) => cli.request('DELETE /alerts/silences/:id', { id }),
  ({ id }) => `removed the silence ${id}`,
);

const alertChannelView = viewOf<AlertChannelView>('name', {
  name: { title: 'channel' },
  kind: {},
  target: { mayShrink: true },
  state: {
    tone: ({ state }) => (({ ok: 'ok', failing: 'danger', unused: 'off' }) as const)[state],
  },
  waiting: { align: 'right' },
  last_sent_at: { title: 'last sent', as: ago },
  last_failed_at: { title: 'last failed', as: ago },
  error: { mayShrink: true },
});

export const listChannels = listing(
  alertChannelView,
  (cli) => cli.request('GET /alerts/channels'),
  noChannels,
);

interface ChannelOptions {
  readonly name?: string;
  readonly signed?: boolean;
  readonly to?: readonly string[];
  readonly from?: string;
  readonly server?: string;
  readonly user?: string;
  readonly test: boolean;
}

/** Reads credentials from the terminal or from stdin, because other users can read arguments. */
export async function addChannel(
  cli: Cli,
  [word, ...command]: Arguments,
  { name, signed = false, to, from, server, user, test }: ChannelOptions,
): Promise<void> {
  const kind = channelKinds.find((it) => it === word);
  if (kind === undefined || (kind !== 'command' && command.length > 0)) {
    // An argument may be a secret URL, so the error must not repeat it.
    throw new MusterError(
      'INVALID_ARGUMENT',
      `expected one of ${channelKinds.join(', ')} as the only argument`,
      {
        suggestion: 'enter a URL or password at the prompt, or pass it on stdin',
      },
    );
  }
  const client = await cli.client();
  const read = (label: string) => readSecret(cli, label, `muster alerts channels create ${kind}`);
  const lines = kind === 'ntfy' || kind === 'webhook' ? (await read('URL')).split(/\r?\n/) : [];
  if (signed && canPrompt(cli)) lines[1] = await read('Signing secret');
  const channel = await client.request('POST /alerts/channels', {
    kind,
    name,
    to,
    from,
    server,
    user,
    test,
    url: lines[0]?.trim(),
    ...(signed && { secret: lines[1] ?? '' }),
    ...(kind === 'email' && user !== undefined && { password: await read('SMTP password') }),
    ...(command.length > 0 && { command }),
  });
  await cli.showChange(
    alertChannelView,
    channel,
    `added the channel ${channel.name}${test ? ', and sent it a test notification' : ''}`,
  );
}

export async function removeChannel(cli: Cli, [name = '']: Arguments): Promise<void> {
  const channel = await cli.request('DELETE /alerts/channels/:name', { name });
  await cli.showChange(alertChannelView, channel, `removed the channel ${name}`);
}

const alertTrialView = viewOf<AlertTestResultView>('channel', {
  channel: {},
  target: { mayShrink: true },
  ok: { title: 'sent', as: yesNo, tone: ({ ok }) => (ok ? 'ok' : 'danger') },
  error: { mayShrink: true },
});
