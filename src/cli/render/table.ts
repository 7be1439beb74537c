import { printable } from '../../lib/printable.ts';
import type { Paint } from '../output.ts';
import { type Column, columnText, columnTitle } from './column.ts';
import { padText, takeWidth, textWidth, truncateText } from './text-width.ts';

const gap = '  ';
const shrunkWidthMin = 10;

export interface TableOptions {
  readonly paint: Paint;
  /** Columns of the terminal; undefined: as wide as it gets. */
  readonly width: number | undefined;
}

/**
 * A table with a header line. Where it is wider than the terminal, columns that may shrink are cut, the
 * widest first; where that is not enough, extra ones are left out, and at last each row is folded into a
 * block of lines. Whatever the cells
 * hold, it cannot break the lines or reach the terminal as a control sequence.
 */
export function renderTable<Row>(
  columns: readonly Column<Row>[],
  rows: readonly Row[],
  options: TableOptions,
): string {
  const folded = () => rows.map((row) => renderFields(columns, row, options)).join('\n');
  return tableText(columns, rows, options) ?? folded();
}

/** The same; null where the terminal is too narrow for a table. */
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
    const extra = columns.findLastIndex(({ isExtra }) => isExtra);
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

/** Takes from the widest column that may shrink until the table fits; false when it cannot. */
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

/** One thing as lines of name and value; long values go on in the next line, under the first. */
export function renderFields<Row>(
  columns: readonly Column<Row>[],
  row: Row,
  { paint, width }: TableOptions,
): string {
  const titles = columns.map(columnTitle);
  const titleWidth = Math.max(0, ...titles.map(textWidth));
  const indent = titleWidth + gap.length;
  const room = width === undefined ? Infinity : Math.max(shrunkWidthMin, width - indent);
  const lines = columns.map((column, index) => {
    const title = padText(titles[index] ?? '', titleWidth);
    const text = fold(printable(columnText(column, row)), room).map((part) =>
      paint(column.tone?.(row) ?? 'plain', part),
    );
    return paint('strong', title) + gap + text.join(`\n${' '.repeat(indent)}`);
  });
  return `${lines.join('\n')}\n`;
}

/** Cuts a text into pieces of at most `room` columns. */
function fold(text: string, room: number): string[] {
  if (textWidth(text) <= room) return [text];
  const pieces: string[] = [];
  let rest = text;
  while (rest !== '') {
    // At least one character each, however narrow the terminal is.
    const piece = takeWidth(rest, room) || String.fromCodePoint(rest.codePointAt(0) ?? 0);
    pieces.push(piece);
    rest = rest.slice(piece.length);
  }
  return pieces;
}
