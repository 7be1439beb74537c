/** The filter, sort order and visible columns of a table. */
import { useRef } from 'preact/hooks';
import { type Fields, parseFilter } from '../../src/lib/filter.ts';
import { parseListFilter, sortRows } from '../../src/lib/list-query.ts';
import { query, setQuery } from '../api/location.ts';
import { readPreference, savePreference } from '../api/preferences.ts';

/**
 * A table's view settings. They are stored in the URL; sort order and columns are also saved in
 * localStorage as defaults.
 */
export interface ViewState {
  readonly filter: string;
  /** Key of the sort column. */
  readonly sort: string | null;
  readonly isDescending: boolean;
  /** Keys of the visible columns. */
  readonly columns: readonly string[];
  /** Serialises the settings as a query string, without the leading `?`. */
  query(): string;
  setFilter(text: string): void;
  sortBy(key: string): void;
  toggleColumn(key: string): void;
}

/** The fields of a table column that determine filtering, sorting and visibility. */
interface ViewColumn<Row> {
  readonly key: string;
  readonly isHiddenByDefault?: boolean;
  value(row: Row): string | number | null;
}

export function viewState<Row>(name: string, all: readonly ViewColumn<Row>[]): ViewState {
  const getSetting = (setting: string) =>
    query.value.get(setting) ?? readPreference(`${name}.${setting}`);
  const setSetting = (setting: string, value: string) => {
    savePreference(`${name}.${setting}`, value);
    setQuery({ [setting]: value });
  };
  const defaultColumns = all
    .filter(({ isHiddenByDefault }) => isHiddenByDefault !== true)
    .map(({ key }) => key);
  const known = new Set(all.map(({ key }) => key));
  const requested = (getSetting('columns') ?? '').split(',').filter((key) => known.has(key));
  const columns = requested.length === 0 ? defaultColumns : requested;
  const sort = getSetting('sort') ?? '';
  const sortKey = sort.replace(/^-/, '');
  const filter = query.value.get('q') ?? '';
  return {
    filter,
    query: () =>
      new URLSearchParams({
        ...(filter !== '' && { q: filter }),
        ...(known.has(sortKey) && { sort }),
        columns: columns.join(','),
      }).toString(),
    sort: known.has(sortKey) ? sortKey : null,
    isDescending: sort.startsWith('-'),
    columns,
    // Changing the filter returns to the first page.
    setFilter: (text) => setQuery({ q: text, page: null }),
    sortBy: (key) => {
      // The third click returns to the list's own order.
      setSetting('sort', sort === key ? `-${key}` : sort === `-${key}` ? '' : key);
      setQuery({ page: null });
    },
    toggleColumn: (key) => {
      const next = columns.includes(key)
        ? columns.filter((other) => other !== key)
        : all
            .map((column) => column.key)
            .filter((other) => other === key || columns.includes(other));
      if (next.length > 0) setSetting('columns', next.join(','));
    },
  };
}

/** Applies the view's filter and sort order to the rows. */
export function shownRows<Row>(
  rows: readonly Row[],
  columns: readonly Pick<ViewColumn<Row>, 'key' | 'value'>[],
  view: ViewState,
  options: {
    /** Key of the default sort column. */
    readonly defaultSort: string;
  },
): { readonly rows: readonly Row[]; readonly problem: string | null } {
  const fields = Object.fromEntries(columns.map((column) => [column.key, column.value]));
  const filter = parseFilter(view.filter, fields);
  const matching = filter.ok ? rows.filter(filter.matches) : rows;
  const sort = view.sort ?? options.defaultSort;
  const column = columns.find(({ key }) => key === sort);
  const sorted =
    column === undefined
      ? matching
      : sortRows(matching, (row) => column.value(row), view.isDescending);
  return { rows: sorted, problem: filter.ok ? null : filter.problem };
}

/** The view's sort order as a parameter for the server. */
export function sortOf({ sort, isDescending }: ViewState): { readonly sort?: string } {
  return sort === null ? {} : { sort: `${isDescending ? '-' : ''}${sort}` };
}

/**
 * Returns the view's filter and sort order as parameters for the server. While the filter has a
 * syntax error, the last valid filter is used, so that the list stays while the user is typing.
 */
export function useListQuery<Row>(view: ViewState, fields: Fields<Row>) {
  const parsed = parseListFilter(view.filter, fields);
  const filter = useRef('');
  if (parsed.ok) filter.current = view.filter;
  return {
    query: { ...(filter.current !== '' && { filter: filter.current }), ...sortOf(view) },
    problem: parsed.ok ? null : parsed.problem,
  };
}

/**
 * Returns the latest value that was not null. A list uses it to keep its rows, and the focus in its
 * filter box, while the result of a new query loads.
 */
export function useLatest<Value>(value: Value | null): Value | null {
  const latest = useRef(value);
  latest.current = value ?? latest.current;
  return latest.current;
}
