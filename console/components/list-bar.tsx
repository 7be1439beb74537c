/** The toolbar above a list, and its quick filters. */

import { useSignal } from '@preact/signals';
import { X } from 'lucide-preact';
import type { ComponentChildren } from 'preact';
import { toCsv } from '../../src/lib/csv.ts';
import { download } from '../api/files.ts';
import { search } from '../api/location.ts';
import { readPreference, savePreference } from '../api/preferences.ts';
import { useAction } from '../api/use-action.ts';
import { count, sanitise } from '../model/format.ts';
import { parseViews, type SavedView, withView } from '../model/saved-views.ts';
import { ErrorMessage } from './feedback.tsx';
import type { Column } from './table.tsx';
import type { ViewState } from './view-state.ts';

/** A list's toolbar: quick filters, filter, saved views, column picker and CSV export. */
export function ListBar<Row>({
  name,
  view,
  columns,
  allRows,
  example,
  problem,
  children,
}: {
  /** Name of the list, used in its URL and in the name of the exported file. */
  readonly name: string;
  readonly view: ViewState;
  readonly columns: readonly Column<Row>[];
  /** Returns the filtered and sorted rows of all pages. */
  readonly allRows: () => Promise<readonly Row[]>;
  readonly example: string;
  /** Syntax error in the filter; null if it is valid. */
  readonly problem: string | null;
  readonly children?: ComponentChildren;
}) {
  const { error, isBusy, run } = useAction();
  return (
    <div class="list-bar">
      {children}
      <FilterBox
        text={view.filter}
        onInput={(text) => view.setFilter(text)}
        example={example}
        problem={problem}
      />
      <ViewsMenu key={name} list={name} view={view} />
      <ColumnMenu view={view} columns={columns} />
      <button
        type="button"
        class="wide"
        disabled={isBusy || problem !== null}
        onClick={() => void run(async () => exportCsv(name, view, columns, await allRows()))}
        title="Export all matching rows as CSV"
      >
        CSV
      </button>
      <ErrorMessage error={error} />
    </div>
  );
}

/** The filter input of a list, which the `/` key focuses. */
export function FilterBox({
  text,
  example,
  problem,
  onInput,
}: {
  readonly text: string;
  readonly example: string;
  readonly problem: string | null;
  readonly onInput: (text: string) => void;
}) {
  return (
    <div class="filter">
      <input
        id="filter"
        type="search"
        value={text}
        placeholder={example}
        aria-label={`Filter, for example ${example}`}
        aria-invalid={problem !== null}
        aria-describedby="filter-problem"
        spellcheck={false}
        autocomplete="off"
        onInput={(event) => onInput(event.currentTarget.value)}
        onKeyDown={(event) => {
          if (event.key === 'Escape' || event.key === 'Enter') event.currentTarget.blur();
        }}
      />
      <span id="filter-problem" class="warning" role="status">
        {problem ?? ''}
      </span>
    </div>
  );
}

function ColumnMenu<Row>({
  view,
  columns,
}: {
  readonly view: ViewState;
  readonly columns: readonly Column<Row>[];
}) {
  return (
    <details class="menu wide">
      <summary>Columns</summary>
      <div class="menu-body">
        {columns.map(({ key, title }) => (
          <label key={key}>
            <input
              type="checkbox"
              checked={view.columns.includes(key)}
              onChange={() => view.toggleColumn(key)}
            />{' '}
            {title}
          </label>
        ))}
      </div>
    </details>
  );
}

function exportCsv<Row>(
  name: string,
  view: ViewState,
  columns: readonly Column<Row>[],
  rows: readonly Row[],
): void {
  const shown = columns.filter(({ key }) => view.columns.includes(key));
  const header = shown.map(({ key, exportedAs }) => exportedAs ?? key);
  const cells = rows.map((row) => shown.map((column) => column.value(row)));
  download(`muster-${name}.csv`, 'text/csv', toCsv(header, cells));
}

/** Menu of saved views. A view is a named query string, stored in this browser. */
function ViewsMenu({ list, view }: { readonly list: string; readonly view: ViewState }) {
  const storageKey = `${list}.views`;
  const views = useSignal(parseViews(readPreference(storageKey)));
  const name = useSignal('');
  const store = (next: readonly SavedView[]) => {
    views.value = next;
    savePreference(storageKey, next.length === 0 ? '' : JSON.stringify(next));
  };
  const add = (event: Event) => {
    event.preventDefault();
    store(withView(views.value, { name: name.value, query: view.query() }));
    name.value = '';
  };
  return (
    <details class="menu wide">
      <summary>Views</summary>
      <div class="menu-body">
        {views.value.length === 0 ? (
          <p class="muted">Save the current filter, sort order and columns as a view.</p>
        ) : (
          <ul class="plain saved">
            {views.value.map((saved) => (
              <li key={saved.name}>
                <a href={`/${list}?${saved.query}`}>{sanitise(saved.name)}</a>
                <button
                  type="button"
                  class="close"
                  aria-label={`Delete view ${sanitise(saved.name)}`}
                  onClick={() => store(views.value.filter((other) => other.name !== saved.name))}
                >
                  <X aria-hidden="true" />
                </button>
              </li>
            ))}
          </ul>
        )}
        <form class="inline" onSubmit={add}>
          <input
            aria-label="View name"
            placeholder="name"
            maxLength={40}
            required
            value={name}
            onInput={(event) => {
              name.value = event.currentTarget.value;
            }}
          />
          <button type="submit">Save</button>
        </form>
      </div>
    </details>
  );
}

export interface QuickFilter {
  readonly label: string;
  readonly filter: string;
  /** Number of matching rows; null while loading. */
  readonly found: number | null;
}

/** Links to common filters, each with its number of matches. */
export function QuickFilters({
  list,
  label,
  filters,
  chosen,
}: {
  /** Name of the list in its URL. */
  readonly list: string;
  readonly label: string;
  readonly filters: readonly QuickFilter[];
  readonly chosen: string;
}) {
  return (
    <nav class="segmented" aria-label={label}>
      {filters.map(({ filter, label: name, found }) => (
        <a
          key={name}
          href={`/${list}${search({ q: filter, page: null })}`}
          aria-current={chosen === filter}
        >
          {name}
          {found !== null && <span class="muted"> {count(found)}</span>}
        </a>
      ))}
    </nav>
  );
}
