/** The Hardware tab of the Nodes page. */
import { sortRows } from '../../../src/lib/list-query.ts';
import { type HardwareRow, useNodeTotals } from '../../api/live-tables.ts';
import { Empty, ErrorMessage, LoadingOrError } from '../../components/feedback.tsx';
import { ListBar, QuickFilters } from '../../components/list-bar.tsx';
import { Pages } from '../../components/pages.tsx';
import { isNarrow, Table } from '../../components/table.tsx';
import { viewState } from '../../components/view-state.ts';
import { byteRate, plural } from '../../model/format.ts';
import { SectionTabs } from '../navigation.tsx';
import { columnsWithoutGpus, hardwareColumns } from './hardware-columns.tsx';
import { hardwareQuickFilters } from './hardware-row.ts';
import { AddNodeButton } from './invite.tsx';
import { NodeCards } from './node-cards.tsx';
import { useNodeList } from './node-list.ts';

const keyOf = ({ node, gpu }: HardwareRow) => `${node.id}/${gpu?.id ?? ''}`;
const groupOf = ({ node }: HardwareRow) => node.id;
const hrefOf = ({ node }: HardwareRow) => `/nodes/${node.id}`;

/** Quick filters are shown only for clusters with at least this many nodes. */
const quickFiltersMinNodes = 10;

/** The measurements of each node, with one row per GPU. */
export function Hardware() {
  const columns = useNodeTotals()?.totals.gpus === 0 ? columnsWithoutGpus : hardwareColumns;
  const view = viewState('hardware', columns);
  const { data, error, problem, allRows } = useNodeList('hardware', view);
  if (data === null) return <LoadingOrError error={error} />;
  const { totals } = data;
  // The controller keeps the GPUs of a node together, which hides the order of a GPU's column.
  const column = columns.find(({ key }) => key === view.sort);
  const inOrder = (all: readonly HardwareRow[]) =>
    column ? sortRows(all, (row) => column.value(row), view.isDescending) : all;
  const rows = inOrder(data.rows);
  const quickFilters = totals.nodes < quickFiltersMinNodes ? [] : hardwareQuickFilters(totals);
  return (
    <main>
      <div class="title">
        <h1>Nodes</h1>
        {quickFilters.some(({ filter }) => filter === view.filter) ? null : (
          <span class="muted">{plural(totals.total_items, 'node')}</span>
        )}
        <span
          class="muted"
          title="Received and sent by all online machines. Traffic between two of them counts at both ends."
        >
          Network traffic: {byteRate(totals.network_bytes_per_s)}
        </span>
        <AddNodeButton isPrimary />
      </div>
      <SectionTabs />
      <ListBar
        name="hardware"
        columns={columns}
        example="vram>8g state:online model:4090"
        view={view}
        allRows={async () => inOrder(await allRows())}
        problem={problem}
      >
        {quickFilters.length === 0 ? null : (
          <QuickFilters
            list="hardware"
            label="Quick filters"
            filters={quickFilters}
            chosen={view.filter}
          />
        )}
      </ListBar>
      <ErrorMessage error={error} />
      {rows.length === 0 && view.filter !== '' ? (
        <Empty title="No nodes match the filter" />
      ) : isNarrow.value ? (
        <NodeCards rows={rows} hrefOf={hrefOf} />
      ) : (
        <Table
          label="Hardware"
          columns={columns}
          rows={rows}
          classOf={({ node }) => `edge-${node.state}`}
          view={view}
          keyOf={keyOf}
          groupOf={groupOf}
          hrefOf={hrefOf}
        />
      )}
      <Pages total={totals.total_items} />
    </main>
  );
}
