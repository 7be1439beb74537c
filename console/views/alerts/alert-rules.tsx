/** The list of alert rules and the dialog that edits one. */

import { useSignal } from '@preact/signals';
import type { AlertRuleView } from '../../../src/client/client.ts';
import { request, unwrapForm } from '../../api/api.ts';
import { isAdmin } from '../../api/identity.ts';
import { type Live, useEndpoint } from '../../api/live.ts';
import { Confirm, ConfirmButton, DialogButton } from '../../components/dialog.tsx';
import { SelectField, TextField } from '../../components/form.tsx';
import { type PlainColumn, PlainTable } from '../../components/plain-table.tsx';
import { State } from '../../components/state.tsx';
import { Summary } from '../../components/summary.tsx';
import { durationOf, timeUnits, withUnit } from '../../model/amounts.ts';
import { duration } from '../../model/format.ts';

const columns: readonly PlainColumn<AlertRuleView>[] = [
  { title: 'Rule', cell: ({ name }) => <b>{name}</b> },
  {
    title: 'Condition',
    cell: ({ description, threshold, unit }) =>
      threshold === null ? description : `${description} above ${threshold} ${unit ?? ''}`,
  },
  {
    title: 'Duration',
    cell: ({ hold_ms: holdMs }) => (holdMs === 0 ? 'immediate' : duration(holdMs)),
  },
  { title: 'State', cell: ({ enabled }) => <State state={enabled ? 'enabled' : 'disabled'} /> },
];

/** Poll interval. Rules change only when a user edits them. */
const pollMs = 10_000;

export function useAlertRules(): Live<readonly AlertRuleView[]> {
  return useEndpoint('GET /alerts/rules', {}, pollMs);
}

/** The current alert rules, with actions to edit and reset them. */
export function AlertRules() {
  const { data, refresh } = useAlertRules();
  return (
    <details class="box">
      <Summary>Alert rules</Summary>
      <PlainTable
        label="Rules"
        columns={columns}
        rows={data.value ?? []}
        keyOf={({ name }) => name}
        actions={(rule) =>
          isAdmin() && (
            <>
              {rule.is_modified ? (
                <ConfirmButton
                  label="Reset…"
                  title={`Reset ${rule.name}?`}
                  action="Reset"
                  onClosed={refresh}
                  onConfirm={() => request('DELETE /alerts/rules/:name', { name: rule.name })}
                >
                  <p>This discards your changes and restores the rule’s default settings.</p>
                </ConfirmButton>
              ) : null}
              <DialogButton label="Edit…" onClosed={refresh}>
                {(onClose) => <EditRuleDialog rule={rule} onClose={onClose} />}
              </DialogButton>
            </>
          )
        }
      />
    </details>
  );
}

function EditRuleDialog({
  rule,
  onClose,
}: {
  readonly rule: AlertRuleView;
  readonly onClose: () => void;
}) {
  const { name, description, threshold, unit, hold_ms: holdMs } = rule;
  const state = useSignal<'on' | 'off'>(rule.enabled ? 'on' : 'off');
  const thresholdText = useSignal(String(threshold ?? ''));
  const hold = useSignal(withUnit(holdMs, timeUnits));
  return (
    <Confirm
      title={`Edit ${name}`}
      action="Save"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={async () => {
        const newHoldMs = durationOf(hold.value);
        if (newHoldMs === null) return void unwrapForm(invalidDuration);
        const input = {
          name,
          enabled: state.value === 'on',
          ...(threshold !== null && { threshold: Number(thresholdText.value) }),
          hold_ms: newHoldMs,
        };
        await request('POST /alerts/rules/:name', input);
      }}
    >
      <p>Condition: {description}.</p>
      <SelectField label="State" value={state} options={onOff} />
      {threshold === null ? null : (
        <TextField
          label={unit === null ? 'Threshold' : `Threshold (${unit})`}
          name="threshold"
          value={thresholdText}
          numeric="decimal"
        />
      )}
      <TextField
        label="Duration"
        value={hold}
        name="hold_ms"
        hint="How long the condition must hold before the alert fires, e.g. 90s or 5m. 0s fires immediately."
      />
    </Confirm>
  );
}

const onOff = [
  ['on', 'Enabled'],
  ['off', 'Disabled'],
] as const;
const invalidDuration = {
  ok: false,
  field: 'hold_ms',
  problem: 'enter a duration, such as 5m or 90s',
} as const;
