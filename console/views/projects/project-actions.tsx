/** A project's main button, which starts or restarts it, and the menu with its other actions. */
import { useSignal } from '@preact/signals';
import { ChevronDown } from 'lucide-preact';
import type { ProjectView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { navigate } from '../../api/location.ts';
import { removeProject, runOneOff } from '../../api/projects.ts';
import { useAction } from '../../api/use-action.ts';
import { Confirm, DialogButton } from '../../components/dialog.tsx';
import { ErrorMessage } from '../../components/feedback.tsx';
import { Checkbox, SelectField, TextField } from '../../components/form.tsx';
import { MoveDialog } from '../volumes/move-dialog.tsx';

interface ProjectProps {
  readonly project: ProjectView;
}

export function ProjectActions({
  project,
  onChanged,
  onRemove,
}: ProjectProps & { readonly onChanged: () => void; readonly onRemove: () => void }) {
  const { error, isBusy, run } = useAction();
  const states = project.services.map(({ service }) => service.state);
  const hasEnded = states.some((it) => it === 'stopped' || it === 'failed');
  const canStart = hasEnded || project.state === 'completed' || project.state === 'sleeping';
  const canStop = states.some((it) => it !== 'stopped');
  const actionButton = (action: 'start' | 'restart' | 'stop', label: string) => (
    <button
      type="button"
      disabled={isBusy}
      onClick={({ currentTarget }) => {
        currentTarget.closest('details')?.removeAttribute('open');
        void run(() => request(`POST /projects/:id/${action}`, { id: project.name })).then(
          onChanged,
        );
      }}
    >
      {label}
    </button>
  );
  return (
    <>
      <div class="buttons">
        {canStart ? actionButton('start', 'Start') : actionButton('restart', 'Restart')}
        <details class="menu">
          <summary>
            More <ChevronDown aria-hidden="true" />
          </summary>
          <div class="menu-body commands">
            {canStart && canStop && actionButton('restart', 'Restart')}
            {canStop && actionButton('stop', 'Stop')}
            <DialogButton label="Run a command…" onClosed={onChanged}>
              {(onClose) => <RunOneOff project={project} onClose={onClose} />}
            </DialogButton>
            <a href={`/projects/${project.name}?tab=edit&pull=1`}>Update images…</a>
            <DialogButton label="Move…" onClosed={onChanged}>
              {(onClose) => <MoveDialog name={project.name} onClose={onClose} />}
            </DialogButton>
            <button type="button" class="dangerous" onClick={onRemove}>
              Remove…
            </button>
          </div>
        </details>
      </div>
      <ErrorMessage error={error} />
    </>
  );
}

function RunOneOff({ project, onClose }: ProjectProps & { readonly onClose: () => void }) {
  const service = useSignal(project.services[0]?.key ?? '');
  const command = useSignal('');
  const run = async () =>
    navigate(`/tasks/${(await runOneOff(project, service.value, command.value)).id}`);
  return (
    <Confirm title="Run a one-off container" action="Run" onClose={onClose} onConfirm={run}>
      <SelectField
        label="Service"
        value={service}
        options={project.services.map(({ key }) => [key, key] as const)}
      />
      <TextField
        label="Command"
        name="command"
        value={command}
        required={false}
        hint="Runs as a task with the image, variables, mounts and networks of the service. Leave empty for its own command."
      />
    </Confirm>
  );
}

export function RemoveProject({
  project,
  onClose,
}: ProjectProps & { readonly onClose: () => void }) {
  const { name, volumes, bind_volumes: binds } = project;
  const withData = useSignal(false);
  const data = volumes.flatMap((volume) => (volume.is_copy ? [] : volume.name));
  return (
    <Confirm
      title={`Remove ${name}?`}
      action="Remove"
      name={name}
      onClose={onClose}
      onConfirm={() => removeProject(project, withData.value).then(() => navigate('/projects'))}
    >
      <p>This stops and deletes the project’s services and secrets. This cannot be undone.</p>
      {data.length === 0 ? null : (
        <Checkbox
          label={`Also delete its volumes and their data: ${data.join(', ')}`}
          isOn={withData.value}
          onChange={(isOn) => (withData.value = isOn)}
        />
      )}
      {binds.length > 0 && (
        <p class="muted">
          As in Docker, the data of bind mounts is kept. To delete it, remove {binds.join(', ')} on
          the Volumes page afterwards.
        </p>
      )}
    </Confirm>
  );
}
