/** The detail panel of a Compose project. */

import { useSignal } from '@preact/signals';
import type { ProjectView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { closePanel } from '../../api/keyboard.ts';
import { useEndpoint } from '../../api/live.ts';
import { navigate, query, search } from '../../api/location.ts';
import { removeProject, runOneOff } from '../../api/projects.ts';
import { useAction } from '../../api/use-action.ts';
import { Confirm, DialogButton } from '../../components/dialog.tsx';
import { ErrorMessage, LoadingOrError } from '../../components/feedback.tsx';
import { Checkbox, SelectField, TextField } from '../../components/form.tsx';
import { Panel, PropertyList } from '../../components/panel.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { State } from '../../components/state.tsx';
import { ago, escapeInvisible, sanitise, size } from '../../model/format.ts';
import { History } from '../services/changes.tsx';
import { ServiceLink, ServiceLog } from '../services/service-panel.tsx';
import { CurrentOperations } from '../volumes/operations.tsx';
import { BackupState, DataButtons } from '../volumes/volume-backups.tsx';

interface ProjectProps {
  readonly project: ProjectView;
}

const tabs = [
  ['services', 'Services', ProjectServices],
  ['log', 'Logs', Logs],
  ['volumes', 'Volumes', ProjectVolumes],
  [
    'history',
    'History',
    ({ project }: ProjectProps) => <History kind="projects" name={project.name} />,
  ],
] as const;

/** A project's actions and properties, with tabs for its services, logs and volumes. */
export function ProjectPanel({ name }: { readonly name: string }) {
  const { data, error, refresh } = useEndpoint('GET /projects/:id', { id: name });
  const project = data.value;
  // The dialog outlives the project, so that it can report a volume that could not be deleted.
  const toRemove = useSignal<ProjectView | null>(null);
  return (
    <Panel title={sanitise(name)} subtitle={project && <State state={project.state} />}>
      {project === null ? (
        <LoadingOrError error={error.value} />
      ) : (
        <>
          <ProjectActions
            project={project}
            onChanged={refresh}
            onRemove={() => (toRemove.value = project)}
          />
          <CurrentOperations name={name} />
          <Details project={project} />
        </>
      )}
      {toRemove.value && (
        <Remove project={toRemove.value} onClose={() => (toRemove.value = null)} />
      )}
    </Panel>
  );
}

function Details({ project }: ProjectProps) {
  const [tab, , Content] = tabs.find(([key]) => key === query.value.get('tab')) ?? tabs[0];
  return (
    <>
      <PropertyList
        facts={[
          ['Node', sanitise(project.node ?? 'any')],
          ['Deployed', ago(project.deployed_at, Date.now())],
          ...(project.secrets.length === 0
            ? []
            : [['Secrets', project.secrets.join(', ')] as const]),
          ...(project.access.length === 0
            ? []
            : [['Access', sanitise(project.access.join(', '))] as const]),
          ['Owner', sanitise(project.owner)],
        ]}
      />
      <nav class="tabs" aria-label="Project details">
        {tabs.map(([key, label]) => (
          <a
            key={key}
            href={`${location.pathname}${search({ tab: key })}`}
            aria-current={tab === key}
          >
            {label}
          </a>
        ))}
      </nav>
      <Content project={project} />
    </>
  );
}

function ProjectActions({
  project,
  onChanged,
  onRemove,
}: ProjectProps & { readonly onChanged: () => void; readonly onRemove: () => void }) {
  const { error, isBusy, run } = useAction();
  const states = project.services.map(({ service }) => service.state);
  const hasEnded = states.some((it) => it === 'stopped' || it === 'failed');
  const actions = [
    ['start', 'Start', hasEnded || project.state === 'completed' || project.state === 'sleeping'],
    ['restart', 'Restart', states.some((it) => it !== 'stopped')],
    ['stop', 'Stop', states.some((it) => it !== 'stopped')],
  ] as const;
  return (
    <>
      <div class="buttons">
        {actions.map(([action, label, isOffered]) =>
          isOffered ? (
            <button
              key={action}
              type="button"
              disabled={isBusy}
              onClick={() =>
                void run(() => request(`POST /projects/:id/${action}`, { id: project.name })).then(
                  onChanged,
                )
              }
            >
              {label}
            </button>
          ) : null,
        )}
        <DialogButton label="Run a command…" onClosed={onChanged}>
          {(onClose) => <RunOneOff project={project} onClose={onClose} />}
        </DialogButton>
        <a class="button" href={`/projects/_new?name=${project.name}`}>
          Edit…
        </a>
        <button type="button" class="dangerous" onClick={onRemove}>
          Remove…
        </button>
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

function Remove({
  project: { name, volumes },
  onClose,
}: ProjectProps & { readonly onClose: () => void }) {
  const withData = useSignal(false);
  const data = volumes.flatMap((volume) => (volume.is_copy ? [] : volume.name));
  return (
    <Confirm
      title={`Remove ${name}?`}
      action="Remove"
      name={name}
      onClose={onClose}
      onConfirm={() => removeProject(name, withData.value).then(closePanel)}
    >
      <p>This stops and deletes the project’s services and secrets. This cannot be undone.</p>
      {data.length === 0 ? null : (
        <Checkbox
          label={`Also delete its volumes and their data: ${data.join(', ')}`}
          isOn={withData.value}
          onChange={(isOn) => (withData.value = isOn)}
        />
      )}
    </Confirm>
  );
}

function ProjectServices({ project: { services } }: ProjectProps) {
  return (
    <>
      <PlainTable
        label="Services of the project"
        rows={services}
        keyOf={({ service }) => service.name}
        columns={[
          {
            title: 'Service',
            cell: ({ key, service }) => <a href={`/services/${service.name}`}>{key}</a>,
          },
          { title: 'State', cell: ({ service }) => <State state={service.state} /> },
          { title: 'Ready', cell: ({ service }) => `${service.ready}/${service.replicas}` },
          {
            title: 'URL',
            isLong: true,
            cell: ({ service: { url, auth } }) => (
              <span>
                <ServiceLink url={url} />
                {url === null ? null : (
                  <span class="muted state"> {auth ? '(sign-in)' : '(no sign-in)'}</span>
                )}
              </span>
            ),
          },
        ]}
        empty={<p class="muted">No services.</p>}
      />
      {services.map(({ key, service: { reason, failure } }) =>
        reason === null && failure === null ? null : (
          <p key={key} class="notice">
            <b>{key}:</b>{' '}
            {escapeInvisible(
              reason ??
                `version ${failure?.version} failed and was rolled back: ${failure?.reason}`,
            )}
          </p>
        ),
      )}
    </>
  );
}

function Logs({ project: { services } }: ProjectProps) {
  const selected = useSignal('');
  const shown = services.find(({ key }) => key === selected.value) ?? services[0];
  if (shown === undefined) return <p class="muted">No services.</p>;
  return (
    <>
      <div class="buttons" role="group" aria-label="Service">
        {services.map(({ key }) => (
          <button
            key={key}
            type="button"
            aria-pressed={key === shown.key}
            onClick={() => (selected.value = key)}
          >
            {key}
          </button>
        ))}
      </div>
      <ServiceLog key={shown.key} service={shown.service} />
    </>
  );
}

function ProjectVolumes({ project }: ProjectProps) {
  const { data, error } = useEndpoint('GET /volumes', {});
  const backups = useEndpoint('GET /volume-backups');
  if (data.value === null) return <LoadingOrError error={error.value} />;
  const own = (name: string) => project.volumes.find((volume) => volume.name === name);
  const volumes = data.value.filter(({ name }) => own(name) ?? project.bind_volumes.includes(name));
  const saved = backups.data.value?.filter(({ name }) => name === project.name) ?? [];
  return (
    <>
      {(saved.length > 0 ? saved : [null]).map((backup, at) => (
        // The first dialog must stay open when its backup appears in the list.
        <div key={at === 0 ? '' : backup?.to}>
          Backup of the project, with its bind mounts{backup && `, to ${sanitise(backup.to)}`}:{' '}
          <BackupState backup={backup} />
          <div class="buttons">
            <DataButtons name={project.name} backup={backup} onClosed={backups.refresh} />
          </div>
        </div>
      ))}
      <PlainTable
        label="Volumes of the project"
        rows={volumes}
        keyOf={({ name }) => name}
        columns={[
          { title: 'Name', isLong: true, cell: ({ name }) => name },
          { title: 'Node', cell: ({ node }) => sanitise(node ?? '–') },
          { title: 'Size', cell: ({ size_bytes: bytes }) => size(bytes) },
          {
            title: 'Backup',
            isLong: true,
            cell: (it) =>
              own(it.name)?.is_copy ? 'not needed for a copy' : <BackupState backup={it.backup} />,
          },
        ]}
        empty={<p class="muted">The project has no volumes.</p>}
      />
      <p class="muted">
        To export a volume or replicate the project, open <a href="/volumes">Volumes</a>.
      </p>
    </>
  );
}
