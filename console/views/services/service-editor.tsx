/** The form that edits the image, command, variables, mounts and ports of a service. */

import { type Signal, useSignal } from '@preact/signals';
import type { ServiceView, TaskSpec } from '../../../src/client/client.ts';
import { unwrapForm } from '../../api/api.ts';
import { useDraft } from '../../api/drafts.ts';
import { navigate, query, search } from '../../api/location.ts';
import {
  bindField,
  Checkbox,
  type FieldValue,
  SelectField,
  TextField,
} from '../../components/form.tsx';
import { OutdatedDraft } from '../../components/outdated-draft.tsx';
import { type EditForm, editFormOf, type PortRow, updateOf } from '../../model/service-edit.ts';
import { PlannedForm, planUpdate } from './changes.tsx';

const textAreas = [
  ['command', 'Command', 'The program and its arguments, quoted as in a shell.'],
  ['env', 'Environment variables', 'One NAME=value per line.'],
  ['secrets', 'Secrets', 'One SECRET or SECRET=VARIABLE per line.'],
  ['volumes', 'Volumes', 'One NAME:/path per line.'],
  ['mounts', 'Mounts', 'One directory of the node per line, e.g. /srv/photos:/photos:rw.'],
] as const;

export function ServiceEditor({
  service,
  onChanged,
}: {
  readonly service: ServiceView;
  readonly onChanged: () => void;
}) {
  // The view's spec is a read-only TaskSpec.
  const spec = service.spec as TaskSpec;
  const edits = useDraft(`service ${service.name} ${service.created_at}`, editFormOf(spec));
  const draft = edits.values;
  const pull = useSignal(query.value.has('pull'));
  const changesStorage = useSignal(false);
  const plan = () =>
    planUpdate({
      id: service.name,
      ...unwrapForm(updateOf(spec, draft.value)).value,
      pull: pull.value,
      allow: changesStorage.value ? ['storage-change'] : [],
    });
  const showHistory = () => {
    edits.markSaved();
    onChanged();
    navigate(location.pathname + search({ tab: 'history', pull: null }));
  };
  return (
    <PlannedForm
      values={[draft.value, pull.value, changesStorage.value]}
      makePlan={plan}
      onApplied={showHistory}
    >
      <OutdatedDraft draft={edits} noun="service" />
      {service.project === null ? null : (
        <p class="notice">
          The next deployment of the project undoes edits that are made here, but not a pull. To
          keep them, <a href={`/projects/${service.project}?tab=edit`}>edit its Compose file</a>.
        </p>
      )}
      {spec.image === undefined ? null : (
        <>
          <TextField label="Container image" name="image" value={bindField(draft, 'image')} />
          <Checkbox
            label="Pull a newer image"
            isOn={pull.value}
            onChange={(isOn) => (pull.value = isOn)}
          />
        </>
      )}
      {textAreas.map(([name, label, hint]) => (
        <TextField
          key={name}
          value={bindField(draft, name)}
          required={false}
          rows={Math.min(12, Math.max(2, draft.value[name].split('\n').length))}
          name={name}
          label={label}
          hint={hint}
        />
      ))}
      {(spec.volumes ?? spec.mounts) && (
        <Checkbox
          label="Replace or remove mounts that hold data"
          isOn={changesStorage.value}
          onChange={(isOn) => (changesStorage.value = isOn)}
        />
      )}
      <TextField
        label="Memory"
        name="memory_bytes"
        value={bindField(draft, 'memory_bytes')}
        required={false}
        hint="e.g. 2g"
      />
      <Ports draft={draft} />
    </PlannedForm>
  );
}

const portTypes = [
  ['tcp', 'TCP'],
  ['udp', 'UDP'],
  ['private tcp', 'Private'],
  ['private udp', 'Private UDP'],
] as const;

function Ports({ draft }: { readonly draft: Signal<EditForm> }) {
  const { ports } = draft.value;
  const set = (next: PortRow[]) => (draft.value = { ...draft.value, ports: next });
  const cell = (row: PortRow, at: number, key: keyof PortRow): FieldValue => ({
    get value() {
      return row[key];
    },
    set value(text) {
      set(ports.with(at, { ...row, [key]: text }));
    },
  });
  const added = { name: `port${ports.length + 1}`, number: '', publish: '', type: 'private tcp' };
  return (
    <>
      <h3>Ports</h3>
      <p class="muted">
        The first TCP port gets the URL. A published port is open on every gateway, and a private
        one only to linked services.
      </p>
      {ports.map((row, at) => (
        <div key={at} class="port-row" role="group" aria-label={`Port ${at + 1}`}>
          <TextField label="Name" value={cell(row, at, 'name')} />
          <TextField
            label="Number"
            value={cell(row, at, 'number')}
            required={false}
            placeholder="any"
          />
          <SelectField label="Type" value={cell(row, at, 'type')} options={portTypes} />
          <TextField label="Published as" value={cell(row, at, 'publish')} required={false} />
          <button type="button" onClick={() => set(ports.toSpliced(at, 1))}>
            Delete
          </button>
        </div>
      ))}
      <button type="button" onClick={() => set([...ports, added])}>
        Add port
      </button>
    </>
  );
}
