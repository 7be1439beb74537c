import { type Cli, listing, showing } from '../../../cli/cli.ts';
import type { Tone } from '../../../cli/output.ts';
import { ago, columnsOf, type Fields, fromNow, viewOf, yesNo } from '../../../cli/render/column.ts';
import { formatDuration } from '../../../lib/duration.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { AlertChannelView, AlertRuleView, AlertTestResultView, SilenceView } from '../api.ts';
import type { AlertView } from '../model/alert.ts';
import type { AlertRuleName } from '../model/rules.ts';

type Arguments = readonly string[];

const noChannels = 'nobody is told: set alerts.webhook, alerts.email_to or alerts.command';
const limitDefault = 20;

export async function listAlerts(
  cli: Cli,
  _: Arguments,
  { limit = limitDefault, firing = false }: { limit?: number; firing?: boolean },
): Promise<void> {
  const all = await cli.request('GET /alerts');
  const open = all.filter(({ state }) => state === 'firing' || (!firing && state === 'pending'));
  const over = firing ? [] : all.filter(({ state }) => state === 'resolved').slice(0, limit);
  await cli.showList(alertListView, [...open, ...over], 'nothing is wrong, nor was');
}

export async function acknowledgeAlert(
  cli: Cli,
  [id = '']: Arguments,
  { note }: { note?: string },
): Promise<void> {
  const alert = await cli.request('POST /alerts/:id/acknowledge', { id, note });
  await cli.showOne(alertView, alert);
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
    throw new MusterError('INVALID_ARGUMENT', 'say what to change of the rule', {
      suggestion: 'with --threshold, --for, --on or --off; or --reset alone',
    });
  }
  // The node says which there are.
  const wanted = name as AlertRuleName;
  const rule = reset
    ? await cli.request('DELETE /alerts/rules/:name', { name: wanted })
    : await cli.request('POST /alerts/rules/:name', { name: wanted, ...change });
  await cli.showOne(alertRuleView, rule);
}

export async function silence(
  cli: Cli,
  _: Arguments,
  options: { for: number; rule?: AlertRuleName; node?: string; note?: string },
): Promise<void> {
  // The flags of every command are among them.
  const { for: forMs, node, rule, note } = options;
  const made = await cli.request('POST /alerts/silences', { for_ms: forMs, node, rule, note });
  await cli.showOne(silenceView, made);
}

/** Ends with 1 when a channel did not take the message. */
export async function testChannels(cli: Cli): Promise<number> {
  const trials = await cli.request('POST /alerts/test');
  await cli.showList(alertTrialView, trials, noChannels);
  return trials.length > 0 && trials.every(({ ok }) => ok) ? 0 : 1;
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

const listed = {
  id: { align: 'right' },
  state: { text: stateText, tone: alertTone },
  rule: {},
  node: { mayShrink: true },
  since: { as: ago },
  resolved_at: { title: 'over', as: ago },
  text: { title: 'what', mayShrink: true },
} satisfies Partial<Fields<AlertView>>;
const alertListView = { id: ({ id }: AlertView) => id, columns: columnsOf<AlertView>(listed) };

/** One alert with all there is to say about it. */
const alertView = viewOf<AlertView>('id', {
  ...listed,
  resolution: {},
  acknowledged_by: { title: 'looked after by' },
  note: {},
  // Told by the state and by the text.
  is_silenced: [],
  acknowledged_at: [],
  fired_at: [],
  value: [],
  node_id: [],
});

const alertRuleView = viewOf<AlertRuleView>('name', {
  name: {},
  enabled: {
    title: 'is',
    as: (isOn) => (isOn ? 'on' : 'off'),
    tone: ({ enabled }) => (enabled ? 'ok' : 'off'),
  },
  threshold: {
    title: 'above',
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
  'nothing is silenced',
);
export const endSilence = showing(silenceView, (cli, id) =>
  cli.request('DELETE /alerts/silences/:id', { id }),
);

const alertChannelView = viewOf<AlertChannelView>('name', {
  name: { title: 'channel' },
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

const alertTrialView = viewOf<AlertTestResultView>('channel', {
  channel: {},
  target: { mayShrink: true },
  ok: { title: 'sent', as: yesNo, tone: ({ ok }) => (ok ? 'ok' : 'danger') },
  error: { mayShrink: true },
});
