import { useSignal } from '@preact/signals';
import type { JoinRequestView, NodeView } from '../../src/client/client.ts';
import { request as apiRequest } from '../api/api.ts';
import { useEndpoint } from '../api/live.ts';
import { trends, useFleet, useTrends } from '../api/live-tables.ts';
import { search } from '../api/location.ts';
import { Sparkline } from '../parts/chart.tsx';
import { Confirm } from '../parts/dialog.tsx';
import { Choice } from '../parts/form.tsx';
import { ListBar } from '../parts/list-bar.tsx';
import { Empty, Meanwhile } from '../parts/notice.tsx';
import { NodeState } from '../parts/state.tsx';
import { type Column, isNarrow, Table } from '../parts/table.tsx';
import { shownRows, viewState } from '../parts/view-state.ts';
import { ago, gibibytes, labelsText, plural, visible } from '../pure/format.ts';
import { meanOf } from '../pure/sparkline.ts';
import { type FleetRow, fleetFields, fleetRows } from './fleet-row.ts';
import { AddMachine } from './invite.tsx';
import { MachineCards } from './machine-cards.tsx';
import { NodePanel } from './node-panel.tsx';
import { type LocalRoleOption, localRoleOptions } from './settings/role-text.ts';

/** Every machine, those that ask to join, and how to add one. */
export function Nodes({ nodeId }: { readonly nodeId: string | undefined }) {
  const { fleet, error } = useFleet();
  useTrends();
  const view = viewState('nodes', nodeColumns);
  if (fleet === null) return <Meanwhile error={error} />;
  const found = shownRows(fleetRows(fleet.nodes, fleet.gpus), columns, view, {
    fieldsWith: fleetFields,
    usualSort: 'name',
  });
  // A machine is there once, whichever of its GPUs the filter has found.
  const shown = { ...found, rows: [...new Set(found.rows.map(({ node }) => node))] };
  const selected = fleet.nodes.find(({ id, name }) => id === nodeId || name === nodeId)?.id;
  return (
    <>
      <main>
        <div class="title">
          <h1>Nodes</h1>
          <span class="muted">{plural(shown.rows.length, 'node')}</span>
          <a class="button" href="/members">
            Members
          </a>
          <a class="button narrow" href="/memory">
            Memory
          </a>
        </div>
        <ListBar
          name="nodes"
          columns={nodeColumns}
          example="state:online vram>8g os:debian -rack:2"
          {...{ view, ...shown }}
        >
          <AddMachine />
        </ListBar>
        <JoinRequests />
        {shown.rows.length === 0 ? (
          <Empty title="Nothing fits the filter" />
        ) : isNarrow.value ? (
          <MachineCards rows={found.rows} hrefOf={({ node }) => `/nodes/${node.id}${search()}`} />
        ) : (
          <Table
            label="Nodes"
            columns={nodeColumns}
            rows={shown.rows}
            keyOf={({ id }) => id}
            hrefOf={({ id }) => `/nodes/${id}${search()}`}
            classOf={({ state }) => `edge-${state}`}
            {...{ view, selected }}
          />
        )}
      </main>
      {nodeId === undefined ? null : <NodePanel key={nodeId} nodeId={nodeId} />}
    </>
  );
}

/** Machines that ask to be let in; nothing for those who may not decide it. */
function JoinRequests() {
  const { data, refresh } = useEndpoint('GET /nodes/requests');
  const asked = useSignal<{
    readonly request: JoinRequestView;
    readonly verb: 'approve' | 'deny';
  } | null>(null);
  const waiting = (data.value ?? []).filter(
    ({ state }) => state === 'opened' || state === 'revealed',
  );
  if (waiting.length === 0 && asked.value === null) return null;
  const decide = (request: JoinRequestView, verb: 'approve' | 'deny') => {
    asked.value = { request, verb };
  };
  return (
    <section class="box warning-edge" aria-label="Machines that ask to join">
      {waiting.map((request) => (
        <div class="request" key={request.id}>
          <div>
            <b>{visible(request.name)}</b> at {visible(request.address)} asks to join
            <div class="digits">{request.digits ?? '······'}</div>
          </div>
          <div class="buttons">
            <button type="button" onClick={() => decide(request, 'deny')}>
              Turn away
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
      {asked.value === null ? null : (
        <Decision
          {...asked.value}
          onClose={() => {
            asked.value = null;
            refresh();
          }}
        />
      )}
    </section>
  );
}

function Decision({
  request,
  verb,
  onClose,
}: {
  readonly request: JoinRequestView;
  readonly verb: 'approve' | 'deny';
  readonly onClose: () => void;
}) {
  const isApproval = verb === 'approve';
  const localRole = useSignal<LocalRoleOption>('submitter');
  return (
    <Confirm
      title={`${isApproval ? 'Let in' : 'Turn away'} ${visible(request.name)}?`}
      action={isApproval ? 'Let it in' : 'Turn it away'}
      onClose={onClose}
      onConfirm={async () => {
        const { id, digits } = request;
        if (!isApproval) return void (await apiRequest('POST /nodes/requests/:id/deny', { id }));
        const compared = digits === null ? {} : { digits };
        const wanted = { id, local_role: localRole.value, ...compared };
        await apiRequest('POST /nodes/requests/:id/approve', wanted);
      }}
    >
      {isApproval ? (
        <>
          <p>
            It must show the same digits: <b class="digits">{request.digits}</b>. It becomes a node
            that runs tasks.
          </p>
          <Choice
            label="People at its command line may"
            value={localRole}
            options={localRoleOptions}
          />
        </>
      ) : (
        <p>It can ask again.</p>
      )}
    </Confirm>
  );
}

const nodeColumns: readonly Column<NodeView>[] = [
  { key: 'name', title: 'Node', tip: 'Its name in this cluster.', value: ({ name }) => name },
  {
    key: 'state',
    title: 'State',
    tip: 'Suspect: its link is cut or silent, it gets no new work. Offline: it is given up until it is heard.',
    value: ({ state }) => state,
    cell: (node) => <NodeState node={node} />,
  },
  {
    key: 'lent',
    title: 'Lent',
    tip: 'Does its owner let it take tasks now? If not, why.',
    isExtra: true,
    value: ({ lending }) => (lending?.is_open === false ? 'no' : 'yes'),
    cell: ({ lending }) =>
      lending?.is_open === false ? visible(`no: ${lending.reasons.join('; ')}`) : 'yes',
  },
  {
    key: 'roles',
    title: 'Roles',
    tip: 'What it does: controller, worker, gateway, memory.',
    value: ({ roles }) => roles.join(' '),
  },
  {
    key: 'labels',
    title: 'Labels',
    tip: 'What people have written on it: muster nodes label.',
    isExtra: true,
    value: ({ labels }) => labelsText(labels),
  },
  {
    key: 'address',
    title: 'Address',
    tip: 'From where its link comes.',
    value: ({ address }) => address,
  },
  {
    key: 'cpus',
    title: 'CPUs reserved',
    tip: 'Processors that tasks have reserved, of all.',
    isNumber: true,
    value: ({ cpus }) => cpus,
    cell: ({ cpus, cpus_reserved: held }) => `${held} / ${cpus}`,
    share: ({ cpus, cpus_reserved: held }) => (cpus === 0 ? null : (100 * held) / cpus),
  },
  {
    key: 'memory',
    title: 'Reserved GiB',
    tip: 'Memory that tasks have reserved, of all.',
    isNumber: true,
    value: (node) => node.memory_bytes,
    cell: (node) => `${gibibytes(node.memory_reserved_bytes)} / ${gibibytes(node.memory_bytes)}`,
    share: (node) =>
      node.memory_bytes === 0 ? null : (100 * node.memory_reserved_bytes) / node.memory_bytes,
  },
  {
    key: 'gpus',
    title: 'GPUs',
    tip: 'GPUs that tasks hold, of all.',
    isNumber: true,
    value: (node) => node.gpu_count,
    cell: (node) => (node.gpu_count === 0 ? '–' : `${node.gpus_reserved} / ${node.gpu_count}`),
  },
  {
    key: 'cpu',
    title: 'CPU %',
    tip: 'As measured last, of all its processors.',
    isNumber: true,
    value: (node) => node.cpu_usage,
    cell: (node) => node.cpu_usage?.toFixed(0) ?? '–',
    share: (node) => node.cpu_usage,
  },
  {
    key: 'trend',
    title: 'CPU, 15 min',
    tip: 'The last 15 minutes of its processors, from 0 to 100 %; sorted by their mean.',
    value: ({ id }) => meanOf(trends.value.get(id)?.cpu_usage ?? []),
    cell: ({ id }) => <Sparkline label="CPU" values={trends.value.get(id)?.cpu_usage ?? []} />,
  },
  {
    key: 'used',
    title: 'Memory used %',
    tip: 'As measured last.',
    isNumber: true,
    value: (node) => node.memory_usage,
    cell: (node) => node.memory_usage?.toFixed(0) ?? '–',
    share: (node) => node.memory_usage,
  },
  {
    key: 'tasks',
    title: 'Tasks',
    tip: 'Tasks that run there.',
    isNumber: true,
    value: (node) => node.tasks_running,
  },
  {
    key: 'seen',
    title: 'Last seen',
    tip: 'When it was heard last.',
    value: (node) => node.last_seen_at,
    cell: (node) => ago(node.last_seen_at, Date.now()),
  },
  {
    key: 'platform',
    title: 'Platform',
    tip: 'System and processor.',
    isExtra: true,
    value: (node) =>
      node.platform === null ? null : `${node.platform} ${node.architecture ?? ''}`.trim(),
  },
  {
    key: 'tags',
    title: 'Tags',
    tip: 'What tasks can ask for.',
    isExtra: true,
    value: ({ tags }) => tags.join(' '),
    cell: ({ tags }) => visible(tags.join(' ')),
  },
  {
    key: 'version',
    title: 'Version',
    tip: 'Of Muster on that node.',
    isExtra: true,
    value: ({ version }) => version,
  },
  { key: 'id', title: 'Id', tip: 'Made of its key.', isExtra: true, value: ({ id }) => id },
];

/** Of a machine with one of its GPUs, as the filter wants them. */
const columns = nodeColumns.map(({ key, value }) => ({
  key,
  value: ({ node }: FleetRow) => value(node),
}));
