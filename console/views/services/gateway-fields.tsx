/** The form fields for a service's gateway settings, and the form that changes them. */

import type { Signal } from '@preact/signals';
import type { ServiceView } from '../../../src/client/client.ts';
import { unwrapForm } from '../../api/api.ts';
import { useDraft } from '../../api/drafts.ts';
import { bindField, SelectField, TextField } from '../../components/form.tsx';
import { OutdatedDraft } from '../../components/outdated-draft.tsx';
import { type GatewayForm, gatewayFormOf, gatewaySettingsOf } from '../../model/gateway-form.ts';
import { PlannedForm, planUpdate } from './changes.tsx';

/** @param isOptional Offers to leave the settings unset, as a deployment can. */
export function GatewayFields({
  draft,
  isOptional = false,
}: {
  readonly draft: Signal<GatewayForm>;
  readonly isOptional?: boolean;
}) {
  const unset = isOptional ? ([['', 'Not set']] as const) : [];
  return (
    <div class="grid">
      <SelectField
        label="Access"
        value={bindField(draft, 'access')}
        options={[
          ...unset,
          ['open', 'No sign-in'],
          ['signed-in', 'Any user'],
          ['viewer', 'Viewers'],
          ['submitter', 'Submitters'],
          ['admin', 'Admins'],
          ['named', 'Named only'],
        ]}
      />
      {['', 'open', 'signed-in'].includes(draft.value.access) ? null : (
        <TextField
          label="Named users"
          name="users"
          value={bindField(draft, 'users')}
          required={draft.value.access === 'named'}
          hint="e.g. alice, key:ci. Admitted regardless of their role."
        />
      )}
      {['', 'open'].includes(draft.value.access) ? null : (
        <TextField
          label="Exempt paths"
          name="exempt"
          value={bindField(draft, 'exempt')}
          required={false}
          hint="e.g. /hooks. Open to everyone, with all paths below them."
        />
      )}
      <TextField
        label="Domains"
        name="domains"
        value={bindField(draft, 'domains')}
        required={false}
        hint="e.g. app.example.org. Muster obtains the certificate."
      />
      <TextField
        label="Models"
        name="models"
        value={bindField(draft, 'models')}
        required={false}
        hint="e.g. llama3.2:1b. Served at the OpenAI-compatible endpoint. Requires sign-in."
      />
      <TextField
        label="Idle timeout"
        name="idle_ms"
        value={bindField(draft, 'idle')}
        required={false}
        hint="e.g. 10m. Scales to zero until the next request."
      />
      <SelectField
        label="Load balancing"
        value={bindField(draft, 'balancing')}
        options={[...unset, ['least-requests', 'Least busy'], ['sticky', 'Sticky sessions']]}
      />
    </div>
  );
}

/** Changes the gateway settings of an existing service, which restarts no replica. */
export function GatewaySettingsForm({
  service,
  onChanged,
}: {
  readonly service: ServiceView;
  readonly onChanged: () => void;
}) {
  const edits = useDraft(`gateway ${service.name} ${service.created_at}`, gatewayFormOf(service));
  const draft = edits.values;
  const onApplied = () => {
    edits.markSaved();
    onChanged();
  };
  const plan = () =>
    planUpdate({ id: service.name, ...unwrapForm(gatewaySettingsOf(draft.value)).value });
  return (
    <PlannedForm values={draft.value} makePlan={plan} onApplied={onApplied}>
      <OutdatedDraft draft={edits} noun="service" />
      <GatewayFields draft={draft} />
    </PlannedForm>
  );
}
