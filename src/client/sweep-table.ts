/** Reads all rows of a sweep's table, which can take several responses. */

import type { SweepTableView } from '../core/tasks/sweeps/api.ts';

/** @param readFrom Requests `GET /arrays/:id/table` with this offset. */
export async function readWholeTable(
  readFrom: (offset: number) => Promise<SweepTableView>,
): Promise<SweepTableView> {
  let table = await readFrom(0);
  while (table.rows.length < table.total) {
    const next = await readFrom(table.rows.length);
    // The table of a running job array can gain a column meanwhile.
    table =
      next.columns.length === table.columns.length
        ? { ...next, rows: [...table.rows, ...next.rows] }
        : await readFrom(0);
  }
  return table;
}
