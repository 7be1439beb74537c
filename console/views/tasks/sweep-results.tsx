/** The results of all job arrays of one name, as a plot and a table. It appears once an item has figures. */

import { useSignal } from '@preact/signals';
import { ArrowDown, ArrowUp } from 'lucide-preact';
import type { JSX } from 'preact';
import { useRef } from 'preact/hooks';
import type { SweepTableView } from '../../../src/client/client.ts';
import { readWholeTable } from '../../../src/client/sweep-table.ts';
import {
  cellText,
  shownColumns,
  titleOf,
  totalsText,
} from '../../../src/core/tasks/sweeps/model/column-text.ts';
import { toCsv } from '../../../src/lib/csv.ts';
import { request } from '../../api/api.ts';
import { download } from '../../api/files.ts';
import { useLive } from '../../api/live.ts';
import { query, setQuery } from '../../api/location.ts';
import { useAction } from '../../api/use-action.ts';
import { ErrorMessage } from '../../components/feedback.tsx';
import { FilterBox } from '../../components/list-bar.tsx';
import { State } from '../../components/state.tsx';
import { count, plural, sanitise } from '../../model/format.ts';
import { SweepPlot } from './sweep-plot.tsx';
import './sweep-results.css';

/** The rows that the page loads. Sorting, filters, totals and the export cover all rows. */
const loadedRowsMax = 2000;
const rowsPerStep = 20;

interface Props {
  readonly id: string;
  readonly pollMs: number;
  readonly isEnded: boolean;
}

export function SweepResults({ id, pollMs, isEnded }: Props): JSX.Element | null {
  const filter = query.value.get('where') ?? '';
  const selection = {
    id,
    same_name: true,
    filter: filter.trim(),
    sort: query.value.get('order') ?? '',
  };
  const { data, error } = useLive(
    JSON.stringify([selection, isEnded]),
    (signal) =>
      request('GET /arrays/:id/table', { ...selection, limit: loadedRowsMax }, { signal }),
    pollMs,
  );
  // The rows stay while the user types a filter.
  const latest = useRef<SweepTableView | null>(null);
  const table = data.value ?? latest.current;
  latest.current = table;
  const { error: exportError, isBusy, run } = useAction();
  const figure = table?.columns.find(({ kind }) => kind === 'figure');
  if (figure === undefined && filter === '' && selection.sort === '') return null;
  const exportCsv = async (): Promise<void> => {
    const { columns, rows } = await readWholeTable((offset) =>
      request('GET /arrays/:id/table', { ...selection, offset }),
    );
    download(
      `muster-${id}.csv`,
      'text/csv',
      toCsv(
        columns.map(({ name }) => name),
        rows,
      ),
    );
  };
  return (
    <section class="card sweep-results" aria-label="Results">
      <div class="line-of">
        <h2>Results</h2>
        <FilterBox
          text={filter}
          example={`${sanitise(figure?.name ?? 'auc')}>0.8`}
          problem={error.value?.message ?? null}
          onInput={(text) => setQuery({ where: text })}
        />
        <button
          type="button"
          disabled={isBusy || error.value !== null}
          onClick={() => void run(exportCsv)}
        >
          Export CSV
        </button>
      </div>
      <ErrorMessage error={exportError} />
      {table && <SweepPlot table={table} />}
      {table && <Rows table={table} sort={selection.sort} />}
    </section>
  );
}

function Rows({
  table,
  sort,
}: {
  readonly table: SweepTableView;
  readonly sort: string;
}): JSX.Element {
  const { rows, total, totals, arrays } = table;
  const shownCount = useSignal(rowsPerStep);
  const columns = shownColumns(table.columns, rows);
  const taskAt = table.columns.findIndex(({ name }) => name === 'task_id');
  const classOf = ({ kind, unit }: (typeof columns)[number]): string =>
    unit || kind === 'figure' ? 'number' : '';
  return (
    <>
      <div class="table" tabIndex={0}>
        <table aria-label="Runs">
          <thead>
            <tr>
              {columns.map((column) => {
                const { name, kind } = column;
                const order =
                  sort === name ? 'ascending' : sort === `-${name}` ? 'descending' : 'none';
                const isDescending = order === 'none' ? kind === 'figure' : order === 'ascending';
                return (
                  <th key={name} scope="col" class={classOf(column)} aria-sort={order}>
                    <button
                      type="button"
                      onClick={() => setQuery({ order: isDescending ? `-${name}` : name })}
                    >
                      {sanitise(titleOf(column))}
                      {order === 'ascending' && <ArrowUp aria-hidden="true" />}
                      {order === 'descending' && <ArrowDown aria-hidden="true" />}
                    </button>
                  </th>
                );
              })}
            </tr>
          </thead>
          <tbody>
            {rows.slice(0, shownCount.value).map((row) => (
              <tr key={row[0]}>
                {columns.map((column) => {
                  const text = sanitise(cellText(column, row[column.at]));
                  return (
                    <td
                      key={column.name}
                      class={classOf(column)}
                      data-title={sanitise(titleOf(column))}
                    >
                      {column.name === 'id' ? (
                        <a href={`/tasks/${row[taskAt]}`}>{text}</a>
                      ) : column.name === 'state' ? (
                        <State state={text} />
                      ) : (
                        text
                      )}
                    </td>
                  );
                })}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      <p class="muted">
        {plural(total, 'item')}
        {arrays.length > 1 && ` of ${arrays.length} job arrays`}: {totalsText(totals)}.
        {total > rows.length && ` The plot and the table have the first ${count(rows.length)}.`}{' '}
        {rows.length > shownCount.value && (
          <button type="button" class="small" onClick={() => (shownCount.value *= 5)}>
            Show more
          </button>
        )}
      </p>
    </>
  );
}
