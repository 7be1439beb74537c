/** The Hardware tab of the Nodes page. */
import { useFleet, useTrends } from '../api/live-tables.ts';
import { search } from '../api/location.ts';
import { Empty, LoadingOrError } from '../components/feedback.tsx';
import { ListBar, QuickFilters } from '../components/list-bar.tsx';
import { isNarrow, Table } from '../components/table.tsx';
import { shownRows, viewState } from '../components/view-state.ts';
import { kilobits, plural } from '../model/format.ts';
import { columnsWithoutGpus, fleetColumns } from './fleet-columns.tsx';
import {
  type FleetRow,
  fleetFields,
  fleetQuickFilters,
  fleetRows,
  lanTrafficOf,
} from './fleet-row.ts';
import { AddNodeButton } from './invite.tsx';
import { NodeCards } from './node-cards.tsx';
import { NodePanel } from './node-panel.tsx';
import { NodeTabs } from './node-tabs.tsx';

const keyOf = ({ node, gpu }: FleetRow) => `${node.id}/${gpu?.id ?? ''}`;
const groupOf = ({ node }: FleetRow) => node.id;
const hrefOf = ({ node }: FleetRow) => `/hardware/${node.id}${search({ tab: null })}`;

/** Quick filters are shown only for clusters with at least this many nodes. */
const quickFiltersMinNodes = 10;

/** The measurements of each node, with one row per GPU. */
export function Hardware({ nodeId }: { readonly nodeId: string | undefined }) {
  const { fleet, error } = useFleet();
  useTrends();
  const columns = fleet?.gpus.length === 0 ? columnsWithoutGpus : fleetColumns;
  const view = viewState('hardware', columns);
  if (fleet === null) return <LoadingOrError error={error} />;
  const rows = fleetRows(fleet.nodes, fleet.gpus);
  const shown = shownRows(rows, columns, view, {
    fieldsWith: fleetFields,
    groupOf,
    defaultSort: 'pc',
  });
  const nodeCount = new Set(shown.rows.map(groupOf)).size;
  const quickFilters = fleet.nodes.length < quickFiltersMinNodes ? [] : fleetQuickFilters(rows);
  const selected = nodeId === undefined ? undefined : shown.rows.find(isRowOfNode(nodeId));
  return (
    <>
      <main>
        <div class="title">
          <h1>Nodes</h1>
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
        <NodeTabs />
        <ListBar
          name="hardware"
          columns={columns}
          example="vram>8g state:online model:4090"
          {...{ view, ...shown }}
        >
          <AddNodeButton />
        </ListBar>
        {quickFilters.length === 0 ? null : (
          <QuickFilters
            list="hardware"
            label="Quick filters"
            filters={quickFilters}
            chosen={view.filter}
          />
        )}
        {shown.rows.length === 0 && view.filter !== '' ? (
          <Empty title="No nodes match the filter" />
        ) : isNarrow.value ? (
          <NodeCards rows={shown.rows} hrefOf={hrefOf} />
        ) : (
          <Table
            label="Hardware"
            columns={columns}
            rows={shown.rows}
            classOf={({ node }) => `edge-${node.state}`}
            selected={selected === undefined ? undefined : keyOf(selected)}
            {...{ view, keyOf, groupOf, hrefOf }}
          />
        )}
      </main>
      {nodeId === undefined ? null : <NodePanel key={nodeId} nodeId={nodeId} />}
    </>
  );
}

function isRowOfNode(nodeId: string): (row: FleetRow) => boolean {
  return ({ node }) => node.id === nodeId || node.name === nodeId;
}
