/** The Overview page: any problems, the machines, applications, running work, total usage and GPU users. */

import { TriangleAlert } from 'lucide-preact';
import type { NodeView, ServiceView } from '../../../src/client/client.ts';
import { isDiskFull, isDown } from '../../../src/core/nodes/inventory/model/node-columns.ts';
import { request } from '../../api/api.ts';
import { isAdmin, maySubmit } from '../../api/identity.ts';
import { useEndpoint, useLive } from '../../api/live.ts';
import { type LiveNodePage, status, useNodePage, useTaskPage } from '../../api/live-tables.ts';
import { LoadingOrError } from '../../components/feedback.tsx';
import { Message } from '../../components/message.tsx';
import { Card } from '../../components/panel.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import { NodeState, State, Verdict } from '../../components/state.tsx';
import { count, duration, ownerName, percent, plural, sanitise, size } from '../../model/format.ts';
import { GpuUsers, modelOf } from '../nodes/hardware-columns.tsx';
import { warningsOf } from '../nodes/hardware-row.ts';
import { AddNodeButton } from '../nodes/invite.tsx';
import { ServiceAddresses } from '../services/service-links.tsx';
import { ArrayProgress, arrayHref } from '../tasks/arrays.tsx';
import { runtimeMs, titleOf } from '../tasks/task-columns.tsx';

/** Limits that keep the page short in a large cluster. Each section links to its full list. */
const listRowsMax = 6;
const mapNodesMax = 24;
const mapTasksMax = 100;
const tasksPerNodeMax = 3;

const slowRefreshMs = 15_000;

const isReplica = ({ is_replica: isTrue }: { readonly is_replica?: boolean }) => isTrue === true;

const problemFilter = 'problems>0';

export function Overview() {
  const { data, error } = useNodePage({ sort: 'name', page_size: mapNodesMax });
  if (data === null)
    return (
      <main>
        <LoadingOrError error={error} />
      </main>
    );
  return (
    <main class="overview">
      <div class="title">
        <h1>Overview</h1>
        {maySubmit() && (
          <a class="button" href="/projects/_new">
            New project
          </a>
        )}
        {maySubmit() && (
          <a class="button primary" href="/tasks/new">
            Submit task
          </a>
        )}
      </div>
      <Attention totals={data.totals} />
      <ClusterMap {...data} />
      {data.totals.nodes <= 1 && isAdmin() ? <AddNodePrompt /> : null}
      {data.totals.gpus === 0 ? null : <Gpus totals={data.totals} />}
      <div class="cards">
        <Applications />
        <RunningNow rowsMax={listRowsMax} />
      </div>
      <Capacity totals={data.totals} />
      <Survival />
    </main>
  );
}

type Totals = Pick<LiveNodePage, 'totals'>;

function Capacity({ totals }: Totals) {
  const { nodes, cpus, gpus, memory_bytes: memory } = totals;
  const figures = [
    ['Nodes online', totals.nodes_online, nodes, count(totals.nodes_online), `/ ${count(nodes)}`],
    [
      'CPU usage',
      totals.cpus_used,
      cpus,
      percent((100 * totals.cpus_used) / (cpus || 1)),
      `${count(totals.cpus_free)} of ${count(cpus)} unreserved`,
    ],
    [
      'RAM usage',
      totals.memory_used_bytes,
      memory,
      percent((100 * totals.memory_used_bytes) / (memory || 1)),
      `${size(totals.memory_free_bytes)} unreserved`,
    ],
    ['Fullest disk', totals.disk_usage_max, 100, percent(totals.disk_usage_max), 'used'],
    ['Free GPUs', totals.gpus_free, gpus, count(totals.gpus_free), `/ ${count(gpus)}`],
  ] as const;
  return (
    <section class="figures" aria-label="Capacity">
      {figures.map(([label, value, total, figure, note]) =>
        total === 0 ? null : (
          <div key={label} class="card">
            <span class="muted">{label}</span>
            <p>
              <b>{figure}</b> <span class="muted">{note}</span>
            </p>
            <meter value={value} max={total} aria-label={label} />
          </div>
        ),
      )}
    </section>
  );
}

const pageOf = ({ name, project }: ServiceView) =>
  project === null ? `/services/${name}` : `/projects/${project}`;

/** Each project and each single service, with its addresses and its ready replicas. */
function Applications() {
  const services = useEndpoint('GET /services').data.value?.items ?? [];
  const applications = [...Map.groupBy(services, pageOf)];
  if (applications.length === 0) return null;
  return (
    <Card title="Applications">
      <ul class="plain applications">
        {applications.slice(0, listRowsMax).map(([href, members]) => {
          const sum = (key: 'ready' | 'replicas') => members.reduce((all, it) => all + it[key], 0);
          const [first] = members;
          const troubled = members.find(({ state }) => state !== 'running');
          return (
            <li key={href}>
              <a href={href}>{first?.project ?? first?.name}</a>
              <span class="addresses">
                {members
                  .filter(({ url }) => url !== null)
                  .map((service) => (
                    <ServiceAddresses key={service.name} service={service} />
                  ))}
              </span>
              <State
                state={troubled?.state ?? 'running'}
                note={`${sum('ready')}/${sum('replicas')}`}
              />
            </li>
          );
        })}
      </ul>
      <More total={applications.length} shown={listRowsMax} href="/services" />
    </Card>
  );
}

type Problem = readonly [text: string, href: string];

function problemsOf(node: NodeView): readonly Problem[] {
  return [
    ...(isDown(node) ? [node.state] : warningsOf(node)),
    ...(isDiskFull(node) ? [`disk ${percent(node.disk_usage)} full`] : []),
  ].map((text) => [`${node.name}: ${text}`, `/nodes/${node.id}`]);
}

/** Renders nothing unless there is a problem. */
function Attention({ totals }: Totals) {
  const { data } = useNodePage({ list: 'hardware', filter: problemFilter, page_size: listRowsMax });
  const services = useLive('failing services', async (abort) => {
    const { items } = await request('GET /services', {}, { signal: abort });
    return items.filter(({ problems }) => problems.length > 0);
  }).data.value;
  const requests = useEndpoint('GET /nodes/requests').data.value ?? [];
  const backups = useEndpoint('GET /volume-backups', {}, slowRefreshMs).data.value ?? [];
  const alerts = status.value?.alerts.open ?? 0;
  const problems: Problem[] = [];
  if (status.value?.store.healthy === false)
    problems.push(['The database is not writable', '/controllers']);
  if (alerts > 0) problems.push([`Unacknowledged alerts: ${count(alerts)}`, '/alerts']);
  for (const { name, state } of requests)
    if (state === 'opened' || state === 'revealed')
      problems.push([`${name} is waiting for approval to join`, '/nodes']);
  for (const service of services ?? [])
    problems.push([`Service ${service.name}: ${service.problems[0]?.message}`, pageOf(service)]);
  for (const { name, to, state } of backups)
    if (state !== 'ok' && state !== 'pending' && state !== 'unreachable')
      problems.push([`Backup of ${name} to ${to}: ${state}`, '/backups']);
  const total = problems.length + totals.problems;
  for (const { node, gpu } of data?.rows ?? []) {
    if (gpu === null || gpu.state === 'ok') continue;
    problems.push([`${node.name}: GPU ${gpu.id} ${gpu.state}`, `/nodes/${node.id}`]);
  }
  problems.push(...(data?.nodes ?? []).flatMap(problemsOf));
  if (problems.length === 0) return null;
  return (
    <Card title="Needs attention">
      <ul class="plain problems">
        {problems.slice(0, listRowsMax).map(([text, href]) => (
          <li key={text} class="warning">
            <TriangleAlert aria-hidden="true" /> <a href={href}>{sanitise(text)}</a>
          </li>
        ))}
      </ul>
      <More
        total={total}
        shown={listRowsMax}
        href={`/hardware?q=${encodeURIComponent(problemFilter)}`}
      />
    </Card>
  );
}

const survivalLevels = { yes: 'ok', manual: 'warning', no: 'off' } as const;

function Survival() {
  const load = (signal: AbortSignal) => request('GET /survival', {}, { signal });
  const applications = useLive('survival', load, slowRefreshMs).data.value ?? [];
  if (applications.length === 0) return null;
  return (
    <Card title="If a machine fails">
      <PlainTable
        label="Survival of applications"
        rows={applications}
        keyOf={({ name }) => name}
        columns={[
          { title: 'Application', isLong: true, cell: ({ name }) => name },
          {
            title: 'Survives',
            cell: ({ survives }) => <Verdict level={survivalLevels[survives]}>{survives}</Verdict>,
          },
          { title: 'Reason', isLong: true, cell: ({ reason }) => <Message text={reason} /> },
          {
            title: 'Next step',
            isLong: true,
            cell: ({ command }) => <Message text={command ?? '–'} />,
          },
        ]}
        empty={null}
      />
    </Card>
  );
}

/** The GPUs with their users, in the order of their nodes. */
function Gpus({ totals }: Totals) {
  const query = { list: 'hardware', filter: 'gpu>=0', sort: 'pc' } as const;
  const gpus = useNodePage({ ...query, page_size: listRowsMax }).data?.rows ?? [];
  const shown = gpus.slice(0, listRowsMax);
  return (
    <Card title="GPUs">
      <ul class="plain gpu-list">
        {shown.map(({ node, gpu }) => (
          <li key={`${node.id}/${gpu?.id}`}>
            <span>
              <a href={`/nodes/${node.id}`}>{sanitise(node.name)}</a>{' '}
              <span class="muted">GPU {gpu?.id}</span>
            </span>
            <span>{modelOf(gpu)}</span>
            <span>
              <GpuUsers node={node} gpu={gpu} />
            </span>
            <span class="muted">
              {size(gpu?.memory_used_bytes)} / {size(gpu?.memory_total_bytes)} VRAM
            </span>
          </li>
        ))}
      </ul>
      <More total={totals.gpus} shown={listRowsMax} href="/hardware" />
    </Card>
  );
}

/** One tile per node, with its usage and its tasks. Replicas are listed under their application. */
function ClusterMap({ nodes, totals }: LiveNodePage) {
  const { data } = useTaskPage({ state: 'assigned,running' }, { page: 1, pageSize: mapTasksMax });
  const tasksByNode = Map.groupBy(data?.items ?? [], ({ node }) => node);
  return (
    <section aria-label="Cluster map">
      <h2>
        Cluster map{' '}
        <small class="muted">Bars show measured usage, and marks show reservations.</small>
      </h2>
      <ul class="plain tiles">
        {nodes.map((node) => {
          const all = tasksByNode.get(node.name) ?? [];
          const replicas = all.filter(isReplica).length;
          const tasks = all.filter((task) => !isReplica(task)).slice(0, tasksPerNodeMax);
          // The last sample of another node is out of date.
          const isOnline = node.state === 'online';
          return (
            <li key={node.id} class="card">
              <div class="line-of">
                <a href={`/nodes/${node.id}`} data-row>
                  {sanitise(node.name)}
                </a>
                <NodeState node={node} />
              </div>
              <Usage
                label="CPU"
                used={isOnline ? node.cpu_usage : null}
                reserved={(100 * node.cpus_reserved) / node.cpus}
              />
              <Usage
                label="RAM"
                used={isOnline ? node.memory_usage : null}
                reserved={(100 * node.memory_reserved_bytes) / node.memory_bytes}
              />
              <Usage label="Disk" used={node.disk_usage} />
              <div class="chips">
                {tasks.map((task) => (
                  <a key={task.id} href={`/tasks/${task.id}`}>
                    {titleOf(task)}
                  </a>
                ))}
                <More
                  total={node.tasks_running - replicas}
                  shown={tasks.length}
                  href={`/nodes/${node.id}`}
                />
                {replicas > 0 && <span class="muted">{plural(replicas, 'replica')}</span>}
                {node.tasks_running + tasks.length === 0 ? (
                  <span class="muted">No workloads</span>
                ) : null}
              </div>
            </li>
          );
        })}
      </ul>
      <More total={totals.nodes} shown={mapNodesMax} href="/nodes" />
    </section>
  );
}

/** Both values are percentages. */
function Usage({
  label,
  used,
  reserved = 0,
}: {
  readonly label: string;
  readonly used: number | null;
  readonly reserved?: number;
}) {
  const mark = `${Math.min(reserved, 100)}%`;
  return (
    <div class="gauge muted">
      {label}
      <div>
        <meter value={used ?? 0} max={100} aria-label={`${label} usage`} />
        {reserved > 0 ? (
          <svg role="img" aria-label={`${percent(reserved)} reserved`}>
            <line x1={mark} x2={mark} y1="0" y2="100%" />
          </svg>
        ) : null}
      </div>
      <span>{percent(used)}</span>
    </div>
  );
}

function More({
  total,
  shown,
  href,
}: {
  readonly total: number;
  readonly shown: number;
  readonly href: string;
}) {
  return total <= shown ? null : <a href={href}>{count(total - shown)} more</a>;
}

/** A prompt to add a second node, shown in single-node clusters. */
function AddNodePrompt() {
  return (
    <section class="box verdict" aria-label="Add a second node">
      <span>
        <b>This cluster has only one node.</b> To add another machine, run one command on it to
        install Muster and join. To try three nodes on this machine, run{' '}
        <code>./muster lab --demo</code> in your clone.
      </span>
      <AddNodeButton isPrimary />
    </section>
  );
}

/** Running job arrays with their progress, followed by the newest running tasks. */
function RunningNow({ rowsMax }: { readonly rowsMax: number }) {
  const arrays = useLive('running arrays', async (abort) => {
    const { items } = await request('GET /arrays', { page_size: 20 }, { signal: abort });
    return items.filter(({ running }) => running > 0);
  }).data.value;
  const { data } = useTaskPage(
    { state: 'assigned,running', array: 'none' },
    { page: 1, pageSize: mapTasksMax },
  );
  if (arrays === null || data === null) return null;
  const shownArrays = arrays.slice(0, rowsMax);
  const jobs = data.items.filter((task) => !isReplica(task));
  const tasks = jobs.slice(0, rowsMax - shownArrays.length);
  const hidden = arrays.length - shownArrays.length + jobs.length - tasks.length;
  return (
    <section class="rows card" aria-labelledby="runs-now">
      <h2 id="runs-now">Running now</h2>
      {arrays.length + jobs.length === 0 ? (
        <p class="muted">
          No running tasks. {maySubmit() && <a href="/tasks/new">Submit a task</a>}
        </p>
      ) : null}
      <ul>
        {shownArrays.map((array) => (
          <li key={array.id}>
            <a href={arrayHref(array.id)}>{sanitise(array.name ?? array.id)}</a>
            <span>
              <ArrayProgress array={array} />
            </span>
            <span class="muted">
              {array.remaining_ms === null ? '' : `${duration(array.remaining_ms)} left`}
            </span>
          </li>
        ))}
        {tasks.map((task) => (
          <li key={task.id}>
            <a href={`/tasks/${task.id}`}>{titleOf(task)}</a>
            <span>
              {task.state === 'running' ? null : <State state={task.state} />}{' '}
              {task.node === null ? null : `on ${sanitise(task.node)}`}{' '}
              <span class="muted">by {sanitise(ownerName(task.owner))}</span>{' '}
              {task.reason === null ? null : sanitise(task.reason)}
            </span>
            <span class="muted">{duration(runtimeMs(task))}</span>
          </li>
        ))}
      </ul>
      {hidden === 0 ? null : <a href="/tasks?q=state:active">{count(hidden)} more</a>}
    </section>
  );
}
