/**
 * Parses ANSI colours and text styles in terminal output and strips all other control sequences.
 */

export interface Style {
  /** An index into the ANSI palette (0–15), or a `#rrggbb` colour. */
  readonly color?: number | string;
  readonly background?: number | string;
  readonly isBold?: boolean;
  readonly isDim?: boolean;
  readonly isItalic?: boolean;
  readonly isUnderlined?: boolean;
}

export interface Segment {
  readonly text: string;
  readonly style: Style;
}

export const plain: Style = {};

// Matches CSI sequences, OSC and other string sequences up to their terminator, and short escapes.
const sequence =
  // oxlint-disable-next-line eslint/no-control-regex -- the pattern must match control characters
  /\u001b(?:\[([0-9;:?<=>!]*)[ -/]*([@-~])|[\]PX^_][^\u0007\u001b]*(?:\u0007|\u001b\\)?|[ -/]*[0-~])?/g;
// oxlint-disable-next-line eslint/no-control-regex -- the pattern must match control characters
const controls = /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u200e\u200f\u202a-\u202e\u2066-\u2069]/g;

/**
 * Returns the text after the last carriage return that has text after it, as a terminal would show
 * a progress bar. Trailing carriage returns are kept.
 */
export function afterLastCarriageReturn(line: string): string {
  let end = line.length;
  while (line[end - 1] === '\r') end -= 1;
  return line.slice(line.lastIndexOf('\r', end - 1) + 1);
}

/**
 * Splits a line into styled segments. Also returns the style that carries over to the next line.
 */
export function parseLine(
  raw: string,
  start: Style,
): { readonly segments: readonly Segment[]; readonly style: Style } {
  const text = afterLastCarriageReturn(raw);
  const segments: Segment[] = [];
  let style = start;
  let from = 0;
  const add = (chunk: string) => {
    const clean = chunk.replace(controls, '');
    if (clean !== '') segments.push({ text: clean, style });
  };
  for (const match of text.matchAll(sequence)) {
    add(text.slice(from, match.index));
    from = match.index + match[0].length;
    if (match[2] === 'm') style = applySgr(style, match[1] ?? '');
  }
  add(text.slice(from));
  return { segments, style };
}

/** Applies an SGR sequence (ECMA-48, 8.3.117), including 256-colour and true-colour codes. */
function applySgr(style: Style, parameters: string): Style {
  const codes = parameters.split(/[;:]/).map(Number);
  let next: Style = style;
  for (let index = 0; index < codes.length; index += 1) {
    const code = codes[index] ?? 0;
    if (code === 38 || code === 48) {
      const { color, used } = extendedColor(codes.slice(index + 1));
      index += used;
      if (color !== undefined) {
        next = code === 38 ? { ...next, color } : { ...next, background: color };
      }
    } else next = applyCode(next, code);
  }
  return next;
}

function applyCode(style: Style, code: number): Style {
  if (code === 0) return plain;
  if (code === 1) return { ...style, isBold: true };
  if (code === 2) return { ...style, isDim: true };
  if (code === 3) return { ...style, isItalic: true };
  if (code === 4) return { ...style, isUnderlined: true };
  if (code === 22) return { ...style, isBold: false, isDim: false };
  if (code === 23) return { ...style, isItalic: false };
  if (code === 24) return { ...style, isUnderlined: false };
  if (code >= 30 && code <= 37) return { ...style, color: code - 30 };
  if (code >= 90 && code <= 97) return { ...style, color: code - 82 };
  if (code >= 40 && code <= 47) return { ...style, background: code - 40 };
  if (code >= 100 && code <= 107) return { ...style, background: code - 92 };
  const { color, background, ...rest } = style;
  if (code === 39) return background === undefined ? rest : { ...rest, background };
  if (code === 49) return color === undefined ? rest : { ...rest, color };
  return style;
}

function extendedColor(codes: readonly number[]): {
  readonly color?: number | string;
  readonly used: number;
} {
  const [kind, first = 0, second = 0, third = 0] = codes;
  if (kind === 2) return { color: hex(first, second, third), used: 4 };
  if (kind !== 5) return { used: codes.length };
  if (first < 16) return { color: first, used: 2 };
  if (first >= 232) {
    const grey = 8 + 10 * (first - 232);
    return { color: hex(grey, grey, grey), used: 2 };
  }
  const cube = [0, 95, 135, 175, 215, 255];
  const index = first - 16;
  const channels = [Math.floor(index / 36), Math.floor(index / 6) % 6, index % 6];
  const [red = 0, green = 0, blue = 0] = channels.map((channel) => cube[channel] ?? 0);
  return { color: hex(red, green, blue), used: 2 };
}

function hex(...channels: readonly number[]): string {
  const byte = (channel: number) => Math.min(255, Math.max(0, Math.round(channel) || 0));
  return `#${channels.map((channel) => byte(channel).toString(16).padStart(2, '0')).join('')}`;
}
