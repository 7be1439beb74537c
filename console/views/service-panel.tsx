import { useSignal } from '@preact/signals';
import type { ServiceView } from '../../src/client/client.ts';
import { useAct } from '../api/act.ts';
import { checked, request } from '../api/api.ts';
import { closePanel } from '../api/keyboard.ts';
import { useEndpoint, useLive } from '../api/live.ts';
import { navigate, query, search } from '../api/location.ts';
import { Remove } from '../parts/dialog.tsx';
import { Form, TextField } from '../parts/form.tsx';
import { Meanwhile, Problem } from '../parts/notice.tsx';
import { Facts, Panel } from '../parts/panel.tsx';
import { PlainTable } from '../parts/plain-table.tsx';
import { State } from '../parts/state.tsx';
import { duration, moment, size, visible } from '../pure/format.ts';
import { emptyForm, specOf } from '../pure/task-form.ts';
import { TaskLog } from './task-log.tsx';

/** All about one service, and what can be done with it. */
export function ServicePanel({ name }: { readonly name: string }) {
  const { data, error, refresh } = useEndpoint('GET /services/:id', { id: name });
  const service = data.value;
  if (service === null) {
    return (
      <Panel title="Service">
        <Meanwhile error={error.value} />
      </Panel>
    );
  }
  const { state, reason, ready, replicas, url, version, failure, image, tasks = [] } = service;
  const tab = query.value.get('tab') ?? 'replicas';
  return (
    <Panel title={service.name} subtitle={<State state={state} />}>
      {reason === null ? null : <p class="muted">{visible(reason)}</p>}
      {url === null ? null : (
        <p>
          <a href={url} target="_blank" rel="noreferrer">
            {url}
          </a>
        </p>
      )}
      <ServiceActions service={service} onChanged={refresh} />
      {failure === null ? null : (
        <div class="notice">
          Version {failure.version} did not work and was taken back: {visible(failure.reason)}
        </div>
      )}
      <Facts
        facts={[
          ['Replicas', `${ready} of ${replicas} ready`],
          ['Version', String(version)],
          ...(image === null
            ? []
            : [['Image', <code key="image">{visible(image)}</code>] as const]),
          ['Command', <code key="command">{visible(service.command.join(' ') || '–')}</code>],
          ...(service.private_ports.length === 0
            ? []
            : [['Private ports', service.private_ports.join(', ')] as const]),
          ...(service.project === null ? [] : [['Compose project', service.project] as const]),
          ['Owner', visible(service.owner)],
        ]}
      />
      <nav class="tabs" aria-label="About the service">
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
      {tab === 'replicas' ? <Replicas tasks={tasks} /> : null}
      {tab === 'log' ? <ServiceLog tasks={tasks} /> : null}
      {tab === 'requests' ? <AccessLog service={name} /> : null}
      {tab === 'change' ? (
        <>
          <ChangeService service={service} />
          <EarlierVersions service={service} onChanged={refresh} />
        </>
      ) : null}
    </Panel>
  );
}

const tabs = [
  ['replicas', 'Replicas'],
  ['log', 'Log'],
  ['requests', 'Requests'],
  ['change', 'Change'],
] as const;

type Replicas = NonNullable<ServiceView['tasks']>;

function Replicas({ tasks }: { readonly tasks: Replicas }) {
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
              <State state={now} {...(!isReady && now === 'running' && { note: 'not ready' })} />
            </a>
          ),
        },
        { title: 'Node', cell: ({ node }) => visible(node ?? '–') },
        { title: 'Version', cell: (one) => one.version },
        { title: 'Restarts', cell: ({ restarts }) => restarts },
        { title: 'Why', cell: (one) => visible(one.reason ?? '') },
      ]}
      empty={<p class="muted">None.</p>}
    />
  );
}

/** What one of them prints; the newest, unless somebody chooses another one. */
function ServiceLog({ tasks }: { readonly tasks: Replicas }) {
  const chosen = useSignal('');
  const [newest] = tasks.filter(({ node }) => node !== null).toReversed();
  const shown = tasks.find(({ id }) => id === chosen.value) ?? newest;
  if (shown === undefined) return <p class="muted">None of it runs.</p>;
  return (
    <>
      {tasks.length < 2 ? null : (
        <div class="buttons" role="group" aria-label="Whose log">
          {tasks.map(({ id, node }, at) => (
            <button
              key={id}
              type="button"
              aria-pressed={id === shown.id}
              onClick={() => (chosen.value = id)}
            >
              {at + 1} {visible(node ?? '')}
            </button>
          ))}
        </div>
      )}
      <TaskLog key={shown.id} taskId={shown.id} attempt={null} />
    </>
  );
}

/** Something else of it, as `muster services update` has it: what is not typed stays. */
function ChangeService({ service: { name, image } }: { readonly service: ServiceView }) {
  const form = { image: useSignal(image ?? ''), command: useSignal(''), memory: useSignal('') };
  const toReplicas = () => navigate(location.pathname + search({ tab: null }));
  const send = async () => {
    const newImage = form.image.value;
    const typed = form.command.value;
    const wanted = specOf({
      ...emptyForm,
      image: newImage,
      // Not every image has a shell.
      isShell: newImage === '',
      command: typed || 'as it is',
      memory: form.memory.value,
    });
    const { command, ...others } = checked(wanted).spec;
    const change = { ...others, ...(typed !== '' && { command }) };
    await request('POST /services/:id/update', { id: name, change });
    toReplicas();
  };
  return (
    <Form action="Change it" cancel="Cancel" onCancel={toReplicas} onSend={send}>
      {image === null ? null : (
        <TextField label="Container image" name="image" value={form.image} />
      )}
      <TextField
        label="Command"
        name="command"
        value={form.command}
        required={false}
        hint="empty: as it is"
      />
      <TextField
        label="Memory"
        name="memory_bytes"
        value={form.memory}
        required={false}
        hint="like 2g; empty: as it is"
      />
      <p class="muted">
        Replicas are replaced one after the other. If the first new one does not get ready, the
        change is taken back by itself.
      </p>
    </Form>
  );
}

/** What worked before, and it can go back to. */
function EarlierVersions({
  service: { name, previous_versions: versions = [] },
  onChanged,
}: {
  readonly service: ServiceView;
  readonly onChanged: () => void;
}) {
  const { error, isBusy, run } = useAct();
  const goBack = (version: number) =>
    run(() => request('POST /services/:id/rollback', { id: name, version })).then(onChanged);
  if (versions.length === 0) return null;
  return (
    <>
      {error === null ? null : <Problem error={error} />}
      <PlainTable
        label="Earlier versions"
        rows={versions}
        keyOf={({ version }) => String(version)}
        columns={[
          { title: 'Version', cell: ({ version }) => version },
          {
            title: 'First ready',
            cell: (one) => (one.ready_at === null ? '–' : moment(one.ready_at, Date.now())),
          },
          {
            title: 'What',
            cell: ({ image, command }) => (
              <code>{visible([image ?? '', ...command].join(' ').trim())}</code>
            ),
          },
          {
            title: '',
            cell: ({ version }) => (
              <button type="button" disabled={isBusy} onClick={() => void goBack(version)}>
                Go back to {version}
              </button>
            ),
          },
        ]}
        empty={null}
      />
    </>
  );
}

const visitsMax = 50;

/** The last requests through all nodes, as `muster services logs --access` has them. */
function AccessLog({ service }: { readonly service: string }) {
  const { data, error } = useLive(`visits ${service}`, async (abort) => {
    const visits = await request(
      'GET /access-log',
      { service, limit: visitsMax },
      { signal: abort },
    );
    return visits.toReversed();
  });
  if (data.value === null) return <Meanwhile error={error.value} />;
  return (
    <PlainTable
      label="Requests"
      rows={data.value}
      keyOf={({ id }) => id}
      columns={[
        { title: 'Path', cell: ({ method, path }) => visible(`${method} ${path}`) },
        { title: 'Status', cell: ({ status }) => (status === 0 ? 'no answer' : status) },
        { title: 'When', cell: ({ time }) => moment(time, Date.now()) },
        { title: 'Visitor', cell: ({ address }) => visible(address) },
        { title: 'Size', cell: ({ bytes }) => size(bytes) },
        { title: 'Took', cell: (one) => duration(one.duration_ms) },
        { title: 'Through', cell: ({ node }) => visible(node) },
      ]}
      empty={<p class="muted">None yet.</p>}
    />
  );
}

const changes = [
  ['restart', 'Restart'],
  ['rollback', 'Roll back'],
] as const;

function ServiceActions({
  service: { name, replicas, state },
  onChanged,
}: {
  readonly service: ServiceView;
  readonly onChanged: () => void;
}) {
  const { error, isBusy, run } = useAct();
  const act = (change: () => Promise<unknown>) => () => run(change).then(onChanged);
  const scale = (count: number) =>
    act(() => request('POST /services/:id/scale', { id: name, replicas: count }));
  const isStopped = state === 'stopped';
  const turn = isStopped ? 'start' : 'stop';
  const buttons: readonly (readonly [string, () => Promise<void>])[] = [
    ...(isStopped ? [] : [['One more', scale(replicas + 1)] as const]),
    ...(replicas > 1 ? [['One less', scale(replicas - 1)] as const] : []),
    ...changes.map(
      ([how, label]) =>
        [label, act(() => request(`POST /services/:id/${how}`, { id: name }))] as const,
    ),
    [isStopped ? 'Start' : 'Stop', act(() => request(`POST /services/:id/${turn}`, { id: name }))],
  ];
  return (
    <>
      <div class="buttons">
        {buttons.map(([label, press]) => (
          <button key={label} type="button" disabled={isBusy} onClick={() => void press()}>
            {label}
          </button>
        ))}
        <Remove
          name={name}
          remove={() => request('DELETE /services/:id', { id: name }).then(closePanel)}
        >
          <p>Its replicas end, and its name is free again. This cannot be undone.</p>
        </Remove>
      </div>
      <Problem error={error} />
    </>
  );
}
