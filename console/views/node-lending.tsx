import { useSignal } from '@preact/signals';
import type { LendingChange, LendingView, NodeView } from '../../src/client/client.ts';
import { checked, request } from '../api/api.ts';
import { Asking, Confirm, Opener } from '../parts/dialog.tsx';
import { Check, Choice, partOf, TextField } from '../parts/form.tsx';
import { until, visible } from '../pure/format.ts';
import { lendingChangeOf, lendingFormOf, lendingWords } from '../pure/lending-form.ts';

interface Lent {
  readonly node: NodeView;
  readonly lending: LendingView;
}
interface Asked {
  readonly node: NodeView;
  readonly onClose: () => void;
}

/** How its owner lends a machine, and what can be changed about that from here. */
export function NodeLending({ node, lending, onChanged }: Lent & { onChanged: () => void }) {
  const { rules } = lending;
  const words = lendingWords(rules);
  return (
    <section class="lending" aria-label="Lending">
      <h3>Lending</h3>
      <LendingLine lending={lending} />
      {words.length === 0 ? null : <p class="muted">Rules: {visible(words.join(' · '))}</p>}
      {rules.admins ? (
        <div class="buttons">
          {rules.is_on ? (
            <Opener label="Not now…" onClosed={onChanged}>
              {(onClose) => <LendOff {...{ node, onClose }} />}
            </Opener>
          ) : (
            <Asking
              label="Lend it again"
              title={`Lend ${visible(node.name)} again?`}
              action="Lend it"
              onClosed={onChanged}
              onConfirm={() => change(node, { is_on: true })}
            >
              <p>It gets tasks as soon as its other rules allow it.</p>
            </Asking>
          )}
          <Opener label="Rules…" onClosed={onChanged}>
            {(onClose) => <LendingRules {...{ node, lending, onClose }} />}
          </Opener>
        </div>
      ) : (
        <p class="muted">
          Its owner says this on that machine: <code>muster lend</code>. Admins may, too, after{' '}
          <code>muster lend set --admins on</code> there.
        </p>
      )}
    </section>
  );
}

function LendingLine({ lending }: { readonly lending: LendingView }) {
  const { is_open: isOpen, reasons, next_change_at: next } = lending;
  const span = next === null ? '' : until(next, Date.now());
  return (
    <p>
      <span class={`state ${isOpen ? 'ok' : 'warning'}`}>
        <span aria-hidden="true">{isOpen ? '●' : '▲'}</span>{' '}
        {isOpen ? 'It takes tasks' : 'It takes no new tasks'}
      </span>
      {isOpen ? null : `: ${visible(reasons.join('; '))}`}
      {span === '' ? null : <span class="muted"> {isOpen ? `(ends ${span})` : `(${span})`}</span>}
    </p>
  );
}

const hourMs = 3_600_000;
const spans = [
  ['0', 'until somebody says so'],
  [String(hourMs), 'for an hour'],
  [String(8 * hourMs), 'for 8 hours'],
  [String(24 * hourMs), 'for a day'],
] as const;

function LendOff({ node, onClose }: Asked) {
  const forMs = useSignal<(typeof spans)[number][0]>(spans[0][0]);
  return (
    <Confirm
      title={`Give ${visible(node.name)} no tasks now?`}
      action="Not now"
      onClose={onClose}
      onConfirm={() => {
        const ms = Number(forMs.value);
        return change(node, { is_on: false, ...(ms > 0 && { off_for_ms: ms }) });
      }}
    >
      <Choice label="How long" value={forMs} options={spans} />
    </Confirm>
  );
}

/** What is typed, as the API calls it, with an example of each. */
const fields = [
  ['hours', 'hours', 'Hours, in its local time', 'mon-fri 19:00-07:00, sat-sun'],
  ['idle', 'idle_ms', 'Unused for', '10m'],
  ['battery', 'battery_min', 'Battery at least, %', '50'],
  ['temperature', 'temperature_max', 'Processor at most, °C', '80'],
  ['cpus', 'cpus', 'CPUs', 'all'],
  ['memory', 'memory_bytes', 'Memory', 'all'],
] as const;
const ways = [
  ['finish', 'may finish'],
  ['pause', 'are paused meanwhile'],
  ['return', 'are ended and start elsewhere'],
] as const;

function LendingRules({ node, lending: { rules }, onClose }: Lent & Asked) {
  const form = useSignal(lendingFormOf(rules));
  const whenClosed = useSignal(rules.when_closed);
  return (
    <Confirm
      title={`When is ${visible(node.name)} lent?`}
      action="Save"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={async () => {
        const wanted = { ...form.value, whenClosed: whenClosed.value };
        await change(node, checked(lendingChangeOf(wanted, rules)).change);
      }}
    >
      <p class="muted">Tasks come only while all of this is so. What is empty does not matter.</p>
      <div class="grid">
        {fields.map(([key, name, label, placeholder]) => (
          <TextField
            key={key}
            class={key === 'hours' ? 'wide' : ''}
            required={false}
            value={partOf(form, key)}
            {...{ name, label, placeholder }}
          />
        ))}
      </div>
      <Check
        label="Only on mains"
        isOn={form.value.isMainsOnly}
        onChange={(isMainsOnly) => {
          form.value = { ...form.value, isMainsOnly };
        }}
      />
      <Choice
        label="Tasks that run when it is not lent any more"
        value={whenClosed}
        options={ways}
      />
    </Confirm>
  );
}

async function change({ id }: NodeView, wanted: LendingChange): Promise<void> {
  await request('POST /nodes/:id/lending', { id, ...wanted });
}
