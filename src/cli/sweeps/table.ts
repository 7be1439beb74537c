/** Prints the items of a job array as a table, with their values, figures and resource usage. */

import { readWholeTable } from '../../client/sweep-table.ts';
import type { JobArrayView } from '../../core/tasks/arrays/api.ts';
import type { SweepTableView } from '../../core/tasks/sweeps/api.ts';
import {
  cellText,
  shownColumns,
  titleOf,
  totalsText,
} from '../../core/tasks/sweeps/model/column-text.ts';
import { shellWords } from '../../lib/command-text.ts';
import { counted } from '../../lib/counted-names.ts';
import { printable } from '../../lib/printable.ts';
import { type Cli, commandName } from '../cli.ts';
import type { Column } from '../render/column.ts';
import type { TableOptions } from './table-options.ts';

type Row = SweepTableView['rows'][number];

/** The number of rows below the details of a job array. */
const previewRows = 10;
/** The totals need every row, which a look at the progress of a large batch should not wait for. */
const previewedItemsMax = 5000;

function columnOf(column: SweepTableView['columns'][number], at: number): Column<Row> {
  const { name, kind, unit } = column;
  return {
    key: printable(name),
    title: printable(titleOf(column)),
    value: (row) => row[at] ?? null,
    text: (row) => cellText(column, row[at]),
    align: unit !== undefined || kind === 'figure' ? 'right' : 'left',
    mayShrink: kind === 'parameter',
    isDroppable: kind === 'run' && name !== 'id' && name !== 'state',
  };
}

const idOf = ([id]: Row): string => String(id);

async function printForPeople(
  cli: Cli,
  { columns, rows, total, totals, arrays }: SweepTableView,
): Promise<void> {
  const shown = shownColumns(columns, rows).map((column) => columnOf(column, column.at));
  await cli.showList({ id: idOf, columns: shown }, rows, 'no item matches');
  if (total === 0) return;
  const sweeps = arrays.length > 1 ? ` of ${arrays.length} job arrays` : '';
  await cli.out.write(`${counted(total, 'item')}${sweeps}: ${totalsText(totals)}\n`);
}

/** @param typed If it is the name of the job array, the table has all job arrays of that name. */
const selectionOf = ({ id, name }: JobArrayView, typed: string) => ({
  id,
  same_name: typed === name && typed !== id,
});

export async function showTable(
  cli: Cli,
  array: JobArrayView,
  typed: string,
  { sort = '', filter = [] }: TableOptions,
): Promise<void> {
  const query = { ...selectionOf(array, typed), filter: filter.join(','), sort };
  const table = await readWholeTable((offset) =>
    cli.request('GET /arrays/:id/table', { ...query, offset }),
  );
  const { columns, rows } = table;
  const recordOf = (row: Row): object =>
    Object.fromEntries(columns.map(({ name }, at) => [name, row[at]]));
  if (cli.isForPeople) await printForPeople(cli, table);
  else if (cli.format === 'json' && !cli.quiet) await cli.writeJson(rows.map(recordOf));
  else await cli.showList({ id: idOf, columns: columns.map(columnOf) }, rows, '');
}

/** Prints the first rows below the details of a job array. */
export async function showPreview(cli: Cli, array: JobArrayView, typed: string): Promise<void> {
  const hint = `muster: to see all rows, run: ${commandName()} show ${shellWords([typed])} --table`;
  if (array.count > previewedItemsMax) return await cli.note(hint);
  const query = { ...selectionOf(array, typed), limit: previewRows };
  const table = await cli.request('GET /arrays/:id/table', query);
  if (table.total === 0) return;
  await cli.out.write('\n');
  await printForPeople(cli, table);
  if (table.total > table.rows.length) await cli.note(hint);
}
