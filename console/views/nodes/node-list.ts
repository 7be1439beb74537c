/** The data of the Allocation and Hardware tabs. */
import {
  filterFields,
  type NodeListName,
  nodeListColumns,
} from '../../../src/core/nodes/inventory/model/node-columns.ts';
import { parseTerms } from '../../../src/lib/filter.ts';
import { mostSimilar } from '../../../src/lib/suggestions.ts';
import { readNodePage, useNodePage } from '../../api/live-tables.ts';
import { currentPage, pageSize } from '../../components/pages.tsx';
import { useLatest, useListQuery, type ViewState } from '../../components/view-state.ts';
import { allPages } from '../../model/rows.ts';

/** Subscribes to the page that the view and the URL select. `problem` is an error in the filter. */
export function useNodeList(list: NodeListName, view: ViewState) {
  const { query, problem } = useListQuery(view, filterFields(nodeListColumns[list], view.filter));
  const input = { list, ...query, page_size: pageSize };
  const { data, error } = useNodePage({ ...input, page: currentPage() });
  const allRows = async () => {
    const byNode = await allPages(async (page) => {
      const { rows = [], totals } = (await readNodePage({ ...input, page })) ?? {};
      const items = [...Map.groupBy(rows, ({ node }) => node).values()];
      return { items, total: totals?.total_items ?? 0 };
    });
    return byNode.flat();
  };
  const hint = data?.nodes.length === 0 ? labelHint(list, view.filter) : null;
  return { data: useLatest(data), error, problem: problem ?? hint, allRows };
}

/** A filter reads an unknown field as a label, so a misspelt column matches nothing. */
function labelHint(list: NodeListName, filter: string): string | null {
  const known = Object.keys(filterFields(nodeListColumns[list], ''));
  const { field } = parseTerms(filter).find((it) => it.field && !known.includes(it.field)) ?? {};
  if (!field) return null;
  const similar = mostSimilar(field, known);
  const advice = similar ? `did you mean ${similar}?` : `the fields are ${known.join(', ')}`;
  return `${field} is not a field, so it is read as a label; ${advice}`;
}

/** Subscribes to the first nodes whose name contains `text`, for suggestions and selection lists. */
export function useNodesNamed(text: string, filter = '') {
  const name = text.replaceAll('"', '').trim().slice(0, 128);
  return useLatest(useNodePage({ filter: `${filter} name:"${name}"`, page_size: pageSize }).data);
}
