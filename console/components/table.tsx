/** The main data table, with sorting, row selection and virtual scrolling. */

import { type Signal, signal, useSignal } from '@preact/signals';
import { ArrowDown, ArrowUp, TriangleAlert } from 'lucide-preact';
import type { ComponentChildren, RefObject } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { navigate } from '../api/location.ts';
import { count, sanitise } from '../model/format.ts';
import type { Level } from './state.tsx';
import type { ViewState } from './view-state.ts';

const rowHeight = 32;
/** Text up to this length is never truncated. */
const untruncatedLengthMax = 14;
/**
 * Row limit on phones. There, rows are cards of varying height, so virtual scrolling is not
 * possible.
 */
const cardsMax = 200;

interface TableProps<Row> {
  readonly label: string;
  readonly columns: readonly Column<Row>[];
  /** The rows, already filtered and sorted. */
  readonly rows: readonly Row[];
  readonly view: ViewState;
  readonly keyOf: (row: Row) => string;
  /** URL that a click on the row opens. */
  readonly hrefOf: (row: Row) => string;
  /** Adjacent rows with the same key are shown as one group. */
  readonly groupOf?: (row: Row) => string;
  /** CSS class of the row, which colours its left edge. */
  readonly classOf?: (row: Row) => string;
  /** Key of the row whose detail panel is open. */
  readonly selected?: string | undefined;
  /** Keys of the checked rows. Omit it if the table has no bulk actions. */
  readonly checkedKeys?: Signal<ReadonlySet<string>>;
}

/** A dense table that renders only the visible rows. On a phone, rows are shown as cards. */
export function Table<Row>(props: TableProps<Row>) {
  const { columns, rows, view, label, groupOf } = props;
  const container = useRef<HTMLDivElement>(null);
  const range = useVisibleRange(container);
  const shown = columns.filter(({ key }) => view.columns.includes(key));
  const from = isNarrow.value ? 0 : Math.min(range.from, rows.length);
  const to = Math.min(rows.length, isNarrow.value ? cardsMax : range.to);
  return (
    <div
      class="table"
      ref={container}
      style={{ '--whole-height': `${(rows.length + 1) * rowHeight + 2}px` }}
    >
      <table aria-label={label} aria-rowcount={rows.length + 1}>
        <thead>
          <tr>
            {shown.map((column, position) => (
              <Header key={column.key} column={column} view={view}>
                {position > 0 || props.checkedKeys === undefined ? null : (
                  <SelectAllCheckbox keys={rows.map(props.keyOf)} checkedKeys={props.checkedKeys} />
                )}
              </Header>
            ))}
          </tr>
        </thead>
        <tbody>
          <Spacer rows={from} />
          {rows.slice(from, to).map((row, position) => {
            const previous = rows[from + position - 1];
            const isFirst =
              groupOf === undefined || previous === undefined || groupOf(previous) !== groupOf(row);
            return (
              <Row
                key={props.keyOf(row)}
                row={row}
                isFirst={isFirst}
                shown={shown}
                props={props}
                index={from + position + 2}
              />
            );
          })}
          <Spacer rows={isNarrow.value ? 0 : rows.length - to} />
        </tbody>
      </table>
      {isNarrow.value && rows.length > cardsMax ? (
        <p class="muted">
          {count(rows.length - cardsMax)} more not shown. Use the filter to narrow the list.
        </p>
      ) : null}
    </div>
  );
}

function SelectAllCheckbox({
  keys,
  checkedKeys,
}: {
  readonly keys: readonly string[];
  readonly checkedKeys: Signal<ReadonlySet<string>>;
}) {
  const isAll = keys.every((key) => checkedKeys.value.has(key));
  return (
    <input
      type="checkbox"
      class="pick"
      aria-label="Select all"
      checked={isAll}
      onChange={() => {
        checkedKeys.value = new Set(isAll ? [] : keys);
      }}
    />
  );
}

function RowCheckbox({
  of,
  label,
  checkedKeys,
}: {
  readonly of: string;
  readonly label: string;
  readonly checkedKeys: Signal<ReadonlySet<string>>;
}) {
  return (
    <input
      type="checkbox"
      class="pick"
      aria-label={`Select ${label}`}
      checked={checkedKeys.value.has(of)}
      onChange={() => {
        const next = new Set(checkedKeys.value);
        if (!next.delete(of)) next.add(of);
        checkedKeys.value = next;
      }}
    />
  );
}

/** A spacer that takes the height of rows that are not rendered. */
function Spacer({ rows }: { readonly rows: number }) {
  if (rows <= 0) return null;
  return (
    <tr class="gap" aria-hidden="true">
      <td style={{ height: `${rows * rowHeight}px` }} />
    </tr>
  );
}

function Header<Row>({
  column,
  view,
  children,
}: {
  readonly column: Column<Row>;
  readonly view: ViewState;
  readonly children?: ComponentChildren;
}) {
  const isSorted = view.sort === column.key;
  const order = view.isDescending ? 'descending' : 'ascending';
  const Arrow = view.isDescending ? ArrowDown : ArrowUp;
  const tooltip = `tip-${column.key}`;
  return (
    <th scope="col" class={column.isNumber ? 'number' : ''} aria-sort={isSorted ? order : 'none'}>
      {children}
      <button type="button" aria-describedby={tooltip} onClick={() => view.sortBy(column.key)}>
        {column.title}
        {isSorted ? <Arrow aria-hidden="true" /> : null}
      </button>
      <span role="tooltip" id={tooltip} class="tip">
        {column.tooltip}
      </span>
    </th>
  );
}

function Row<Row>({
  row,
  isFirst,
  shown,
  index,
  props: { hrefOf, keyOf, classOf, selected, checkedKeys },
}: {
  readonly row: Row;
  readonly isFirst: boolean;
  readonly shown: readonly Column<Row>[];
  readonly index: number;
  readonly props: TableProps<Row>;
}) {
  const isSelected = selected !== undefined && keyOf(row) === selected;
  const classes = [classOf?.(row) ?? '', isFirst ? 'first' : '', isSelected ? 'selected' : ''];
  return (
    <tr
      class={classes.join(' ')}
      aria-rowindex={index}
      aria-current={isSelected}
      onClick={(event) => {
        if (event.target instanceof Element && event.target.closest('a, button, input') !== null)
          return;
        if (window.getSelection()?.type === 'Range') return;
        navigate(hrefOf(row));
      }}
    >
      {shown.map((column, position) => (
        <Cell
          key={column.key}
          row={row}
          column={column}
          isRepeated={column.isGroupLevel === true && !isFirst}
          href={position === 0 ? hrefOf(row) : undefined}
        >
          {position > 0 || checkedKeys === undefined ? null : (
            <RowCheckbox
              of={keyOf(row)}
              label={sanitise(String(column.value(row)))}
              checkedKeys={checkedKeys}
            />
          )}
        </Cell>
      ))}
    </tr>
  );
}

function Cell<Row>({
  row,
  column,
  isRepeated,
  href,
  children,
}: {
  readonly row: Row;
  readonly column: Column<Row>;
  readonly isRepeated: boolean;
  readonly href: string | undefined;
  /** Rendered before the value. */
  readonly children?: ComponentChildren;
}) {
  const value = column.value(row);
  const content = column.cell?.(row) ?? (value === null ? '–' : sanitise(String(value)));
  const meter = isRepeated ? null : (column.meter?.(row) ?? null);
  const level = column.level?.(row);
  const classes = [
    column.isNumber ? 'number' : '',
    column.isLong && String(value).length > untruncatedLengthMax ? 'long' : '',
    level ?? '',
    isRepeated ? 'repeated' : '',
    value === null || value === '' ? 'unknown' : '',
  ];
  return (
    <td class={classes.join(' ')} data-title={column.title} onMouseEnter={titleIfTruncated}>
      {meter === null ? null : (
        <span class="bar" style={{ '--meter': `${Math.min(100, Math.max(0, meter))}%` }} />
      )}
      {children}
      {href === undefined ? (
        <span class="value" key={String(value)}>
          {level === 'warning' || level === 'danger' ? (
            <TriangleAlert class="level" role="img" aria-label="Warning" />
          ) : null}
          {content}
        </span>
      ) : (
        <a href={href} data-row class="value">
          {content}
        </a>
      )}
    </td>
  );
}

/** Gives a truncated cell a tooltip with its full text. */
function titleIfTruncated({ currentTarget: cell }: { readonly currentTarget: HTMLElement }): void {
  const isTruncated = [cell, ...cell.children].some(
    (it) => it.scrollWidth > it.clientWidth || it.scrollHeight > it.clientHeight,
  );
  cell.title = isTruncated ? cell.textContent : '';
}

const narrow = window.matchMedia('(max-width: 700px)');

/** Whether the viewport is phone-sized. */
export const isNarrow = signal(narrow.matches);

narrow.addEventListener('change', () => {
  isNarrow.value = narrow.matches;
});

/** Extra rows rendered above and below the viewport, so that scrolling shows no gaps. */
const overscan = 12;

/** Returns the range of rows to render. All rows must have the same height. */
function useVisibleRange(container: RefObject<HTMLElement | null>): {
  readonly from: number;
  readonly to: number;
} {
  const from = useSignal(0);
  const to = useSignal(60);
  useEffect(() => {
    const element = container.current;
    if (element === null) return undefined;
    const updateRange = () => {
      // Round to a multiple of `overscan`, so that most scroll events cause no render.
      const first = Math.floor(element.scrollTop / rowHeight / overscan) * overscan;
      from.value = Math.max(0, first - overscan);
      to.value = first + Math.ceil(element.clientHeight / rowHeight) + 2 * overscan;
    };
    updateRange();
    const resizeObserver = new ResizeObserver(updateRange);
    resizeObserver.observe(element);
    element.addEventListener('scroll', updateRange, { passive: true });
    return () => {
      resizeObserver.disconnect();
      element.removeEventListener('scroll', updateRange);
    };
  }, []);
  return { from: from.value, to: to.value };
}

/** One column of a table. */
export interface Column<Row> {
  /** The heading in a CSV file, if the key lacks the unit. */
  readonly exportedAs?: string;
  /** Identifies the column in filters, in the URL and in the CSV header. */
  readonly key: string;
  /** Header text, including the unit. */
  readonly title: string;
  /** Header tooltip: one sentence, including any warning threshold. */
  readonly tooltip: string;
  readonly isNumber?: boolean;
  /** The text may be long, so it is truncated if the table would otherwise scroll sideways. */
  readonly isLong?: boolean;
  /** Hidden by default. */
  readonly isHiddenByDefault?: boolean;
  /** The value is the same for all rows of a group and is shown only in the first. */
  readonly isGroupLevel?: boolean;
  /** The value used for sorting, filtering and CSV export; null if unknown. */
  value(row: Row): string | number | null;
  /** Renders the cell. Defaults to the value. */
  cell?(row: Row): ComponentChildren;
  /** A percentage, drawn as a bar behind the value. */
  meter?(row: Row): number | null;
  level?(row: Row): Level | undefined;
}

/** A column of a list that the server filters and sorts. The server's model defines its value. */
export type ServerColumn<Row, Values> = Omit<Column<Row>, 'value'> & { readonly key: keyof Values };
