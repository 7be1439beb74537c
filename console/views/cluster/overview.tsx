/** The Overview page: any problems, the machines, applications, running work and GPU users. */

import { Globe, Play } from 'lucide-preact';
import { serviceHref } from '../../../src/apps/services/model/service-href.ts';
import type { LiveJobView, NodeView, ServiceView } from '../../../src/client/client.ts';
import { fullestDiskUsage, isDown } from '../../../src/core/nodes/inventory/model/node-columns.ts';
import { nodesText } from '../../../src/core/tasks/model/job-columns.ts';
import { request } from '../../api/api.ts';
import { isAdmin, maySubmit } from '../../api/identity.ts';
import { useLive } from '../../api/live.ts';
import {
  type LiveJobPage,
  type LiveNodePage,
  useJobPage,
  useNodePage,
} from '../../api/live-tables.ts';
import { clusterHealth } from '../../api/problems.ts';
import { LoadingOrError } from '../../components/feedback.tsx';
import { Message } from '../../components/message.tsx';
import { FullnessMeter, FullnessText } from '../../components/meter.tsx';
import { Card } from '../../components/panel.tsx';
import { type PlainColumn, PlainTable } from '../../components/plain-table.tsx';
import { NodeState, State, Verdict } from '../../components/state.tsx';
import { count, lastSeen, ownerName, percent, sanitise, size } from '../../model/format.ts';
import { GpuUsers, modelOf } from '../nodes/hardware-columns.tsx';
import { AddNodeButton } from '../nodes/invite.tsx';
import { ServiceAddresses } from '../services/service-links.tsx';
import { JobProgress, jobHref, timeText, titleOf } from '../tasks/task-columns.tsx';
import { Attention } from './attention.tsx';

/** Limits that keep the page short in a large cluster. Each section links to its full list. */
const listRowsMax = 6;
const mapNodesMax = 24;
const runningPage = { page: 1, pageSize: 100 };
const jobsPerNodeMax = 4;
const tilesPerRowMax = 5;
/** Up to this many machines, their tiles are quicker to read than totals. */
const smallClusterNodesMax = 2 * tilesPerRowMax;

const slowRefreshMs = 15_000;

export function Overview() {
  const { data, error } = useNodePage({ sort: 'name', page_size: mapNodesMax });
  const services = clusterHealth.value?.services ?? [];
  const unfinished = useJobPage({ state: 'assigned,running,pending,queued' }, runningPage).data;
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
      <Attention />
      {data.totals.nodes > smallClusterNodesMax && <Capacity totals={data.totals} />}
      <ClusterMap {...data} jobs={unfinished?.jobs ?? []} />
      {data.totals.nodes <= 1 && isAdmin() ? <AddNodePrompt /> : null}
      {data.totals.gpus === 0 ? null : <Gpus totals={data.totals} />}
      <div class="cards">
        <Applications services={services} />
        {unfinished && <UnfinishedJobs {...unfinished} />}
      </div>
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
  const fullness = new Map<(typeof figures)[number][0], number>([
    ['RAM usage', (100 * totals.memory_used_bytes) / (memory || 1)],
    ['Fullest disk', totals.disk_usage_max],
  ]);
  return (
    <section class="figures" aria-label="Capacity">
      {figures.map(([label, value, total, figure, note]) =>
        total === 0 ? null : (
          <div key={label} class="card">
            <span class="muted">{label}</span>
            <p>
              <FullnessText usage={fullness.get(label) ?? null}>
                <b>{figure}</b>
              </FullnessText>{' '}
              <span class="muted">{note}</span>
            </p>
            {fullness.has(label) ? (
              <FullnessMeter label={label} usage={(100 * value) / total} />
            ) : (
              <meter value={value} max={total} aria-label={label} />
            )}
          </div>
        ),
      )}
    </section>
  );
}

/** Each project and each single service, with its addresses and its ready replicas. */
function Applications({ services }: { readonly services: readonly ServiceView[] }) {
  const applications = [...Map.groupBy(services, serviceHref)];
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

const survivalLevels = { yes: 'ok', manual: 'warning', no: 'off' } as const;

const nextStepColumn: PlainColumn<{ readonly command: string | null }> = {
  title: 'Next step',
  isLong: true,
  cell: ({ command }) => command && <Message text={command} />,
};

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
          ...(applications.some(({ command }) => command) ? [nextStepColumn] : []),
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

/** One tile per node, with its usage and its work. The rows of tiles are equally long, and fill the width. */
function ClusterMap({ nodes, totals, jobs }: LiveNodePage & Pick<LiveJobPage, 'jobs'>) {
  const replicas =
    useJobPage({ kind: 'replica', state: 'assigned,running' }, runningPage).data?.jobs ?? [];
  const columns = Math.ceil(nodes.length / Math.ceil(nodes.length / tilesPerRowMax));
  return (
    <section aria-label="Cluster map">
      <h2>
        Machines <small class="muted">Bars show measured usage, and marks show reservations.</small>
      </h2>
      <ul class="plain machine-tiles" style={{ '--columns': columns }}>
        {nodes.map((node) => {
          // The last sample of another node is out of date.
          const isOnline = node.state === 'online';
          const memoryUsage = isOnline ? node.memory_usage : null;
          return (
            <li key={node.id} class={isDown(node) ? `card ${node.state}` : 'card'}>
              <div class="line-of">
                <a href={`/nodes/${node.id}`} title={sanitise(node.name)} data-row>
                  {sanitise(node.name)}
                </a>
                <NodeState node={node} />
              </div>
              <Gauge
                label="CPU"
                used={isOnline ? node.cpu_usage : null}
                reserved={(100 * node.cpus_reserved) / node.cpus}
              />
              <Gauge
                label="RAM"
                used={memoryUsage}
                reserved={(100 * node.memory_reserved_bytes) / node.memory_bytes}
              />
              <Gauge label="Disk" used={fullestDiskUsage(node)} />
              <NodeWork node={node} jobs={[...jobs, ...replicas]} />
            </li>
          );
        })}
      </ul>
      <More total={totals.nodes} shown={mapNodesMax} href="/nodes" />
    </section>
  );
}

/** The jobs and services that run on a node, each with its number of tasks there. */
function NodeWork({ node, jobs }: { readonly node: NodeView } & Pick<LiveJobPage, 'jobs'>) {
  const countOf = (job: LiveJobView) =>
    job.nodes.find(({ name }) => name === node.name)?.running ?? 0;
  const own = Map.groupBy(jobs.filter(countOf), ({ kind, name, id }) =>
    kind === 'replica' ? `service ${name}` : id,
  );
  const shown = [...own.values()].slice(0, jobsPerNodeMax);
  const sumOf = (some: readonly LiveJobView[]) => some.reduce((sum, job) => sum + countOf(job), 0);
  if (node.tasks_running + shown.length === 0)
    return (
      <div class="chips muted">
        {node.state === 'online' ? 'Idle' : lastSeen(node) && `Last seen ${lastSeen(node)}`}
      </div>
    );
  return (
    <div class="chips">
      {shown.map((group) => {
        const [job] = group;
        const isReplica = job?.kind === 'replica';
        const Icon = isReplica ? Globe : Play;
        return (
          job && (
            <a
              key={job.id}
              class={isReplica ? 'replica' : ''}
              href={isReplica ? `/services/${job.name}` : jobHref(job)}
              title={titleOf(job)}
            >
              <Icon role="img" aria-label={isReplica ? 'Service' : 'Task'} />
              <span>{titleOf(job)}</span>
              {sumOf(group) > 1 && <b>× {count(sumOf(group))}</b>}
            </a>
          )
        );
      })}
      <More total={node.tasks_running} shown={sumOf(shown.flat())} href={`/nodes/${node.id}`} />
    </div>
  );
}

/** Both values are percentages. */
function Gauge({
  label,
  used,
  reserved = 0,
}: {
  readonly label: 'CPU' | 'RAM' | 'Disk';
  readonly used: number | null;
  readonly reserved?: number;
}) {
  const mark = `${Math.min(reserved, 100)}%`;
  return (
    <div class="gauge muted">
      {label}
      <div>
        {label === 'CPU' ? (
          <meter value={used ?? 0} max={100} aria-label="CPU usage" />
        ) : (
          <FullnessMeter label={`${label} usage`} usage={used} />
        )}
        {reserved >= 1 ? (
          <svg role="img" aria-label={`${percent(reserved)} reserved`}>
            <line x1={mark} x2={mark} y1="15%" y2="85%" />
          </svg>
        ) : null}
      </div>
      <FullnessText usage={label === 'CPU' ? null : used}>{percent(used)}</FullnessText>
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

function isWaiting({ state }: LiveJobView): boolean {
  return state === 'pending' || state === 'queued';
}

/** The newest jobs that run, followed by those that wait. */
function UnfinishedJobs({ jobs, totals }: LiveJobPage) {
  return (
    <section class="rows card" aria-labelledby="unfinished-jobs">
      <h2 id="unfinished-jobs">Running and waiting</h2>
      {jobs.length === 0 && (
        <p class="muted">
          No running tasks. {maySubmit() && <a href="/tasks/new">Submit a task</a>}
        </p>
      )}
      <ul>
        {jobs.slice(0, listRowsMax).map((job) => (
          <li key={job.id}>
            <a href={jobHref(job)}>{titleOf(job)}</a>
            <span>
              {isWaiting(job) ? (
                <>
                  <State state={job.state} />{' '}
                </>
              ) : (
                job.counts === null && (
                  <>
                    on {sanitise(nodesText(job) ?? '')}{' '}
                    <span class="muted">by {ownerName(job.owner)}</span>
                  </>
                )
              )}
              {job.counts === null && job.reason !== null && <span class="muted"> · </span>}
              <JobProgress job={job} />
            </span>
            <span class="muted">{timeText(job)}</span>
          </li>
        ))}
      </ul>
      <More total={totals.total_items} shown={listRowsMax} href="/tasks?q=state:active,waiting" />
    </section>
  );
}
