/** The dialogs that create and edit a schedule. */

import { useSignal } from '@preact/signals';
import type { OutputOf, ScheduleView, TaskSpec } from '../../../src/client/client.ts';
import { invalidField } from '../../../src/lib/errors.ts';
import { request, unwrapForm } from '../../api/api.ts';
import { useDraft } from '../../api/drafts.ts';
import { useEndpoint } from '../../api/live.ts';
import { Dialog } from '../../components/dialog.tsx';
import { LoadingOrError } from '../../components/feedback.tsx';
import { bindField, Checkbox, Form, SelectField, TextField } from '../../components/form.tsx';
import { OutdatedDraft } from '../../components/outdated-draft.tsx';
import { isSame } from '../../model/drafts.ts';
import { sanitise } from '../../model/format.ts';
import { editedSpec, emptyForm, formOf, specOf, type TaskForm } from '../../model/task-form.ts';
import { ConfirmLosses } from '../services/changes.tsx';

const daily = '0 3 * * *';
const frequencies = [
  ['*/5 * * * *', 'Every 5 minutes'],
  ['0 * * * *', 'Every hour'],
  [daily, 'Every day at 03:00'],
  ['0 3 * * 0', 'Every Sunday at 03:00'],
  ['0 3 1 * *', 'On the first of each month at 03:00'],
  ['', 'Custom'],
] as const;
const pollMs = 60_000;

interface ProjectService {
  readonly project: string;
  /** The name in the Compose file. */
  readonly key: string;
  readonly label: string;
}

/** A schedule can use only the services of its own owner. */
function useOwnServices(): readonly ProjectService[] {
  const actor = useEndpoint('GET /session', {}, pollMs).data.value?.actor;
  const projects = useEndpoint('GET /projects', {}, pollMs).data.value?.items ?? [];
  return projects
    .filter(({ owner }) => owner === actor)
    .flatMap(({ name, services }) =>
      services.map(({ key }) => ({
        project: name,
        key,
        label: `Service ${key} of the project ${name}`,
      })),
    );
}

/** Ignores the fields that the dialog hides for this choice of service. */
async function scheduleSpecOf(form: TaskForm, service: ProjectService | undefined) {
  if (service === undefined) return unwrapForm(specOf({ ...form, user: '' })).spec;
  const own = unwrapForm(
    specOf({ ...form, image: '', packages: '', node: '', hasNetwork: false }),
  ).spec;
  const query = { id: service.project, service: service.key, scheduled: true };
  return { ...(await request('GET /projects/:id/one-off', query)).spec, ...own };
}

type Definition = OutputOf<'GET /schedules/definitions'>[number];

// The two types differ only in being readonly.
const specIn = ({ spec }: Definition) => spec as TaskSpec;

interface Closable {
  readonly onClose: () => void;
}

/** `frequency` is one of `frequencies`, and empty if `cron` applies. */
function valuesOf(definition?: Definition) {
  const { cron = daily, zone = Intl.DateTimeFormat().resolvedOptions().timeZone } =
    definition ?? {};
  return {
    ...(definition ? formOf(specIn(definition)) : emptyForm),
    service: '',
    frequency: frequencies.some(([known]) => known === cron) ? cron : '',
    cron,
    zone,
  };
}

export function CreateSchedule({ onClose }: Closable) {
  return (
    <Dialog title="Create schedule" onClose={onClose}>
      <ScheduleForm onClose={onClose} />
    </Dialog>
  );
}

export function EditSchedule({
  schedule,
  onClose,
}: Closable & { readonly schedule: ScheduleView }) {
  const { data, error } = useEndpoint('GET /schedules/definitions');
  const definition = data.value?.find(({ id }) => id === schedule.id);
  return (
    <Dialog
      title={`Edit ${sanitise(schedule.name ?? schedule.id)}`}
      {...(!definition && { done: 'Close' })}
      onClose={onClose}
    >
      {definition && <ScheduleForm definition={definition} onClose={onClose} />}
      {data.value === null && <LoadingOrError error={error.value} />}
      {data.value && !definition && <p>The schedule was removed, or only its owner can edit it.</p>}
    </Dialog>
  );
}

/** @param definition The schedule to edit. Its settings that have no field are kept. */
function ScheduleForm({ definition, onClose }: Closable & { readonly definition?: Definition }) {
  const draft = useDraft(`schedule ${definition?.id ?? ''}`, valuesOf(definition));
  const { values: form, set } = draft;
  const services = useOwnServices();
  const service = services.find(({ label }) => label === form.value.service);
  const usesService = service !== undefined || definition?.spec.copy_of !== undefined;
  const losses = useSignal<readonly string[]>([]);
  const dropsLosses = useSignal(false);
  const save = async () => {
    // Someone may have paused the schedule since the last poll.
    const latest =
      definition &&
      (await request('GET /schedules/definitions', {})).find(({ id }) => id === definition.id);
    const { id: _id, ...kept } = latest ?? definition ?? {};
    const { frequency, cron, zone } = form.value;
    const schedule = {
      ...kept,
      spec: definition
        ? unwrapForm(editedSpec(specIn(definition), form.value)).spec
        : await scheduleSpecOf(form.value, service),
      cron: frequency || cron.trim(),
      zone: zone.trim(),
    };
    // The API replaces a schedule of the same name.
    const plan = await request('POST /schedules/plan', schedule);
    if (plan.action !== 'create' && !definition)
      throw invalidField('name', {
        details: 'a schedule with this name exists; choose another name, or edit that one',
      });
    if (plan.losses.length > 0 && !(dropsLosses.value && isSame(plan.losses, losses.value))) {
      [losses.value, dropsLosses.value] = [plan.losses, false];
      return;
    }
    await request('POST /schedules', {
      ...schedule,
      plan_id: plan.plan_id,
      confirmed_losses: plan.losses,
    });
    draft.discard();
    onClose();
  };
  const cancel = () => {
    draft.discard();
    onClose();
  };
  return (
    <Form action={definition ? 'Save' : 'Create'} cancel="Cancel" onCancel={cancel} onSubmit={save}>
      <OutdatedDraft draft={draft} noun="schedule" />
      {!definition && (
        <>
          <TextField label="Name" name="name" value={bindField(form, 'name')} />
          <SelectField
            label="Run with"
            value={bindField(form, 'service')}
            options={[
              ['', 'No service: an ordinary task'],
              ...services.map(({ label }) => [label, sanitise(label)] as const),
            ]}
          />
        </>
      )}
      {usesService && (
        <p class="muted">
          Each run starts a new container with the image, variables, volumes and networks of the
          service.
        </p>
      )}
      <TextField
        label="Command"
        name="command"
        rows={2}
        value={bindField(form, 'command')}
        required={usesService}
      />
      <Checkbox
        label="Run in a shell (pipes, variables, &&)"
        isOn={form.value.isShell}
        onChange={(isShell) => set({ isShell })}
      />
      {usesService ? (
        <TextField
          label="User (optional)"
          name="user"
          value={bindField(form, 'user')}
          required={false}
          placeholder="that of the service"
        />
      ) : (
        <>
          <Checkbox
            label="Allow network access"
            isOn={form.value.hasNetwork}
            onChange={(hasNetwork) => set({ hasNetwork })}
          />
          <div class="grid">
            <TextField
              label="Container image"
              name="image"
              value={bindField(form, 'image')}
              required={false}
              placeholder="none"
            />
            <TextField
              label="Packages"
              name="packages"
              value={bindField(form, 'packages')}
              required={false}
              placeholder="e.g. jq, pip:tqdm"
            />
            <TextField
              label="Node"
              name="node"
              value={bindField(form, 'node')}
              required={false}
              placeholder="any"
            />
          </div>
        </>
      )}
      <SelectField label="Frequency" value={bindField(form, 'frequency')} options={frequencies} />
      {form.value.frequency === '' && (
        <TextField
          label="Cron expression"
          name="cron"
          value={bindField(form, 'cron')}
          hint="Minute, hour, day, month and weekday. 30 7 * * 1-5 is 07:30 from Monday to Friday."
        />
      )}
      <TextField label="Time zone" name="zone" value={bindField(form, 'zone')} />
      <ConfirmLosses
        losses={losses.value}
        isOn={dropsLosses.value}
        onChange={(isOn) => (dropsLosses.value = isOn)}
      />
    </Form>
  );
}
