/** The Alerts page. */

import { useSignal } from '@preact/signals';
import type { AlertRuleView, AlertView, SilenceView } from '../../../src/client/client.ts';
import { countsAsProblem } from '../../../src/client/problems.ts';
import { request } from '../../api/api.ts';
import { isAdmin } from '../../api/identity.ts';
import { type Live, useEndpoint } from '../../api/live.ts';
import { clusterHealth } from '../../api/problems.ts';
import { useAction } from '../../api/use-action.ts';
import { Confirm, DialogButton } from '../../components/dialog.tsx';
import { Empty, ErrorMessage, Loading } from '../../components/feedback.tsx';
import { SelectField, TextField } from '../../components/form.tsx';
import { Message } from '../../components/message.tsx';
import { State } from '../../components/state.tsx';
import { ago, dateAndTime, ownerName, sanitise } from '../../model/format.ts';
import { Attention } from '../cluster/attention.tsx';
import { NodeField } from '../nodes/node-field.tsx';
import { AlertRules, useAlertRules } from './alert-rules.tsx';
import { AlertChannels } from './channels.tsx';

const resolvedMax = 50;
/** Poll interval. Silences change rarely. */
const silencesPollMs = 10_000;

/** The current problems and the alerts, with silences, rules and notification channels. */
export function Alerts() {
  const alerts = useEndpoint('GET /alerts');
  const silences = useEndpoint('GET /alerts/silences', {}, silencesPollMs);
  const onChanged = () => {
    alerts.refresh();
    silences.refresh();
  };
  const all = alerts.data.value;
  const inState = (requested: AlertView['state']) =>
    (all ?? []).filter(({ state }) => state === requested);
  const resolved = inState('resolved').slice(0, resolvedMax);
  const hasProblems = (clusterHealth.value?.problems.length ?? 0) > 0;
  return (
    <main class="alerts">
      <div class="title">
        <h1>Alerts</h1>
      </div>
      <ErrorMessage error={alerts.error.value} />
      {all === null && alerts.error.value === null ? <Loading /> : null}
      {hasProblems && <Attention />}
      {all !== null &&
      !hasProblems &&
      inState('firing').length + inState('pending').length === 0 ? (
        <Empty title="No active alerts">
          <p class="muted">Alert rules are evaluated every 5 seconds.</p>
        </Empty>
      ) : null}
      <AlertList title="Firing" alerts={inState('firing')} onChanged={onChanged} />
      <AlertList title="Pending" alerts={inState('pending')} onChanged={onChanged} />
      <AlertChannels />
      <Silences silences={silences} />
      <AlertRules />
      <AlertList title="Resolved" alerts={resolved} onChanged={onChanged} />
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
      {alerts[0]?.state === 'pending' ? (
        <p class="muted">These alerts fire if their condition persists.</p>
      ) : null}
      <ol class="plain alert-list">
        {alerts.map((alert) => (
          <li key={alert.id} class={alert.state}>
            <div>
              <Alert alert={alert} />
            </div>
            {alert.state === 'firing' ? <AlertActions alert={alert} onChanged={onChanged} /> : null}
          </li>
        ))}
      </ol>
    </section>
  );
}

function Alert({ alert }: { readonly alert: AlertView }) {
  const nowMs = Date.now();
  const { state, resolution, rule, node, since } = alert;
  return (
    <>
      <b>
        <State state={state} />
      </b>{' '}
      <Message text={alert.text} />
      {state !== 'resolved' && alert.remedy !== undefined && (
        <div>
          <Message text={alert.remedy} />
        </div>
      )}
      <div class="muted">
        {node === null ? null : (
          <>
            <a href={`/nodes/${alert.node_id ?? ''}`}>{sanitise(node)}</a>,{' '}
          </>
        )}
        {rule}, <time dateTime={since}>{ago(since, nowMs)}</time>
        {resolution === null
          ? ''
          : `; resolved ${ago(alert.resolved_at, nowMs)}: ${sanitise(resolution)}`}
        {alert.acknowledged_by === null
          ? ''
          : `; acknowledged by ${ownerName(alert.acknowledged_by)}${noteText(alert.note)}`}
        {state === 'resolved' || countsAsProblem(alert) ? '' : '; not counted as a problem'}
        {alert.is_silenced ? '; silenced' : ''}
        {alert.is_recovering
          ? '; the condition has cleared, and the alert resolves if it stays clear'
          : ''}
      </div>
    </>
  );
}

function noteText(note: string | null): string {
  return note === null ? '' : `: ${sanitise(note)}`;
}

/** The active silences. */
function Silences({ silences }: { readonly silences: Live<readonly SilenceView[]> }) {
  const { error, isBusy, run } = useAction();
  const end = (id: string) =>
    run(() => request('DELETE /alerts/silences/:id', { id })).then(silences.refresh);
  const all = silences.data.value ?? [];
  return (
    <section aria-label="Silences">
      <div class="title">
        <h2>Silences</h2>
        {isAdmin() && (
          <DialogButton label="Create silence…" onClosed={silences.refresh}>
            {(onClose) => <SilenceForm onClose={onClose} />}
          </DialogButton>
        )}
      </div>
      <ErrorMessage error={error} />
      {all.length === 0 ? <p class="muted">No active silences.</p> : null}
      <ul class="plain">
        {all.map(({ id, rule, node, until, by, note }) => (
          <li key={id} class="request">
            <span>
              {rule ?? 'All rules'} on {node === null ? 'all nodes' : sanitise(node)} until{' '}
              {dateAndTime(until)}, by {ownerName(by)}
              {note === null ? '' : `: ${sanitise(note)}`}
            </span>
            {isAdmin() && (
              <button type="button" disabled={isBusy} onClick={() => void end(id)}>
                Remove silence
              </button>
            )}
          </li>
        ))}
      </ul>
    </section>
  );
}

/** The actions for a firing alert. */
function AlertActions({
  alert,
  onChanged,
}: {
  readonly alert: AlertView;
  readonly onChanged: () => void;
}) {
  return (
    isAdmin() && (
      <div class="buttons">
        {alert.acknowledged_by === null ? (
          <DialogButton label="Acknowledge…" onClosed={onChanged}>
            {(onClose) => <Acknowledge alert={alert} onClose={onClose} />}
          </DialogButton>
        ) : null}
        {alert.is_silenced ? null : (
          <DialogButton label="Silence…" onClosed={onChanged}>
            {(onClose) => (
              <SilenceForm rule={alert.rule} node={alert.node ?? ''} onClose={onClose} />
            )}
          </DialogButton>
        )}
      </div>
    )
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
      title="Acknowledge alert"
      action="Acknowledge"
      onClose={onClose}
      onConfirm={async () => {
        const noteField = note.value === '' ? {} : { note: note.value };
        await request('POST /alerts/:id/acknowledge', { id: alert.id, ...noteField });
      }}
    >
      <p>
        <Message text={alert.text} />
      </p>
      <p class="muted">No more notifications are sent for this alert until it resolves.</p>
      <TextField
        label="Note (optional)"
        name="note"
        value={note}
        required={false}
        maxLength={256}
      />
    </Confirm>
  );
}

const hourMs = 3_600_000;
const durations = [
  [String(hourMs), '1 hour'],
  [String(8 * hourMs), '8 hours'],
  [String(24 * hourMs), '1 day'],
  [String(7 * 24 * hourMs), '1 week'],
] as const;

/** The dialog that creates a silence. */
function SilenceForm({
  rule,
  node = '',
  onClose,
}: {
  /** The preselected rule; by default, all rules. */
  readonly rule?: AlertRuleView['name'];
  readonly node?: string;
  readonly onClose: () => void;
}) {
  const rules = useAlertRules().data.value ?? [];
  const selectedRule = useSignal<AlertRuleView['name'] | ''>(rule ?? '');
  const nodeName = useSignal(node);
  const forMs = useSignal<string>(durations[0][0]);
  const note = useSignal('');
  const names = [...new Set([rule, ...rules.map(({ name }) => name)])].filter(
    (it) => it !== undefined,
  );
  return (
    <Confirm
      title="Silence alerts"
      action="Silence"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={async () => {
        const requested = {
          ...(selectedRule.value !== '' && { rule: selectedRule.value }),
          ...(nodeName.value !== '' && { node: nodeName.value }),
          for_ms: Number(forMs.value),
          ...(note.value !== '' && { note: note.value }),
        };
        await request('POST /alerts/silences', requested);
      }}
    >
      <p>
        Matching alerts send no notifications until the silence ends. Alerts that are still firing
        then are sent.
      </p>
      <SelectField
        label="Rule"
        value={selectedRule}
        options={[['', 'All rules'], ...names.map((name) => [name, name] as const)]}
      />
      <NodeField value={nodeName} required={false} hint="Leave empty for all nodes." />
      <SelectField label="Duration" value={forMs} options={durations} />
      <TextField
        label="Reason (optional)"
        name="note"
        value={note}
        required={false}
        maxLength={256}
      />
    </Confirm>
  );
}
