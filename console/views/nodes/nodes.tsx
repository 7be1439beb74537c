/** The Nodes page. */

import { useSignal } from '@preact/signals';
import type { JoinRequestView, ListedNodeView } from '../../../src/client/client.ts';
import { nodeListColumns } from '../../../src/core/nodes/inventory/model/node-columns.ts';
import { formatSpeed } from '../../../src/domain/nodes/speed.ts';
import { request as apiRequest } from '../../api/api.ts';
import { isAdmin } from '../../api/identity.ts';
import { useJoinRequests } from '../../api/problems.ts';
import { Sparkline } from '../../components/chart.tsx';
import { Confirm, DialogButton } from '../../components/dialog.tsx';
import { Empty, ErrorMessage, LoadingOrError } from '../../components/feedback.tsx';
import { ListBar } from '../../components/list-bar.tsx';
import { Pages } from '../../components/pages.tsx';
import { NodeState } from '../../components/state.tsx';
import { type Column, isNarrow, type ServerColumn, Table } from '../../components/table.tsx';
import { viewState } from '../../components/view-state.ts';
import { gibibytes, lastSeen, plural, sanitise } from '../../model/format.ts';
import { SectionTabs } from '../navigation.tsx';
import { fullnessLevel } from './hardware-row.ts';
import { AddNodeButton } from './invite.tsx';
import { NodeCards } from './node-cards.tsx';
import { useNodeList } from './node-list.ts';
import { ModeField, managedAdmission } from './node-trust.tsx';
import { UpgradeNodes } from './upgrade-nodes.tsx';

/** The node list, pending join requests and the button that adds a node. */
export function Nodes() {
  const view = viewState('nodes', nodeColumns);
  const { data, error, problem, allRows } = useNodeList('allocation', view);
  if (data === null) return <LoadingOrError error={error} />;
  const { nodes, rows, totals } = data;
  return (
    <main>
      <div class="title">
        <h1>Nodes</h1>
        <span class="muted">{plural(totals.total_items, 'node')}</span>
        {totals.nodes < 2 || !isAdmin() ? null : (
          <DialogButton label="Upgrade…">
            {(onClose) => <UpgradeNodes onClose={onClose} />}
          </DialogButton>
        )}
        <AddNodeButton isPrimary />
      </div>
      <SectionTabs />
      <ListBar
        name="nodes"
        columns={nodeColumns}
        example="state:online vram>8g os:debian -rack:2"
        allRows={async () => [...new Set((await allRows()).map(({ node }) => node))]}
        view={view}
        problem={problem}
      />
      <JoinRequests />
      <ErrorMessage error={error} />
      {nodes.length === 0 ? (
        <Empty title="No nodes match the filter" />
      ) : isNarrow.value ? (
        <NodeCards rows={rows} hrefOf={({ node }) => `/nodes/${node.id}`} />
      ) : (
        <Table
          label="Nodes"
          columns={nodeColumns}
          rows={nodes}
          keyOf={({ id }) => id}
          hrefOf={({ id }) => `/nodes/${id}`}
          classOf={({ state }) => `edge-${state}`}
          view={view}
        />
      )}
      <Pages total={totals.total_items} />
    </main>
  );
}

/** Pending join requests. Renders nothing for users who may not approve them. */
function JoinRequests() {
  const { data, refresh } = useJoinRequests();
  const pending = useSignal<{
    readonly request: JoinRequestView;
    readonly verb: 'approve' | 'deny';
  } | null>(null);
  const waiting = (data.value ?? []).filter(
    ({ state }) => state === 'opened' || state === 'revealed',
  );
  if (waiting.length === 0 && pending.value === null) return null;
  const decide = (request: JoinRequestView, verb: 'approve' | 'deny') => {
    pending.value = { request, verb };
  };
  return (
    <section class="box warning-edge" aria-label="Join requests">
      {waiting.map((request) => (
        <div class="request" key={request.id}>
          <div>
            <b>{sanitise(request.name)}</b> at {sanitise(request.address)} is requesting to join
            <div class="digits">{request.digits ?? '······'}</div>
          </div>
          <div class="buttons">
            <button type="button" onClick={() => decide(request, 'deny')}>
              Deny
            </button>
            <button
              type="button"
              class="primary"
              disabled={request.digits === null}
              onClick={() => decide(request, 'approve')}
            >
              Approve
            </button>
          </div>
        </div>
      ))}
      {pending.value === null ? null : (
        <DecisionDialog
          {...pending.value}
          onClose={() => {
            pending.value = null;
            refresh();
          }}
        />
      )}
    </section>
  );
}

function DecisionDialog({
  request,
  verb,
  onClose,
}: {
  readonly request: JoinRequestView;
  readonly verb: 'approve' | 'deny';
  readonly onClose: () => void;
}) {
  const isApproval = verb === 'approve';
  const admission = useSignal(managedAdmission);
  return (
    <Confirm
      title={`${isApproval ? 'Approve' : 'Deny'} ${sanitise(request.name)}?`}
      action={isApproval ? 'Approve' : 'Deny'}
      onClose={onClose}
      onConfirm={async () => {
        const { id, digits } = request;
        if (!isApproval) return void (await apiRequest('POST /nodes/requests/:id/deny', { id }));
        const input = { id, ...admission.value, digits: digits ?? undefined };
        await apiRequest('POST /nodes/requests/:id/approve', input);
      }}
    >
      {isApproval ? (
        <>
          <p>
            Check that the machine shows the same verification digits:{' '}
            <b class="digits">{request.digits}</b>. It will join as a worker node.
          </p>
          <ModeField admission={admission} />
        </>
      ) : (
        <p>The machine can send a new request.</p>
      )}
    </Confirm>
  );
}

const definitions: readonly ServerColumn<ListedNodeView, typeof nodeListColumns.allocation>[] = [
  { key: 'name', isLong: true, title: 'Node', tooltip: 'Node name.' },
  {
    key: 'state',
    title: 'State',
    tooltip:
      'Suspect: the control link is closed or silent, so the node gets no new tasks. Offline: the node is considered lost until it reconnects.',
    cell: (node) => (
      <>
        <NodeState node={node} />
        {node.state === 'offline' && lastSeen(node) && (
          <span class="muted"> (seen {lastSeen(node)})</span>
        )}
      </>
    ),
  },
  {
    key: 'lent',
    title: 'Lending',
    tooltip: 'Whether the node’s lending rules currently allow tasks, and if not, why.',
    isHiddenByDefault: true,
    cell: ({ lending }) =>
      lending?.is_open === false ? sanitise(`no: ${lending.reasons.join('; ')}`) : 'yes',
  },
  {
    key: 'roles',
    isLong: true,
    title: 'Roles',
    tooltip: 'Node roles: controller, worker, gateway or memory.',
  },
  {
    key: 'labels',
    isLong: true,
    title: 'Labels',
    tooltip: 'User-defined labels. To edit them, open the node.',
    isHiddenByDefault: true,
  },
  {
    key: 'address',
    title: 'Address',
    tooltip: 'Source address of the node’s control link.',
    isHiddenByDefault: true,
  },
  {
    key: 'cpus',
    title: 'CPUs reserved',
    tooltip: 'CPUs reserved by tasks, and total CPUs.',
    isNumber: true,
    cell: ({ cpus, cpus_reserved: reserved }) => (cpus === 0 ? '–' : `${reserved} / ${cpus}`),
    meter: ({ cpus, cpus_reserved: reserved }) => (cpus === 0 ? null : (100 * reserved) / cpus),
  },
  {
    key: 'speed',
    title: 'Speed',
    tooltip:
      'Speed of one CPU, relative to a desktop CPU of about 2020. Nearly equal nodes show the same speed. Jobs go to the fastest node that has room.',
    isNumber: true,
    cell: ({ speed }) => (speed ? formatSpeed(speed) : '–'),
  },
  {
    key: 'memory',
    title: 'GiB reserved',
    tooltip: 'Memory reserved by tasks, and total memory.',
    isNumber: true,
    cell: (node) =>
      node.memory_bytes === 0
        ? '–'
        : `${gibibytes(node.memory_reserved_bytes)} / ${gibibytes(node.memory_bytes)}`,
    meter: (node) =>
      node.memory_bytes === 0 ? null : (100 * node.memory_reserved_bytes) / node.memory_bytes,
  },
  {
    key: 'gpus',
    title: 'GPUs',
    tooltip: 'GPUs reserved by tasks, and total GPUs.',
    isNumber: true,
    cell: (node) => (node.gpu_count === 0 ? '–' : `${node.gpus_reserved} / ${node.gpu_count}`),
  },
  {
    key: 'cpu',
    title: 'CPU %',
    tooltip: 'Latest usage across all CPUs.',
    isNumber: true,
    cell: (node) => node.cpu_usage?.toFixed(0) ?? '–',
    meter: (node) => node.cpu_usage,
  },
  {
    key: 'trend',
    title: 'CPU (15 min)',
    tooltip: 'CPU usage over the last 15 minutes (0–100 %). Sorts by the average.',
    cell: ({ trend }) => <Sparkline label="CPU" values={trend} />,
  },
  {
    key: 'used',
    title: 'RAM %',
    tooltip: 'Latest memory usage.',
    isNumber: true,
    cell: (node) => node.memory_usage?.toFixed(0) ?? '–',
    meter: (node) => node.memory_usage,
    level: (node) => fullnessLevel(node.memory_usage),
  },
  {
    key: 'tasks',
    title: 'Tasks',
    tooltip: 'Number of running tasks, without replicas.',
    isNumber: true,
  },
  {
    key: 'replicas',
    title: 'Replicas',
    tooltip: 'Number of running replicas of services.',
    isNumber: true,
  },
  {
    key: 'seen',
    title: 'Last seen',
    tooltip: 'When the node last reported.',
    isHiddenByDefault: true,
    cell: (node) => lastSeen(node) ?? '–',
  },
  {
    key: 'platform',
    title: 'Platform',
    tooltip: 'Operating system and CPU architecture.',
    isHiddenByDefault: true,
  },
  {
    key: 'tags',
    title: 'Tags',
    tooltip: 'Capabilities that tasks can require.',
    isHiddenByDefault: true,
    cell: ({ tags }) => sanitise(tags.join(' ')),
  },
  {
    key: 'version',
    title: 'Version',
    tooltip: 'Muster version on the node.',
    isHiddenByDefault: true,
  },
  {
    key: 'id',
    title: 'ID',
    tooltip: 'Derived from the node’s key.',
    isHiddenByDefault: true,
  },
];

const nodeColumns: readonly Column<ListedNodeView>[] = definitions.map((column) => ({
  ...column,
  value: (node) => nodeListColumns.allocation[column.key]({ node, gpu: null }),
}));
