import { useSignal } from '@preact/signals';
import type { AlertRuleView } from '../../src/client/client.ts';
import { checked, request } from '../api/api.ts';
import { type Live, useEndpoint } from '../api/live.ts';
import { Asking, Confirm, Opener } from '../parts/dialog.tsx';
import { Choice, TextField } from '../parts/form.tsx';
import { type PlainColumn, PlainTable } from '../parts/plain-table.tsx';
import { State } from '../parts/state.tsx';
import { durationOf, timeUnits, withUnit } from '../pure/amounts.ts';
import { duration } from '../pure/format.ts';

const columns: readonly PlainColumn<AlertRuleView>[] = [
  { title: 'Rule', cell: ({ name }) => <b>{name}</b> },
  {
    title: 'Bad is',
    cell: ({ description, threshold, unit }) =>
      threshold === null ? description : `${description} above ${threshold} ${unit ?? ''}`,
  },
  { title: 'For', cell: ({ hold_ms: holdMs }) => (holdMs === 0 ? 'at once' : duration(holdMs)) },
  { title: 'State', cell: ({ enabled }) => <State state={enabled ? 'enabled' : 'disabled'} /> },
];

/** They change when somebody changes them. */
const everyMs = 10_000;

export function useAlertRules(): Live<readonly AlertRuleView[]> {
  return useEndpoint('GET /alerts/rules', {}, everyMs);
}

/** What is an alert, and after how long: as it is in force, and how to change it. */
export function AlertRules() {
  const { data, refresh } = useAlertRules();
  return (
    <details class="box">
      <summary>Rules: what is an alert, after how long</summary>
      <PlainTable
        label="Rules"
        columns={columns}
        rows={data.value ?? []}
        keyOf={({ name }) => name}
        actions={(rule) => (
          <>
            {rule.is_modified ? (
              <Asking
                label="Reset…"
                title={`Reset ${rule.name}?`}
                action="Reset it"
                onClosed={refresh}
                onConfirm={() => request('DELETE /alerts/rules/:name', { name: rule.name })}
              >
                <p>It becomes what it was at first; what was set here is forgotten.</p>
              </Asking>
            ) : null}
            <Opener label="Change…" onClosed={refresh}>
              {(onClose) => <ChangeRule rule={rule} onClose={onClose} />}
            </Opener>
          </>
        )}
      />
    </details>
  );
}

function ChangeRule({
  rule,
  onClose,
}: {
  readonly rule: AlertRuleView;
  readonly onClose: () => void;
}) {
  const { name, description, threshold, unit, hold_ms: holdMs } = rule;
  const state = useSignal<'on' | 'off'>(rule.enabled ? 'on' : 'off');
  const above = useSignal(String(threshold ?? ''));
  const hold = useSignal(withUnit(holdMs, timeUnits));
  return (
    <Confirm
      title={`Change ${name}`}
      action="Change it"
      cancel="Cancel"
      onClose={onClose}
      onConfirm={async () => {
        const wantedMs = durationOf(hold.value);
        if (wantedMs === null) return void checked(noDuration);
        const wanted = {
          name,
          enabled: state.value === 'on',
          ...(threshold !== null && { threshold: Number(above.value) }),
          hold_ms: wantedMs,
        };
        await request('POST /alerts/rules/:name', wanted);
      }}
    >
      <p>Watched: {description}.</p>
      <Choice label="The rule is" value={state} options={onOff} />
      {threshold === null ? null : (
        <TextField
          label={`Bad is above, ${unit ?? ''}`}
          name="threshold"
          value={above}
          pattern="[0-9]+(\.[0-9]+)?"
          inputMode="decimal"
        />
      )}
      <TextField
        label="An alert when it is bad for"
        value={hold}
        name="hold_ms"
        hint="e.g. 90s, 5m, 2h; 0s: at once"
      />
    </Confirm>
  );
}

const onOff = [
  ['on', 'on'],
  ['off', 'off: nobody hears of it'],
] as const;
const noDuration = { ok: false, field: 'hold_ms', problem: 'write it like 5m or 90s' } as const;
