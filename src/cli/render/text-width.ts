/** Measures, truncates and pads text by its width in terminal columns. */

let segmenter: Intl.Segmenter | undefined;

/**
 * Splits text into graphemes. The segmenter takes 20 ms to create, so it is created on first use.
 */
function graphemes(text: string): Intl.Segments {
  segmenter ??= new Intl.Segmenter('en', { granularity: 'grapheme' });
  return segmenter.segment(text);
}

/** Returns the width of one line of printable text, in terminal columns. */
export function textWidth(text: string): number {
  return Bun.stringWidth(text);
}

/** Returns the longest prefix of whole graphemes that fits in `widthMax` columns. */
export function takeWidth(text: string, widthMax: number): string {
  if (/^[\x20-\x7e]*$/.test(text)) return text.slice(0, widthMax);
  let taken = 0;
  let width = 0;
  for (const { segment } of graphemes(text)) {
    width += textWidth(segment);
    if (width > widthMax) break;
    taken += segment.length;
  }
  return text.slice(0, taken);
}

/** Truncates text to `widthMax` (≥ 1) columns, ending it with `…` if it was too long. */
export function truncateText(text: string, widthMax: number): string {
  return textWidth(text) <= widthMax ? text : `${takeWidth(text, widthMax - 1)}…`;
}

/** Pads text with spaces to `width` columns. */
export function padText(text: string, width: number, align: 'left' | 'right' = 'left'): string {
  const space = ' '.repeat(Math.max(0, width - textWidth(text)));
  return align === 'left' ? text + space : space + text;
}
