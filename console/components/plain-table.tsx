/** A simple table for short lists, without sorting or virtual scrolling. */
import type { ComponentChildren, JSX } from 'preact';
import { count } from '../model/format.ts';

/** Maximum number of rows shown. The CLI and the API return the full list. */
const rowsMax = 500;

export interface PlainColumn<Row> {
  readonly title: string;
  /** The text may have long words, such as ids, so it can wrap anywhere. */
  readonly isLong?: boolean;
  readonly cell: (row: Row) => ComponentChildren;
  /** The column's cell in a last row of totals. */
  readonly total?: string;
}

/**
 * A short list with optional actions at the end of each row. On a phone, rows are shown as cards.
 */
export function PlainTable<Row>({
  label,
  columns,
  rows,
  keyOf,
  actions,
  empty = null,
}: {
  readonly label: string;
  readonly columns: readonly PlainColumn<Row>[];
  readonly rows: readonly Row[];
  readonly keyOf: (row: Row) => string;
  readonly actions?: (row: Row) => ComponentChildren;
  /** Shown instead of the table when there are no rows. */
  readonly empty?: JSX.Element | null;
}) {
  if (rows.length === 0) return empty;
  return (
    <div class="table plain-rows" tabIndex={0}>
      <table aria-label={label}>
        <thead>
          <tr>
            {columns.map(({ title }) => (
              <th key={title} scope="col">
                {title}
              </th>
            ))}
            {actions === undefined ? null : (
              <th scope="col">
                <span class="visually-hidden">Actions</span>
              </th>
            )}
          </tr>
        </thead>
        <tbody>
          {rows.slice(0, rowsMax).map((row) => (
            <tr key={keyOf(row)}>
              {columns.map((column) => (
                <Cell key={column.title} column={column} row={row} />
              ))}
              {actions === undefined ? null : <td class="actions">{actions(row)}</td>}
            </tr>
          ))}
        </tbody>
        {columns.some(({ total }) => total !== undefined) && (
          <tfoot>
            <tr>
              {columns.map(({ title, total }) => (
                <td key={title} data-title={title}>
                  <b>{total}</b>
                </td>
              ))}
            </tr>
          </tfoot>
        )}
      </table>
      {rows.length > rowsMax ? (
        <p class="muted">
          {count(rows.length - rowsMax)} more not shown. Use the CLI to see the full list.
        </p>
      ) : null}
    </div>
  );
}

/** Text up to this length, such as a size or a date, is never wrapped. */
const shortLengthMax = 12;

function Cell<Row>({ column, row }: { readonly column: PlainColumn<Row>; readonly row: Row }) {
  const content = column.cell(row);
  const isShort = typeof content === 'string' && content.length <= shortLengthMax;
  return (
    <td data-title={column.title} class={isShort ? 'short' : column.isLong ? 'long' : undefined}>
      {/* On a phone, the cell is a flex container with two items: its title and this element. */}
      <div>{content}</div>
    </td>
  );
}
