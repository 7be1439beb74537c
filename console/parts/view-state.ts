import { type Fields, parseFilter } from '../../src/lib/filter.ts';
import { query, setQuery } from '../api/location.ts';
import { readSaved, save } from '../api/saved.ts';
import { sortRows } from '../pure/rows.ts';

/** How a table is shown: in the address, and as a default in this browser. */
export interface ViewState {
  readonly filter: string;
  /** Key of a column. */
  readonly sort: string | null;
  readonly isDescending: boolean;
  /** Keys of the columns that are shown. */
  readonly columns: readonly string[];
  /** All of it as the query of an address, without `?`. */
  query(): string;
  setFilter(text: string): void;
  sortBy(key: string): void;
  toggleColumn(key: string): void;
}

/** The fields of a table column that determine filtering, sorting and visibility. */
interface ViewColumn<Row> {
  readonly key: string;
  readonly isExtra?: boolean;
  value(row: Row): string | number | null;
}

export function viewState<Row>(name: string, all: readonly ViewColumn<Row>[]): ViewState {
  const chosen = (part: string) => query.value.get(part) ?? readSaved(`${name}.${part}`);
  const choose = (part: string, value: string) => {
    save(`${name}.${part}`, value);
    setQuery({ [part]: value });
  };
  const usual = all.filter(({ isExtra }) => isExtra !== true).map(({ key }) => key);
  const known = new Set(all.map(({ key }) => key));
  const wanted = (chosen('columns') ?? '').split(',').filter((key) => known.has(key));
  const columns = wanted.length === 0 ? usual : wanted;
  const sort = chosen('sort') ?? '';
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
    // What it finds begins on its first page.
    setFilter: (text) => setQuery({ q: text, page: null }),
    sortBy: (key) => choose('sort', sort === key ? `-${key}` : key),
    toggleColumn: (key) => {
      const next = columns.includes(key)
        ? columns.filter((other) => other !== key)
        : all
            .map((column) => column.key)
            .filter((other) => other === key || columns.includes(other));
      if (next.length > 0) choose('columns', next.join(','));
    },
  };
}

/** The rows that the filter lets through, in the order that was chosen. */
export function shownRows<Row>(
  rows: readonly Row[],
  columns: readonly Pick<ViewColumn<Row>, 'key' | 'value'>[],
  view: ViewState,
  options: {
    /** What this filter can find, with the columns; default: these alone. */
    readonly fieldsWith?: (columns: Fields<Row>, filter: string) => Fields<Row>;
    readonly groupOf?: (row: Row) => string;
    /** Key of the column that sorts when no other does. */
    readonly usualSort: string;
  },
): { readonly rows: readonly Row[]; readonly problem: string | null } {
  const fields = Object.fromEntries(columns.map((column) => [column.key, column.value]));
  const filter = parseFilter(view.filter, options.fieldsWith?.(fields, view.filter) ?? fields);
  const found = filter.ok ? rows.filter(filter.matches) : rows;
  const sort = view.sort ?? options.usualSort;
  const column = columns.find(({ key }) => key === sort);
  const sorted =
    column === undefined
      ? found
      : sortRows(found, (row) => column.value(row), view.isDescending, options.groupOf);
  return { rows: sorted, problem: filter.ok ? null : filter.problem };
}
