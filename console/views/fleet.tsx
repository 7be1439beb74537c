/** The Fleet page, which is the console's home page. */
import { request } from '../api/api.ts';
import { useLive } from '../api/live.ts';
import { useFleet, useTaskPage, useTrends } from '../api/live-tables.ts';
import { search } from '../api/location.ts';
import { Empty, LoadingOrError } from '../components/feedback.tsx';
import { ListBar, QuickFilters } from '../components/list-bar.tsx';
import { State } from '../components/state.tsx';
import { isNarrow, Table } from '../components/table.tsx';
import { shownRows, viewState } from '../components/view-state.ts';
import { count, duration, kilobits, ownerName, plural, sanitise } from '../model/format.ts';
import { columnsWithoutGpus, fleetColumns } from './fleet-columns.tsx';
import {
  type FleetRow,
  fleetFields,
  fleetQuickFilters,
  fleetRows,
  lanTrafficOf,
} from './fleet-row.ts';
import { GroupProgress, groupHref } from './groups.tsx';
import { AddNodeButton } from './invite.tsx';
import { NodeCards } from './node-cards.tsx';
import { NodePanel } from './node-panel.tsx';
import { runtimeMs, titleOf } from './task-columns.tsx';

const keyOf = ({ node, gpu }: FleetRow) => `${node.id}/${gpu?.id ?? ''}`;
const groupOf = ({ node }: FleetRow) => node.id;
const hrefOf = ({ node }: FleetRow) => `/fleet/${node.id}${search({ tab: null })}`;

/** Quick filters are shown only for clusters with at least this many nodes. */
const quickFiltersMinNodes = 10;

/** An overview of free capacity, GPU users and running work. */
export function Fleet({ nodeId }: { readonly nodeId: string | undefined }) {
  const { fleet, error } = useFleet();
  useTrends();
  const columns = fleet?.gpus.length === 0 ? columnsWithoutGpus : fleetColumns;
  const view = viewState('fleet', columns);
  if (fleet === null) return <LoadingOrError error={error} />;
  const rows = fleetRows(fleet.nodes, fleet.gpus);
  const shown = shownRows(rows, columns, view, {
    fieldsWith: fleetFields,
    groupOf,
    defaultSort: 'pc',
  });
  const nodeCount = new Set(shown.rows.map(groupOf)).size;
  const quickFilters = fleet.nodes.length < quickFiltersMinNodes ? [] : fleetQuickFilters(rows);
  const isSingleNode = fleet.nodes.length <= 1;
  const selected = nodeId === undefined ? undefined : shown.rows.find(isRowOfNode(nodeId));
  return (
    <>
      <main class="fleet">
        <div class="title">
          <h1>Fleet</h1>
          {quickFilters.some(({ filter }) => filter === view.filter) ? null : (
            <span class="muted">{plural(nodeCount, 'node')}</span>
          )}
          <span
            class="muted"
            title="Network traffic of Muster itself, summed over all online nodes"
          >
            LAN saturation {kilobits(lanTrafficOf(fleet.nodes))} kbit/s
          </span>
        </div>
        <ListBar
          name="fleet"
          columns={columns}
          example="vram>8g state:online model:4090"
          {...{ view, ...shown }}
        >
          {isSingleNode ? null : <AddNodeButton />}
        </ListBar>
        {quickFilters.length === 0 ? null : (
          <QuickFilters
            list="fleet"
            label="Quick filters"
            filters={quickFilters}
            chosen={view.filter}
          />
        )}
        {isSingleNode && view.filter === '' ? <AddNodePrompt /> : null}
        {/* On a phone, show running work first, or the node cards would push it off screen. */}
        {isNarrow.value ? <RunningNow rowsMax={3} /> : null}
        {shown.rows.length === 0 && view.filter !== '' ? (
          <Empty title="No nodes match the filter" />
        ) : isNarrow.value ? (
          <NodeCards rows={shown.rows} hrefOf={hrefOf} />
        ) : (
          <Table
            label="Fleet"
            columns={columns}
            rows={shown.rows}
            classOf={({ node }) => `edge-${node.state}`}
            selected={selected === undefined ? undefined : keyOf(selected)}
            {...{ view, keyOf, groupOf, hrefOf }}
          />
        )}
        {isNarrow.value ? null : <RunningNow rowsMax={8} />}
      </main>
      {nodeId === undefined ? null : <NodePanel key={nodeId} nodeId={nodeId} />}
    </>
  );
}

/** A prompt to add a second node, shown in single-node clusters. */
function AddNodePrompt() {
  return (
    <section class="box verdict" aria-label="Add a second node">
      <span>
        <b>This cluster has only one node.</b> To add another machine, run one command on it to
        install Muster and join.
      </span>
      <AddNodeButton isPrimary />
    </section>
  );
}

function isRowOfNode(nodeId: string): (row: FleetRow) => boolean {
  return ({ node }) => node.id === nodeId || node.name === nodeId;
}

/** Running job arrays with their progress, followed by the newest running tasks. */
function RunningNow({ rowsMax }: { readonly rowsMax: number }) {
  const groups = useLive('running groups', async (abort) => {
    const { items } = await request('GET /groups', { page_size: 20 }, { signal: abort });
    return items.filter(({ running }) => running > 0);
  }).data.value;
  const { data } = useTaskPage(
    { state: 'assigned,running', group: 'none' },
    { page: 1, pageSize: 8 },
  );
  if (groups === null || data === null) return null;
  const shownGroups = groups.slice(0, rowsMax);
  const tasks = data.items.slice(0, rowsMax - shownGroups.length);
  const hidden = groups.length - shownGroups.length + data.pagination.total_items - tasks.length;
  return (
    <section class="rows runs" aria-labelledby="runs-now">
      <h2 id="runs-now">Running now</h2>
      {groups.length + data.items.length === 0 ? (
        <p class="muted">
          No running tasks. <a href="/tasks/new">Submit a task</a>
        </p>
      ) : null}
      <ul>
        {shownGroups.map((group) => (
          <li key={group.id}>
            <a href={groupHref(group.id)}>{sanitise(group.name ?? group.id)}</a>
            <span>
              <GroupProgress group={group} />
            </span>
            <span class="muted">
              {group.remaining_ms === null ? '' : `${duration(group.remaining_ms)} left`}
            </span>
          </li>
        ))}
        {tasks.map((task) => (
          <li key={task.id}>
            <a href={`/tasks/${task.id}`}>{titleOf(task)}</a>
            <span>
              {task.state === 'running' ? null : <State state={task.state} />}{' '}
              {task.node === null ? null : sanitise(task.node)}{' '}
              <span class="muted">{sanitise(ownerName(task.owner))}</span>{' '}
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
