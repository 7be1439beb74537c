/** The data of the Allocation and Hardware tabs. */
import {
  filterFields,
  type NodeListName,
  nodeListColumns,
} from '../../../src/core/nodes/inventory/model/node-columns.ts';
import { useNodePage } from '../../api/live-tables.ts';
import { currentPage, pageSize } from '../../components/pages.tsx';
import { useLatest, useListQuery, type ViewState } from '../../components/view-state.ts';

/** Subscribes to the page that the view and the URL select. `problem` is an error in the filter. */
export function useNodeList(list: NodeListName, view: ViewState) {
  const { query, problem } = useListQuery(view, filterFields(nodeListColumns[list], view.filter));
  const { data, error } = useNodePage({ list, ...query, page: currentPage(), page_size: pageSize });
  return { data: useLatest(data), error, problem };
}

/** Subscribes to the first nodes whose name contains `text`, for suggestions and selection lists. */
export function useNodesNamed(text: string, filter = '') {
  const name = text.replaceAll('"', '').trim().slice(0, 128);
  return useLatest(useNodePage({ filter: `${filter} name:"${name}"`, page_size: pageSize }).data);
}
