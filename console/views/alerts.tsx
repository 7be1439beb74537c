import { useSignal } from '@preact/signals';
import type {
  AlertChannelView,
  AlertRuleView,
  AlertTestResultView,
  AlertView,
  SilenceView,
} from '../../src/client/client.ts';
import { useAct } from '../api/act.ts';
import { request } from '../api/api.ts';
import { type Live, useEndpoint } from '../api/live.ts';
import { Confirm, Opener } from '../parts/dialog.tsx';
import { Choice, TextField } from '../parts/form.tsx';
import { Empty, Loading, Problem } from '../parts/notice.tsx';
import { State } from '../parts/state.tsx';
import { ago, visible } from '../pure/format.ts';
import { AlertRules, useAlertRules } from './alert-rules.tsx';

const overMax = 50;
/** They change when somebody changes them. */
const silencesEveryMs = 10_000;

/** What is wrong now, what may be soon, what was; and who is told of it. */
export function Alerts() {
  const alerts = useEndpoint('GET /alerts');
  const silences = useEndpoint('GET /alerts/silences', {}, silencesEveryMs);
  const onChanged = () => {
    alerts.refresh();
    silences.refresh();
  };
  const all = alerts.data.value;
  const inState = (wanted: AlertView['state']) =>
    (all ?? []).filter(({ state }) => state === wanted);
  const over = inState('resolved').slice(0, overMax);
  return (
    <main class="alerts">
      <div class="title">
        <h1>Alerts</h1>
      </div>
      <Problem error={alerts.error.value} />
      {all === null && alerts.error.value === null ? <Loading /> : null}
      {all !== null && inState('firing').length + inState('pending').length === 0 ? (
        <Empty title="Nothing is wrong">
          <p class="muted">Every rule below is looked at every five seconds.</p>
        </Empty>
      ) : null}
      <AlertList title="Now" alerts={inState('firing')} onChanged={onChanged} />
      <AlertList title="If it lasts" alerts={inState('pending')} onChanged={onChanged} />
      <Silences silences={silences} />
      <AlertRules />
      <AlertChannels />
      <AlertList title="Over" alerts={over} onChanged={onChanged} />
    </main>
  );
}

function AlertList({
  title,
  alerts,
  onChanged,
}: {
  readonly title: string;
  readonly alerts: readonly AlertView[];
  readonly onChanged: () => void;
}) {
  if (alerts.length === 0) return null;
  return (
    <section aria-label={title}>
      <h2>{title}</h2>
      <ol class="events">
        {alerts.map((alert) => (
          <li key={alert.id}>
            <Alert alert={alert} />
            {alert.state === 'firing' ? <AlertActions {...{ alert, onChanged }} /> : null}
          </li>
        ))}
      </ol>
    </section>
  );
}

function Alert({ alert }: { readonly alert: AlertView }) {
  const nowMs = Date.now();
  const { state, text, resolution, rule, node, since } = alert;
  return (
    <>
      <b>
        <State state={state} />
      </b>{' '}
      {node === null ? null : <a href={`/nodes/${alert.node_id ?? ''}`}>{visible(node)}</a>}{' '}
      {visible(node !== null && text.startsWith(`${node} `) ? text.slice(node.length + 1) : text)}
      <div class="muted">
        {rule}, <time dateTime={since}>{ago(since, nowMs)}</time>
        {resolution === null
          ? ''
          : `; over ${ago(alert.resolved_at, nowMs)}: ${visible(resolution)}`}
        {alert.acknowledged_by === null
          ? ''
          : `; ${visible(alert.acknowledged_by)} looks after it${noteText(alert.note)}`}
        {alert.is_silenced ? '; silenced' : ''}
      </div>
    </>
  );
}

function noteText(note: string | null): string {
  return note === null ? '' : `: ${visible(note)}`;
}

/** These change when somebody changes them. */
const everyMs = 10_000;

/** What nobody is told of for now. */
function Silences({ silences }: { readonly silences: Live<readonly SilenceView[]> }) {
  const { error, isBusy, run } = useAct();
  const end = (id: string) =>
    run(() => request('DELETE /alerts/silences/:id', { id })).then(silences.refresh);
  const all = silences.data.value ?? [];
  return (
    <section aria-label="Silences">
      <div class="title">
        <h2>Silenced</h2>
        <Opener label="Silence…" onClosed={silences.refresh}>
          {(onClose) => <SilenceForm onClose={onClose} />}
        </Opener>
      </div>
      <Problem error={error} />
      {all.length === 0 ? <p class="muted">Nothing: people are told of every alert.</p> : null}
      <ul class="plain">
        {all.map(({ id, rule, node, until, by, note }) => (
          <li key={id} class="request">
            <span>
              {rule ?? 'every rule'} on {node === null ? 'all nodes' : visible(node)} until{' '}
              {new Date(until).toLocaleString()}, by {visible(by)}
              {note === null ? '' : `: ${visible(note)}`}
            </span>
            <button type="button" disabled={isBusy} onClick={() => void end(id)}>
              Tell again
            </button>
          </li>
        ))}
      </ul>
    </section>
  );
}

/** The ways by which people are told, and how they do. */
function AlertChannels() {
  const channels = useEndpoint('GET /alerts/channels', {}, everyMs);
  const all = channels.data.value ?? [];
  const isFailing = all.some(({ state }) => state === 'failing');
  return (
    <details class={isFailing ? 'box danger-edge' : 'box'} open={isFailing}>
      <summary>Who is told{isFailing ? ': not everybody can be' : ''}</summary>
      {all.length === 0 ? (
        <p>
          Nobody yet. Set <code>webhook</code>, <code>email_to</code> or <code>command</code> under{' '}
          <code>[alerts]</code> in <code>muster.toml</code> of the controller.
        </p>
      ) : (
        <>
          <ul class="plain">
            {all.map((channel) => (
              <Channel key={channel.name} channel={channel} />
            ))}
          </ul>
          <Trial onDone={channels.refresh} />
        </>
      )}
    </details>
  );
}

function Channel({ channel }: { readonly channel: AlertChannelView }) {
  const { name, target, state, waiting, error } = channel;
  return (
    <li>
      <State state={state} /> {name} to {visible(target)},{' '}
      <span class="muted">last sent {ago(channel.last_sent_at, Date.now())}</span>
      {waiting === 0 ? '' : `, ${waiting} waiting`}
      {error === null ? null : <div class="danger">{visible(error)}</div>}
    </li>
  );
}

function Trial({ onDone }: { readonly onDone: () => void }) {
  const trials = useSignal<readonly AlertTestResultView[] | null>(null);
  const { error, isBusy, run } = useAct();
  const send = () =>
    run(async () => {
      trials.value = await request('POST /alerts/test', {});
    }).then(onDone);
  return (
    <>
      <div class="buttons">
        <button type="button" disabled={isBusy} onClick={() => void send()}>
          Send a trial message
        </button>
      </div>
      <p role="status">
        {(trials.value ?? [])
          .map(
            ({ channel, ok, error: reason }) =>
              `${channel}: ${ok ? 'sent' : visible(reason ?? '')}`,
          )
          .join('; ')}
      </p>
      <Problem error={error} />
    </>
  );
}

/** What can be done with an alert that fires. */
function AlertActions({
  alert,
  onChanged,
}: {
  readonly alert: AlertView;
  readonly onChanged: () => void;
}) {
  return (
    <div class="buttons">
      {alert.acknowledged_by === null ? (
        <Opener label="I look after it…" onClosed={onChanged}>
          {(onClose) => <Acknowledge {...{ alert, onClose }} />}
        </Opener>
      ) : null}
      {alert.is_silenced ? null : (
        <Opener label="Silence…" onClosed={onChanged}>
          {(onClose) => <SilenceForm rule={alert.rule} node={alert.node ?? ''} onClose={onClose} />}
        </Opener>
      )}
    </div>
  );
}

function Acknowledge({
  alert,
  onClose,
}: {
  readonly alert: AlertView;
  readonly onClose: () => void;
}) {
  const note = useSignal('');
  return (
    <Confirm
      title="Look after it?"
      action="I look after it"
      onClose={onClose}
      onConfirm={async () => {
        const about = note.value === '' ? {} : { note: note.value };
        await request('POST /alerts/:id/acknowledge', { id: alert.id, ...about });
      }}
    >
      <p>{visible(alert.text)}</p>
      <p class="muted">It counts no longer as open; people are told again when it is over.</p>
      <TextField
        label="A word to the others, if you like"
        name="note"
        value={note}
        required={false}
        maxLength={256}
      />
    </Confirm>
  );
}

const hourMs = 3_600_000;
const spans = [
  [String(hourMs), 'an hour'],
  [String(8 * hourMs), '8 hours'],
  [String(24 * hourMs), 'a day'],
  [String(7 * 24 * hourMs), 'a week'],
] as const;

/** Asks of what nobody is to be told for a while. */
function SilenceForm({
  rule,
  node = '',
  onClose,
}: {
  /** What is filled in; absent: all of them. */
  readonly rule?: AlertRuleView['name'];
  readonly node?: string;
  readonly onClose: () => void;
}) {
  const rules = useAlertRules().data.value ?? [];
  const wantedRule = useSignal<AlertRuleView['name'] | ''>(rule ?? '');
  const wantedNode = useSignal(node);
  const forMs = useSignal<string>(spans[0][0]);
  const note = useSignal('');
  const names = [...new Set([rule, ...rules.map(({ name }) => name)])].filter(
    (it) => it !== undefined,
  );
  return (
    <Confirm
      title="Silence alerts"
      action="Silence them"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={async () => {
        const wanted = {
          ...(wantedRule.value !== '' && { rule: wantedRule.value }),
          ...(wantedNode.value !== '' && { node: wantedNode.value }),
          for_ms: Number(forMs.value),
          ...(note.value !== '' && { note: note.value }),
        };
        await request('POST /alerts/silences', wanted);
      }}
    >
      <p>Nobody is told of them meanwhile. What still fires then is told then.</p>
      <Choice
        label="Rule"
        value={wantedRule}
        options={[['', 'every rule'], ...names.map((name) => [name, name] as const)]}
      />
      <TextField
        label="Node"
        name="node"
        value={wantedNode}
        required={false}
        hint="Its name; empty: all nodes"
      />
      <Choice label="For" value={forMs} options={spans} />
      <TextField
        label="Why, for the others"
        name="note"
        value={note}
        required={false}
        maxLength={256}
      />
    </Confirm>
  );
}
