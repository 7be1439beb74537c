/** The dialog that creates a schedule. */
import { useSignal } from '@preact/signals';
import { request, unwrapForm } from '../../api/api.ts';
import { useEndpoint } from '../../api/live.ts';
import { Confirm } from '../../components/dialog.tsx';
import { bindField, Checkbox, SelectField, TextField } from '../../components/form.tsx';
import { sanitise } from '../../model/format.ts';
import { emptyForm, specOf, type TaskForm } from '../../model/task-form.ts';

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

export function ScheduleForm({ onClose }: { readonly onClose: () => void }) {
  const form = useSignal(emptyForm);
  const set = (change: Partial<TaskForm>) => (form.value = { ...form.value, ...change });
  const services = useOwnServices();
  const selected = useSignal('');
  const service = services.find(({ label }) => label === selected.value);
  const frequency = useSignal<string>(daily);
  const cron = useSignal(daily);
  const zone = useSignal(Intl.DateTimeFormat().resolvedOptions().timeZone);
  const create = async () => {
    const schedule = {
      spec: await scheduleSpecOf(form.value, service),
      cron: frequency.value || cron.value.trim(),
      zone: zone.value.trim(),
    };
    // The API replaces a schedule of the same name.
    const plan = await request('POST /schedules/plan', schedule);
    if (plan.action === 'update')
      unwrapForm({
        ok: false,
        field: 'name',
        problem: 'a schedule with this name exists; choose another name, or remove it first',
      });
    await request('POST /schedules', { ...schedule, plan_id: plan.plan_id });
  };
  return (
    <Confirm title="Create schedule" action="Create" onClose={onClose} onConfirm={create}>
      <TextField label="Name" name="name" value={bindField(form, 'name')} />
      <SelectField
        label="Run with"
        value={selected}
        options={[
          ['', 'No service: an ordinary task'],
          ...services.map(({ label }) => [label, sanitise(label)] as const),
        ]}
      />
      {service && (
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
        required={service !== undefined}
      />
      <Checkbox
        label="Run in a shell (pipes, variables, &&)"
        isOn={form.value.isShell}
        onChange={(isShell) => set({ isShell })}
      />
      {service ? (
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
              placeholder="e.g. ffmpeg, pip:requests"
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
      <SelectField label="Frequency" value={frequency} options={frequencies} />
      {frequency.value === '' && (
        <TextField
          label="Cron expression"
          name="cron"
          value={cron}
          hint="Minute, hour, day, month and weekday. 30 7 * * 1-5 is 07:30 from Monday to Friday."
        />
      )}
      <TextField label="Time zone" name="zone" value={zone} />
    </Confirm>
  );
}
