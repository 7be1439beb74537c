/** The detail panel of a service. */

import { useSignal } from '@preact/signals';
import { describeAccess } from '../../../src/apps/gateway/model/access-text.ts';
import { publishedPortTexts } from '../../../src/apps/services/model/publish-option.ts';
import { storageText } from '../../../src/apps/services/model/storage-text.ts';
import type { ServiceView, TaskSpec } from '../../../src/client/client.ts';
import { mountText, volumeText } from '../../../src/domain/tasks/mount-options.ts';
import { hostMountsOf, volumesOf } from '../../../src/domain/tasks/storage-spec.ts';
import { request } from '../../api/api.ts';
import { identity, mayManage, maySubmit } from '../../api/identity.ts';
import { closePanel } from '../../api/keyboard.ts';
import { useEndpoint, useLive } from '../../api/live.ts';
import { useJobPage } from '../../api/live-tables.ts';
import { query, search } from '../../api/location.ts';
import { useAction } from '../../api/use-action.ts';
import { Dialog, DialogButton } from '../../components/dialog.tsx';
import { ErrorMessage, LoadingOrError } from '../../components/feedback.tsx';
import { Panel, PropertyList } from '../../components/panel.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { RemovalButton } from '../../components/removal.tsx';
import { State, shownState } from '../../components/state.tsx';
import {
  duration,
  escapeInvisible,
  ownerName,
  sanitise,
  size,
  timestamp,
} from '../../model/format.ts';
import { TaskLog } from '../tasks/task-log.tsx';
import { CurrentOperations } from '../volumes/operations.tsx';
import { History, type PlannedChange, PlannedForm } from './changes.tsx';
import { GatewaySettingsForm } from './gateway-fields.tsx';
import { GrantsButton } from './grants.tsx';
import { ServiceCharts } from './service-charts.tsx';
import { ServiceEditor } from './service-editor.tsx';
import { ServiceAddresses } from './service-links.tsx';
import { ServiceProblems } from './service-problems.tsx';

/** A service's actions and properties, with tabs for replicas, logs, requests and updates. */
export function ServicePanel({ name }: { readonly name: string }) {
  const { data, error, refresh } = useEndpoint('GET /services/:id', { id: name });
  const service = data.value;
  if (service === null) {
    return (
      <Panel title="Service">
        <LoadingOrError error={error.value} />
      </Panel>
    );
  }
  const { state, reason, ready, replicas, url, version, failure, image, tasks = [] } = service;
  const shownTabs = tabs.filter(([key]) => mayManage(service) || !ownerTabs.has(key));
  const [tab] = shownTabs.find(([key]) => key === query.value.get('tab')) ?? tabs[0];
  return (
    <Panel title={service.name} subtitle={<State state={state} />}>
      {reason === null || service.problems.length > 0 ? null : (
        <p class="muted">{escapeInvisible(reason)}</p>
      )}
      <ServiceProblems service={service} />
      <CurrentOperations name={service.name} services={[service]} />
      {(url ?? service.address) && (
        <p>
          <ServiceAddresses service={service} />
        </p>
      )}
      <ServiceActions service={service} onChanged={refresh} />
      {failure === null ? null : (
        <div class="notice">
          Version {failure.version} failed and was rolled back: {escapeInvisible(failure.reason)}
        </div>
      )}
      <PropertyList
        facts={[
          ['Replicas', `${ready} of ${replicas} ready`],
          ['Version', String(version)],
          ...(image === null
            ? []
            : [['Image', <code key="image">{sanitise(image)}</code>] as const]),
          ['Command', <code key="command">{sanitise(service.command.join(' ') || '–')}</code>],
          ...specFacts(service),
          ...(service.hosts_entry === undefined
            ? []
            : [['Line for /etc/hosts', service.hosts_entry] as const]),
          ...(service.private_ports.length === 0
            ? []
            : [['Private ports', service.private_ports.join(', ')] as const]),
          ...(service.project === null
            ? []
            : [
                [
                  'Project',
                  <a key="project" href={`/projects/${service.project}`}>
                    {service.project}
                  </a>,
                ] as const,
              ]),
          ...(url === null
            ? []
            : [
                [
                  'Access',
                  service.auth
                    ? sanitise(describeAccess(service.auth))
                    : 'everyone, without sign-in',
                ] as const,
              ]),
          ...(service.models_url === undefined
            ? []
            : ([
                ['Models', service.models.join(', ')],
                ['OpenAI base URL', service.models_url],
              ] as const)),
          ...(service.idle_ms === null
            ? []
            : [['Idle timeout', duration(service.idle_ms)] as const]),
          ['Owner', ownerName(service.owner)],
        ]}
      />
      <nav class="tabs" aria-label="Service details">
        {shownTabs.map(([key, label]) => (
          <a
            key={key}
            href={`${location.pathname}${search({ tab: key })}`}
            aria-current={tab === key}
          >
            {label}
          </a>
        ))}
      </nav>
      {tab === 'replicas' ? <Replicas tasks={tasks} hasShell={mayManage(service)} /> : null}
      {tab === 'charts' ? <ServiceCharts service={service} /> : null}
      {tab === 'log' ? <ServiceLog service={service} /> : null}
      {tab === 'requests' ? <AccessLog service={name} /> : null}
      {tab === 'gateway' ? (
        <GatewaySettingsForm key={name} service={service} onChanged={refresh} />
      ) : null}
      {tab === 'change' && service.spec ? (
        <ServiceEditor service={service} onChanged={refresh} />
      ) : null}
      {tab === 'history' ? (
        <>
          <PreviousVersions service={service} onChanged={refresh} />
          <History kind="services" name={name} />
        </>
      ) : null}
    </Panel>
  );
}

const tabs = [
  ['replicas', 'Replicas'],
  ['log', 'Logs'],
  ['charts', 'Charts'],
  ['requests', 'Requests'],
  ['gateway', 'Gateway'],
  ['change', 'Edit'],
  ['history', 'History'],
] as const;
const ownerTabs: ReadonlySet<string> = new Set(['requests', 'gateway', 'change', 'history']);

type Replicas = NonNullable<ServiceView['tasks']>;

function Replicas({ tasks, hasShell }: { readonly tasks: Replicas; readonly hasShell: boolean }) {
  return (
    <PlainTable
      label="Replicas"
      rows={tasks}
      keyOf={({ id }) => id}
      columns={[
        {
          title: 'State',
          cell: ({ id, state: now, is_ready: isReady }) => (
            <a href={`/tasks/${id}`}>
              <State
                state={shownState(now, true)}
                {...(!isReady && now === 'running' && { note: 'not ready' })}
              />
            </a>
          ),
        },
        { title: 'Node', cell: ({ node }) => sanitise(node ?? '–') },
        { title: 'Version', cell: (row) => row.version },
        { title: 'Restarts', cell: ({ restarts }) => restarts },
        { title: 'Reason', cell: (row) => escapeInvisible(row.reason ?? '') },
      ]}
      actions={({ id, state }) =>
        state === 'running' &&
        hasShell && (
          <a class="button" href={`/terminal?task=${id}`}>
            Shell
          </a>
        )
      }
      empty={<p class="muted">No replicas.</p>}
    />
  );
}

/** The log of one replica; by default, the newest. */
export function ServiceLog({
  service: { name, tasks = [], failure, state },
}: {
  readonly service: ServiceView;
}) {
  const selectedId = useSignal('');
  const sources = [
    ...tasks
      .filter(({ id }) => id !== failure?.task_id)
      .map(({ id, node }, index) => ({ id, label: `${index + 1} ${sanitise(node ?? '')}` })),
    ...(failure?.task_id
      ? [{ id: failure.task_id, label: `Failed version ${failure.version}` }]
      : []),
  ];
  const newestId = tasks.findLast(({ node }) => node !== null)?.id ?? failure?.task_id;
  const shownId = sources.find(({ id }) => id === selectedId.value)?.id ?? newestId;
  if (!shownId) return <EarlierLog name={name} isStopped={state === 'stopped'} />;
  return (
    <>
      {sources.length < 2 && !failure?.task_id ? null : (
        <div class="buttons" role="group" aria-label="Replica">
          {sources.map(({ id, label }) => (
            <button
              key={id}
              type="button"
              aria-pressed={id === shownId}
              onClick={() => (selectedId.value = id)}
            >
              {label}
            </button>
          ))}
        </div>
      )}
      <TaskLog key={shownId} taskId={shownId} attempt={null} />
    </>
  );
}

/** The log of the last replica of a service that has none now. */
function EarlierLog({ name, isStopped }: { readonly name: string; readonly isStopped: boolean }) {
  const { data } = useJobPage({ kind: 'replica', name }, { page: 1, pageSize: 1 });
  const last = data?.jobs.find(({ nodes }) => nodes.length > 0);
  return (
    <>
      <p class="muted">
        {isStopped ? 'The service is stopped.' : 'No running replicas.'}
        {last && ' This is the log of its last replica.'}
      </p>
      {last && <TaskLog key={last.id} taskId={last.id} attempt={null} />}
    </>
  );
}

/** The variables, mounts and ports that a service has. */
function specFacts(service: ServiceView) {
  const { spec: view, left_volumes: left = [] } = service;
  if (view === undefined) return [];
  // The view's spec is a read-only TaskSpec.
  const spec = view as TaskSpec;
  const lists = {
    Variables: Object.keys(spec.env ?? {}),
    Secrets: Object.keys(spec.secrets ?? {}),
    Mounts: [...volumesOf(spec).map(volumeText), ...hostMountsOf(spec).map(mountText)],
    Storage: [storageText(service) ?? []].flat(),
    'Earlier files': left,
    'Published ports': publishedPortTexts(spec.ports),
  };
  return Object.entries(lists)
    .filter(([, items]) => items.length > 0)
    .map(([label, items]) => [label, escapeInvisible(items.join(', '))] as const);
}

/** Previous working versions that the service can be rolled back to. */
function PreviousVersions({
  service: { name, previous_versions: versions = [] },
  onChanged,
}: {
  readonly service: ServiceView;
  readonly onChanged: () => void;
}) {
  if (versions.length === 0) return null;
  return (
    <PlainTable
      label="Previous versions"
      rows={versions}
      keyOf={({ version }) => String(version)}
      columns={[
        { title: 'Version', cell: ({ version }) => version },
        {
          title: 'First ready',
          cell: (row) => (row.ready_at === null ? '–' : timestamp(row.ready_at, Date.now())),
        },
        {
          title: 'Image and command',
          cell: ({ image, command }) => (
            <code>{sanitise([image ?? '', ...command].join(' ').trim())}</code>
          ),
        },
        {
          title: '',
          cell: ({ version }) => (
            <RollbackButton id={name} version={version} onChanged={onChanged} />
          ),
        },
      ]}
      empty={null}
    />
  );
}

function RollbackButton({
  onChanged,
  ...input
}: {
  readonly id: string;
  readonly version?: number;
  readonly onChanged: () => void;
}) {
  const makePlan = async (): Promise<PlannedChange> => ({
    plan: await request('POST /services/:id/rollback/plan', { ...input, show_values: true }),
    apply: (consent) => request('POST /services/:id/rollback', { ...input, ...consent }),
  });
  return (
    <DialogButton
      label={input.version ? `Roll back to ${input.version}…` : 'Roll back…'}
      onClosed={onChanged}
    >
      {(close) => (
        <Dialog title={`Roll back ${input.id}`} onClose={close}>
          <PlannedForm values={input} makePlan={makePlan} onApplied={close} onCancel={close}>
            <p>This restores the configuration of an earlier version, but not its data.</p>
          </PlannedForm>
        </Dialog>
      )}
    </DialogButton>
  );
}

const accessLogLimit = 50;

/** The most recent requests across all gateways, as in `muster services logs --access`. */
function AccessLog({ service }: { readonly service: string }) {
  const { data, error } = useLive(`access log ${service}`, async (abort) => {
    const entries = await request(
      'GET /access-log',
      { service, limit: accessLogLimit },
      { signal: abort },
    );
    return entries.toReversed();
  });
  if (data.value === null) return <LoadingOrError error={error.value} />;
  return (
    <PlainTable
      label="Requests"
      rows={data.value}
      keyOf={({ id }) => id}
      columns={[
        { title: 'Request', cell: ({ method, path }) => sanitise(`${method} ${path}`) },
        { title: 'Status', cell: ({ status }) => (status === 0 ? 'no response' : status) },
        { title: 'Time', cell: ({ time }) => timestamp(time, Date.now()) },
        { title: 'Client', cell: ({ address }) => sanitise(address) },
        { title: 'Size', cell: ({ bytes }) => size(bytes) },
        { title: 'Duration', cell: (row) => duration(row.duration_ms) },
        { title: 'Gateway', cell: ({ node }) => sanitise(node) },
      ]}
      empty={<p class="muted">No requests yet.</p>}
    />
  );
}

function ServiceActions({
  service,
  onChanged,
}: {
  readonly service: ServiceView;
  readonly onChanged: () => void;
}) {
  const { name, replicas, state } = service;
  const grants = useEndpoint('GET /grants', { kind: 'service', name }).data.value ?? [];
  const isGranted = grants.some(
    (it) => it.grantee === identity.value?.actor && it.state === 'active' && it.access === 'write',
  );
  const mayOperate = mayManage(service) || (maySubmit() && isGranted);
  const { error, isBusy, run } = useAction();
  const act = (change: () => Promise<unknown>) => () => run(change).then(onChanged);
  const scale = (count: number) =>
    act(() => request('POST /services/:id/scale', { id: name, replicas: count }));
  const isStopped = state === 'stopped';
  const toggle = isStopped ? 'start' : 'stop';
  const buttons: readonly (readonly [string, () => Promise<void>])[] = [
    ...(isStopped || state === 'sleeping' ? [] : [['Scale up', scale(replicas + 1)] as const]),
    ...(replicas > 1 ? [['Scale down', scale(replicas - 1)] as const] : []),
    ['Restart', act(() => request('POST /services/:id/restart', { id: name }))],
    [
      isStopped ? 'Start' : 'Stop',
      act(() => request(`POST /services/:id/${toggle}`, { id: name })),
    ],
  ];
  return (
    <>
      <div class="buttons">
        {mayOperate &&
          buttons.map(([label, onClick]) => (
            <button key={label} type="button" disabled={isBusy} onClick={() => void onClick()}>
              {label}
            </button>
          ))}
        {mayManage(service) && Boolean(service.previous_versions?.length) && (
          <RollbackButton id={name} onChanged={onChanged} />
        )}
        <GrantsButton kind="service" name={name} mayGrant={mayManage(service)} />
        {mayManage(service) && (
          <RemovalButton
            label="Remove…"
            title={`Remove ${name}?`}
            action="Remove"
            name={name}
            preview={(signal) => request('GET /services/:id/removal', { id: name }, { signal })}
            remove={(acceptance) =>
              request('DELETE /services/:id', { id: name, ...acceptance }).then(closePanel)
            }
          >
            <p>This stops all replicas and deletes the service. This cannot be undone.</p>
            {service.project !== null && (
              <p class="notice warning-edge">
                The service belongs to the project {service.project}, whose next deployment creates
                it again. To remove it permanently,{' '}
                <a href={`/projects/${service.project}?tab=edit`}>edit the Compose file</a>.
              </p>
            )}
          </RemovalButton>
        )}
      </div>
      <ErrorMessage error={error} />
    </>
  );
}
