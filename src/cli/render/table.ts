/** Table and key-value output that adapts to the terminal width. */
import { printable } from '../../lib/printable.ts';
import type { Paint } from '../output.ts';
import { type Column, columnText, columnTitle } from './column.ts';
import { padText, takeWidth, textWidth, truncateText } from './text-width.ts';

const gap = '  ';
const shrunkWidthMin = 10;

export interface TableOptions {
  readonly paint: Paint;
  /** Terminal width, or undefined for no limit. */
  readonly width: number | undefined;
}

/**
 * Renders a table with a header. If it is wider than the terminal, shrinkable columns are truncated
 * (widest first), then extra columns are dropped, and as a last resort each row becomes a key-value
 * block. Control characters in cells are escaped.
 */
export function renderTable<Row>(
  columns: readonly Column<Row>[],
  rows: readonly Row[],
  options: TableOptions,
): string {
  const folded = () => rows.map((row) => renderFields(columns, row, options)).join('\n');
  return tableText(columns, rows, options) ?? folded();
}

/** Like `renderTable`, but returns null instead of falling back to key-value blocks. */
export function tableText<Row>(
  columns: readonly Column<Row>[],
  rows: readonly Row[],
  options: TableOptions,
): string | null {
  const { paint, width } = options;
  const titles = columns.map(columnTitle);
  const cells = rows.map((row) => columns.map((column) => printable(columnText(column, row))));
  const widths = titles.map((title, index) =>
    cells.reduce(
      (widest, line) => Math.max(widest, textWidth(line[index] ?? '')),
      textWidth(title),
    ),
  );
  if (width !== undefined && !shrink(columns, widths, width)) {
    const extra = columns.findLastIndex(({ isDroppable }) => isDroppable);
    return extra < 0 ? null : tableText(columns.toSpliced(extra, 1), rows, options);
  }
  const toLine = (texts: readonly string[], style: (text: string, index: number) => string) =>
    texts
      .map((text, index) => {
        const cut = truncateText(text, Math.max(1, widths[index] ?? 1));
        return style(padText(cut, widths[index] ?? 0, columns[index]?.align), index);
      })
      .join(gap)
      .replace(/ +$/, '');
  const lines = cells.map((line, at) =>
    toLine(line, (text, index) => {
      const row = rows[at];
      const tone = row === undefined ? undefined : columns[index]?.tone?.(row);
      return paint(tone ?? 'plain', text);
    }),
  );
  return [toLine(titles, (text) => paint('strong', text)), ...lines, ''].join('\n');
}

/** Narrows the widest shrinkable column until the table fits. Returns false if it cannot fit. */
function shrink<Row>(columns: readonly Column<Row>[], widths: number[], width: number): boolean {
  const sum = widths.reduce((total, one) => total + one, 0);
  let excess = sum + gap.length * (widths.length - 1) - width;
  while (excess > 0) {
    let widest = -1;
    for (const [index, column] of columns.entries()) {
      const candidate = widths[index] ?? 0;
      if (!column.mayShrink || candidate <= shrunkWidthMin) continue;
      if (widest < 0 || candidate > (widths[widest] ?? 0)) widest = index;
    }
    if (widest < 0) return false;
    widths[widest] = (widths[widest] ?? 0) - 1;
    excess--;
  }
  return true;
}

/** Renders one item as key-value lines. Long values wrap with a hanging indent. */
export function renderFields<Row>(
  columns: readonly Column<Row>[],
  row: Row,
  { paint, width }: TableOptions,
): string {
  const titles = columns.map(columnTitle);
  const titleWidth = Math.max(0, ...titles.map(textWidth));
  const indent = titleWidth + gap.length;
  const widthMax = width === undefined ? Infinity : Math.max(shrunkWidthMin, width - indent);
  const lines = columns.map((column, index) => {
    const title = padText(titles[index] ?? '', titleWidth);
    const text = fold(printable(columnText(column, row)), widthMax).map((part) =>
      paint(column.tone?.(row) ?? 'plain', part),
    );
    return paint('strong', title) + gap + text.join(`\n${' '.repeat(indent)}`);
  });
  return `${lines.join('\n')}\n`;
}

/** Splits text into lines of at most `widthMax` columns. */
function fold(text: string, widthMax: number): string[] {
  if (textWidth(text) <= widthMax) return [text];
  const segments: string[] = [];
  let rest = text;
  while (rest !== '') {
    // Take at least one character, however narrow the terminal is.
    const segment = takeWidth(rest, widthMax) || String.fromCodePoint(rest.codePointAt(0) ?? 0);
    segments.push(segment);
    rest = rest.slice(segment.length);
  }
  return segments;
}
