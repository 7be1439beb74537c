/** The Lending section of the node panel. */

import { useSignal } from '@preact/signals';
import type { LendingChange, LendingView, NodeView } from '../../../src/client/client.ts';
import { remoteAccessOf } from '../../../src/domain/nodes/served-shares.ts';
import { request, unwrapForm } from '../../api/api.ts';
import { isAdmin } from '../../api/identity.ts';
import { Confirm, ConfirmButton, DialogButton } from '../../components/dialog.tsx';
import { bindField, Checkbox, SelectField, TextField } from '../../components/form.tsx';
import { RemovalButton } from '../../components/removal.tsx';
import { Verdict } from '../../components/state.tsx';
import { escapeInvisible, sanitise, until } from '../../model/format.ts';
import { lendingChangeOf, lendingFormOf, lendingSummary } from '../../model/lending-form.ts';
import { GrantsButton } from '../services/grants.tsx';
import { ChangeShareButton, ShareDialog } from './share-dialogs.tsx';

const servedTexts = {
  no: 'not served',
  read: 'served to other nodes, read-only',
  write: 'served to other nodes, writable',
};

interface LendingProps {
  readonly node: NodeView;
  readonly lending: LendingView;
}
interface DialogProps {
  readonly node: NodeView;
  readonly onClose: () => void;
}

/** A node's lending state and rules, with controls if it is managed. */
export function NodeLending({
  node,
  lending,
  onChanged,
}: LendingProps & { onChanged: () => void }) {
  const { rules } = lending;
  const summary = lendingSummary(rules);
  return (
    <section class="lending" aria-label="Lending">
      <h2>Lending</h2>
      <p class="muted">
        When this machine accepts tasks, how much of it they may use, and which directories it
        shares.
      </p>
      <LendingLine lending={lending} />
      {summary.length === 0 ? null : (
        <p class="muted">Rules: {escapeInvisible(summary.join(' · '))}</p>
      )}
      {(rules.directories ?? []).map((directory) => {
        const names = Object.entries(rules.named_directories ?? {});
        const [name = directory] = names.find(([, path]) => path === directory) ?? [];
        const serving = rules.served_directories?.[directory];
        return (
          <div key={directory} class="buttons">
            <span>
              Share <code>{sanitise(name)}</code>
              {serving ? (
                <span class="muted">
                  {` · ${servedTexts[remoteAccessOf(rules, directory)]}`}
                  {serving.obstacle
                    ? `, because ${escapeInvisible(serving.obstacle.reason)}`
                    : null}
                  {serving.users ? ` · only for ${sanitise(serving.users.join(', '))}` : null}
                </span>
              ) : null}
            </span>
            <GrantsButton kind="share" name={name} mayGrant={isAdmin()} />
            {node.mode === 'managed' && (
              <>
                <ChangeShareButton node={node.name} directory={directory} onClosed={onChanged} />
                <StopSharingButton node={node.name} directory={directory} onClosed={onChanged} />
              </>
            )}
          </div>
        );
      })}
      {node.mode === 'managed' ? (
        isAdmin() && (
          <div class="buttons">
            {rules.is_on ? (
              <DialogButton label="Stop lending…" onClosed={onChanged}>
                {(onClose) => <StopLendingDialog node={node} onClose={onClose} />}
              </DialogButton>
            ) : (
              <ConfirmButton
                label="Resume lending"
                title={`Resume lending on ${sanitise(node.name)}?`}
                action="Resume lending"
                onClosed={onChanged}
                onConfirm={() => change(node, { is_on: true })}
              >
                <p>The node will accept tasks whenever its lending rules allow.</p>
              </ConfirmButton>
            )}
            <DialogButton label="Share directory…" onClosed={onChanged}>
              {(onClose) => <ShareDialog node={node} onClose={onClose} />}
            </DialogButton>
            <DialogButton label="Edit rules…" onClosed={onChanged}>
              {(onClose) => <LendingRulesDialog node={node} lending={lending} onClose={onClose} />}
            </DialogButton>
          </div>
        )
      ) : (
        <p class="muted">
          The machine is lent. Its owner controls lending with <code>muster lend</code>.
        </p>
      )}
    </section>
  );
}

function LendingLine({ lending }: { readonly lending: LendingView }) {
  const { is_open: isOpen, reasons, next_change_at: next } = lending;
  const timeLeft = next === null ? '' : until(next, Date.now());
  return (
    <p>
      <Verdict level={isOpen ? 'ok' : 'warning'}>{isOpen ? 'Lending' : 'Not lending'}</Verdict>
      {isOpen ? null : `: ${escapeInvisible(reasons.join('; '))}`}
      {timeLeft === '' ? null : (
        <span class="muted"> {isOpen ? `(ends ${timeLeft})` : `(resumes ${timeLeft})`}</span>
      )}
    </p>
  );
}

export function StopSharingButton({
  node,
  directory,
  onClosed,
}: {
  /** The name of the node. */
  readonly node: string;
  readonly directory: string;
  readonly onClosed: () => void;
}) {
  return (
    isAdmin() && (
      <RemovalButton
        label="Stop sharing"
        title={`Stop sharing ${sanitise(directory)}?`}
        action="Stop sharing"
        onClosed={onClosed}
        preview={(signal) =>
          request('GET /nodes/:id/removal', { id: node, share: directory }, { signal })
        }
        remove={() => change({ name: node }, { unshare: directory })}
      >
        <p>Running tasks on this node keep their access until they restart.</p>
      </RemovalButton>
    )
  );
}

const hourMs = 3_600_000;
const durations = [
  ['0', 'Until resumed'],
  [String(hourMs), '1 hour'],
  [String(8 * hourMs), '8 hours'],
  [String(24 * hourMs), '1 day'],
] as const;

function StopLendingDialog({ node, onClose }: DialogProps) {
  const forMs = useSignal<(typeof durations)[number][0]>(durations[0][0]);
  return (
    <Confirm
      title={`Stop lending on ${sanitise(node.name)}?`}
      action="Stop lending"
      onClose={onClose}
      onConfirm={() => {
        const ms = Number(forMs.value);
        return change(node, { is_on: false, ...(ms > 0 && { off_for_ms: ms }) });
      }}
    >
      <SelectField label="Duration" value={forMs} options={durations} />
    </Confirm>
  );
}

/** The text fields: form key, API field name, label and placeholder. */
const fields = [
  ['hours', 'hours', 'Hours (node’s local time)', 'mon-fri 19:00-07:00, sat-sun'],
  ['idle', 'idle_ms', 'Idle time', '10m'],
  ['sleepAfter', 'sleep_after_ms', 'Sleep after', 'never'],
  ['battery', 'battery_min', 'Min. battery (%)', '50'],
  ['temperature', 'temperature_max', 'Max. CPU temp. (°C)', '80'],
  ['cpus', 'cpus', 'CPUs', 'all'],
  ['memory', 'memory_bytes', 'Memory', 'all'],
] as const;
const whenClosedOptions = [
  ['finish', 'Let them finish'],
  ['pause', 'Pause them'],
  ['return', 'Stop and reschedule them'],
] as const;

function LendingRulesDialog({ node, lending: { rules }, onClose }: LendingProps & DialogProps) {
  const form = useSignal(lendingFormOf(rules));
  const whenClosed = useSignal(rules.when_closed);
  return (
    <Confirm
      title={`Lending rules for ${sanitise(node.name)}`}
      action="Save"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={async () => {
        const values = { ...form.value, whenClosed: whenClosed.value };
        await change(node, unwrapForm(lendingChangeOf(values, rules)).change);
      }}
    >
      <p class="muted">
        The node accepts tasks only while all conditions are met. Empty fields are ignored.
      </p>
      <div class="grid">
        {fields.map(([key, name, label, placeholder]) => (
          <TextField
            key={key}
            class={key === 'hours' ? 'full' : ''}
            required={false}
            value={bindField(form, key)}
            name={name}
            label={label}
            placeholder={placeholder}
          />
        ))}
      </div>
      <Checkbox
        label="Only on mains power"
        isOn={form.value.isMainsOnly}
        onChange={(isMainsOnly) => {
          form.value = { ...form.value, isMainsOnly };
        }}
      />
      <SelectField
        label="Running tasks when lending stops"
        value={whenClosed}
        options={whenClosedOptions}
      />
    </Confirm>
  );
}

async function change({ name: id }: Pick<NodeView, 'name'>, values: LendingChange): Promise<void> {
  await request('POST /nodes/:id/lending', { id, ...values });
}
