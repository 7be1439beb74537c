/** The page of a node. */

import { useSignal } from '@preact/signals';
import { ChevronDown } from 'lucide-preact';
import type { GpuView, LiveJobView, NodeDetailView, NodeView } from '../../../src/client/client.ts';
import { withoutLoad } from '../../../src/core/nodes/inventory/model/gpu-load.ts';
import { isDown } from '../../../src/core/nodes/inventory/model/node-columns.ts';
import { gpuFailures } from '../../../src/domain/runtimes/gpu-runtimes.ts';
import { request } from '../../api/api.ts';
import { isAdmin } from '../../api/identity.ts';
import { useEndpoint } from '../../api/live.ts';
import { useJobPage, useNodePage } from '../../api/live-tables.ts';
import { navigate } from '../../api/location.ts';
import { Confirm, ConfirmButton, DialogButton } from '../../components/dialog.tsx';
import { LoadingOrError } from '../../components/feedback.tsx';
import { TextField } from '../../components/form.tsx';
import { Message } from '../../components/message.tsx';
import { pageSize } from '../../components/pages.tsx';
import { Card, PropertyList } from '../../components/panel.tsx';
import { RemovalButton } from '../../components/removal.tsx';
import { NodeState, Verdict } from '../../components/state.tsx';
import {
  ago,
  byteRate,
  celsius,
  dateAndTime,
  duration,
  escapeInvisible,
  labelsText,
  lastSeen,
  linkSpeed,
  percent,
  plural,
  sanitise,
  size,
} from '../../model/format.ts';
import { NodeAttention } from '../cluster/attention.tsx';
import { jobHref, titleOf } from '../tasks/task-columns.tsx';
import { userText } from './hardware-row.ts';
import { NodeCharts } from './node-charts.tsx';
import { NodeDisks } from './node-disk.tsx';
import { NodeFailure } from './node-failure.tsx';
import { NodeLabels } from './node-labels.tsx';
import { NodeLending } from './node-lending.tsx';
import { ChangeTrust, GatewayButton } from './node-trust.tsx';

/** A node's charts, followed by its GPUs, disks, tasks, lending and system information. */
export function NodePage({ id }: { readonly id: string }) {
  const { data, error, refresh } = useEndpoint('GET /nodes/:id', { id });
  const node = data.value;
  return (
    <main class="stacked detail-page">
      <div class="title">
        <h1>
          <a href="/nodes">Nodes</a> <span class="muted">/</span> {sanitise(node?.name ?? id)}
        </h1>
        {node && <NodeState node={node} />}
        {node && isAdmin() && <NodeActions node={node} onChanged={refresh} />}
      </div>
      {node ? <Content node={node} onChanged={refresh} /> : <LoadingOrError error={error.value} />}
    </main>
  );
}

function Content({
  node,
  onChanged,
}: {
  readonly node: NodeDetailView;
  readonly onChanged: () => void;
}) {
  const { machine } = node;
  const metrics = currentMetrics(node);
  const summary = [
    machine?.os.name,
    node.cpus > 0 && plural(node.cpus, 'CPU'),
    node.memory_bytes > 0 && size(node.memory_bytes),
    metrics.uptime !== undefined && `up ${duration(metrics.uptime * 1000)}`,
    labelsText(node.labels),
  ];
  return (
    <>
      <div class="quick muted">{sanitise(summary.filter(Boolean).join(' · '))}</div>
      <NodeAttention node={node} />
      {node.state !== 'online' && !isDown(node) && (
        <p class="notice warning-edge">
          <Message text={node.cause} />
        </p>
      )}
      <NodeCharts nodeId={node.id} />
      <div class="cards">
        {node.gpus.length > 0 && (
          <NodeGpus nodeId={node.id} gpus={isGone(node) ? node.gpus.map(withoutLoad) : node.gpus} />
        )}
        <NodeDisks node={node} />
        <NodeTasks node={node} />
      </div>
      {node.lending && (
        <div class="card">
          <NodeLending node={node} lending={node.lending} onChanged={onChanged} />
        </div>
      )}
      <Card title="System information">
        <div class="columns">
          <PropertyList facts={machineFacts(node)} />
        </div>
      </Card>
    </>
  );
}

const isGone = ({ state }: NodeView) => state === 'offline' || state === 'left';

function currentMetrics(node: NodeDetailView): Partial<NodeDetailView['metrics']> {
  return isGone(node) ? {} : node.metrics;
}

/** Joins the distinct values that are known. */
function listOf(values: readonly (string | null | undefined)[]): string {
  return [...new Set(values)].filter(Boolean).join(', ');
}

function machineFacts(node: NodeDetailView): readonly (readonly [string, string])[] {
  const { machine, observed } = node;
  const metrics = currentMetrics(node);
  const nic = machine?.interfaces.find(({ is_default: isDefault }) => isDefault);
  const memory = [
    size(node.memory_bytes),
    metrics.memory_usage === undefined ? null : `${percent(metrics.memory_usage)} used`,
    `${size(node.memory_reserved_bytes)} reserved`,
  ];
  const facts: readonly (readonly [string, string | null | undefined])[] = [
    ['OS', machine === null ? node.platform : `${machine.os.name} · ${machine.kernel}`],
    ['Board', machine?.board],
    ['Virtualisation', machine?.virtualization],
    [
      'CPU',
      machine === null
        ? node.architecture
        : `${machine.cpu.model} · ${machine.cpu.cores} cores, ${machine.cpu.threads} threads`,
    ],
    ['Memory', node.memory_bytes === 0 ? null : listOf(memory)],
    ['Network', listOf([nic?.name, nic?.speed_mbps ? linkSpeed(nic.speed_mbps) : null])],
    [
      'Latency',
      observed.latency_ms === null
        ? null
        : `${observed.latency_ms.toFixed(1)} ms, jitter ${observed.jitter_ms?.toFixed(1)} ms, loss ${percent(observed.loss_percent)}`,
    ],
    ['Reliability', percent(100 * observed.reliability)],
    [
      'Signed state',
      observed.state_verified_at === null
        ? 'not verified'
        : `verified ${ago(observed.state_verified_at, Date.now())}`,
    ],
    ['Load', metrics.load_average?.map((load) => load.toFixed(2)).join('  ')],
    ['Uptime', metrics.uptime === undefined ? null : duration(metrics.uptime * 1000)],
    ['Temperature', metrics.temperature === undefined ? null : celsius(metrics.temperature)],
    [
      'Battery',
      metrics.battery === undefined
        ? null
        : `${metrics.battery} %${metrics.mains === true ? ', on mains power' : ''}`,
    ],
    [
      'Clock drift',
      metrics.clock_drift_s === undefined ? null : `${metrics.clock_drift_s.toFixed(3)} s`,
    ],
    [
      'Muster usage',
      metrics.muster === undefined
        ? null
        : `${metrics.muster.cpu_percent.toFixed(1)} % of a CPU, ${size(metrics.muster.memory_bytes)}`,
    ],
    ['Mode', node.mode],
    ['Trust', node.trusted ? 'trusted' : 'untrusted: runs only work that allows it'],
    ['Addresses', listOf([node.address, ...node.addresses])],
    ['Virtual IP', node.virtual_ip],
    ['Reach', node.outbound_only ? 'outbound-only: accepts no connections' : 'direct'],
    ['Admin logins', node.admin_logins?.join(', ')],
    ['Roles', node.roles.join(', ')],
    ['Drivers', node.drivers.join(', ')],
    ['MicroVMs', node.microvm ?? (machine && 'not available')],
    [
      'Transfer cap',
      node.transfer_bytes_per_second === null ? 'none' : byteRate(node.transfer_bytes_per_second),
    ],
    ['Tags', node.tags.join(' ')],
    ['Tools', machine?.tools.join(' ')],
    ['Version', node.version],
    ['Last seen', lastSeen(node)],
    ['Joined', dateAndTime(node.joined_at)],
    ['ID', node.id],
  ];
  return facts.flatMap(([name, value]) =>
    value === null || value === undefined || value === ''
      ? []
      : [[name, escapeInvisible(value)] as const],
  );
}

/** The jobs and replicas that run on a node, with their resource usage. */
function NodeTasks({ node: { id, name, loads } }: { readonly node: NodeDetailView }) {
  const filter = { node: id, state: 'assigned,running' };
  const page = { page: 1, pageSize };
  const { data, error } = useJobPage(filter, page);
  const replicas = useJobPage({ ...filter, kind: 'replica' }, page).data?.jobs ?? [];
  const countOf = (job: LiveJobView) => job.nodes.find((it) => it.name === name)?.running ?? 0;
  const jobs = [...(data?.jobs ?? []), ...replicas].filter(countOf);
  return (
    <Card title="Running now">
      {data === null ? <LoadingOrError error={error} /> : null}
      {data !== null && jobs.length === 0 ? <p class="muted">No running tasks.</p> : null}
      <ul class="plain">
        {jobs.map((job) => {
          const load = loads.find((entry) => entry.task_id === job.id);
          return (
            <li key={job.id} class="line-of">
              <span>
                <a href={jobHref(job)}>{titleOf(job)}</a>
                {job.kind === 'replica' && <span class="muted"> replica</span>}
              </span>
              <span class="muted">
                {job.counts && plural(countOf(job), job.kind === 'program' ? 'worker' : 'task')}
                {load && `${percent(load.cpu_percent)} CPU, ${size(load.memory_bytes)}`}
              </span>
            </li>
          );
        })}
      </ul>
      <NodeFailure nodeId={id} />
    </Card>
  );
}

/** A node's GPUs, with their reservations and processes. */
function NodeGpus({
  nodeId,
  gpus,
}: {
  readonly nodeId: string;
  readonly gpus: readonly GpuView[];
}) {
  const { data } = useNodePage({ filter: `id=${nodeId}` });
  const users = data?.rows.flatMap(({ gpu }) => gpu?.used_by ?? []) ?? [];
  const names = new Map(users.map((user) => [user.task_id, userText(user)]));
  return (
    <Card title="GPUs">
      {gpus.map((gpu) => (
        <div class="device" key={gpu.id}>
          <b>
            {gpu.id} · {sanitise(gpu.model)}
          </b>{' '}
          <span class="muted">
            {size(gpu.memory_used_bytes)} of {size(gpu.memory_total_bytes)}
            {gpu.temperature === undefined ? '' : ` · ${celsius(gpu.temperature)}`}
            {gpu.pcie === undefined ? '' : ` · PCIe ${sanitise(gpu.pcie.bottleneck)}`}
            {gpu.pcie?.limited_by === undefined
              ? ''
              : ` (limited by ${sanitise(gpu.pcie.limited_by)})`}
          </span>
          <meter
            value={gpu.memory_used_bytes ?? 0}
            max={gpu.memory_total_bytes ?? 1}
            aria-label={`Memory of GPU ${gpu.id}`}
          />
          {gpuFailures(gpu.self_tests).map((failure) => (
            <p key={failure}>
              <Verdict level="danger">{sanitise(`The GPU ${failure}`)}</Verdict>
            </p>
          ))}
          {gpu.problem === undefined ? null : (
            <div>
              <Verdict level="danger">{sanitise(gpu.problem)}</Verdict>
            </div>
          )}
          <ul class="plain">
            {gpu.reserved_by.map(({ task_id: id, memory_bytes: bytes }) => (
              <li key={id}>
                <a href={`/tasks/${id}`}>{names.get(id) ?? `task ${id.slice(0, 8)}`}</a>{' '}
                <span class="muted">
                  {bytes === null ? 'exclusive' : `reserved ${size(bytes)}`}
                </span>
              </li>
            ))}
            {(gpu.processes ?? []).map((process) => (
              <li key={process.pid}>
                {sanitise(process.name)} <span class="muted">pid {process.pid}</span>{' '}
                {size(process.memory_bytes)}{' '}
                {process.task_id === undefined ? (
                  <span class="muted">not managed by Muster</span>
                ) : (
                  <a href={`/tasks/${process.task_id}`}>
                    {names.get(process.task_id) ?? `task ${process.task_id.slice(0, 8)}`}
                  </a>
                )}
              </li>
            ))}
          </ul>
        </div>
      ))}
    </Card>
  );
}

/** The buttons for a shell and a drain, and a menu with the rare actions. */
function NodeActions({
  node,
  onChanged,
}: {
  readonly node: NodeDetailView;
  readonly onChanged: () => void;
}) {
  const { id, draining, only_here: holdings = [] } = node;
  const name = sanitise(node.name);
  return (
    <div class="buttons">
      <a class="button" href={`/terminal?node=${encodeURIComponent(node.name)}`}>
        Shell
      </a>
      <ConfirmButton
        label={draining ? 'Undrain' : 'Drain'}
        title={draining ? `Undrain ${name}?` : `Drain ${name}?`}
        action={draining ? 'Undrain' : 'Drain'}
        onClosed={onChanged}
        onConfirm={() => request('POST /nodes/:id/drain', { id: node.name, enabled: !draining })}
      >
        <p>
          {draining
            ? 'New tasks will be scheduled on this node again.'
            : 'No new tasks will be scheduled on this node. Running tasks continue. You can undrain it at any time.'}
        </p>
        {!draining && holdings.length > 0 && (
          <>
            <p>Only this node has:</p>
            <ul>
              {holdings.map((line) => (
                <li key={line}>
                  <Message text={line} />
                </li>
              ))}
            </ul>
          </>
        )}
      </ConfirmButton>
      <details class="menu">
        <summary>
          More <ChevronDown aria-hidden="true" />
        </summary>
        <div class="menu-body commands">
          <DialogButton label={node.trusted ? 'Untrust…' : 'Trust…'} onClosed={onChanged}>
            {(onClose) => <ChangeTrust node={node} onClose={onClose} />}
          </DialogButton>
          {node.mode === 'managed' && !node.ephemeral && !node.roles.includes('controller') && (
            <GatewayButton node={node} onChanged={onChanged} />
          )}
          <DialogButton label="Labels…" onClosed={onChanged}>
            {(onClose) => <NodeLabels node={node} onClose={onClose} />}
          </DialogButton>
          <DialogButton label="Rename…" onClosed={onChanged}>
            {(onClose) => <Rename node={node} onClose={onClose} />}
          </DialogButton>
          <RemovalButton
            label="Remove…"
            title={`Remove ${name} from the cluster?`}
            action="Remove"
            name={name}
            onClosed={onChanged}
            preview={(signal) => request('GET /nodes/:id/removal', { id }, { signal })}
            remove={(acceptance) =>
              request('DELETE /nodes/:id', { id, ...acceptance }).then(() => navigate('/nodes'))
            }
          >
            <p>
              The node’s certificate is revoked immediately and its tasks are rescheduled. To
              return, it must join the cluster again. This cannot be undone.
            </p>
          </RemovalButton>
        </div>
      </details>
    </div>
  );
}

function Rename({ node, onClose }: { readonly node: NodeView; readonly onClose: () => void }) {
  const name = useSignal(node.name);
  return (
    <Confirm
      title={`Rename ${sanitise(node.name)}`}
      action="Rename"
      onClose={onClose}
      onConfirm={() => request('POST /nodes/:id/name', { id: node.name, name: name.value })}
    >
      <TextField
        label="Name"
        name="name"
        value={name}
        maxLength={58}
        hint="Letters, digits and hyphens"
      />
    </Confirm>
  );
}
