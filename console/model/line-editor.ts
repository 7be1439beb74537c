/** A readline-style line editor with history, implemented as pure functions from key to state. */

/** The editor's state. */
export interface Line {
  readonly text: string;
  readonly cursor: number;
  /** Previous lines, oldest first. */
  readonly history: readonly string[];
  /** Index of the history entry being shown; `history.length` means the new line. */
  readonly at: number;
  /** The new line, saved while the user browses the history. */
  readonly draft: string;
  /** The reverse search (Ctrl-R) query; null when not searching. */
  readonly search: string | null;
}

/** The new state after a key press, and the action that the terminal should take. */
export type Outcome =
  | { readonly kind: 'edit'; readonly line: Line }
  | { readonly kind: 'submit'; readonly line: Line; readonly text: string }
  | { readonly kind: 'cancel' | 'complete' | 'clear' | 'end'; readonly line: Line };

/** Bracketed paste markers. */
const pasteStart = '\x1b[200~';
const pasteEnd = '\x1b[201~';
const historyMax = 500;
const lengthMax = 4096;

export function newLine(history: readonly string[]): Line {
  return { text: '', cursor: 0, history, at: history.length, draft: '', search: null };
}

/**
 * Adds `text` to the history, unless it is blank or repeats the last entry, and starts a new line.
 */
export function afterSubmit({ history }: Line, text: string): Line {
  const entries = text.trim() === '' || history.at(-1) === text ? history : [...history, text];
  return newLine(entries.slice(-historyMax));
}

/** Returns the index of the last entry before `end` that contains `text`, or -1. */
function findInHistory(history: readonly string[], text: string, end: number): number {
  return history.slice(0, Math.max(0, end)).findLastIndex((line) => line.includes(text));
}

function withText(line: Line, text: string, cursor: number): Outcome {
  return { kind: 'edit', line: { ...line, text: text.slice(0, lengthMax), cursor, search: null } };
}

function moveCursor(line: Line, cursor: number): Outcome {
  const clamped = Math.max(0, Math.min(line.text.length, cursor));
  return { kind: 'edit', line: { ...line, cursor: clamped, search: null } };
}

function showHistoryEntry(line: Line, at: number): Outcome {
  const clamped = Math.max(0, Math.min(line.history.length, at));
  const draft = line.at === line.history.length ? line.text : line.draft;
  const text = clamped === line.history.length ? draft : (line.history[clamped] ?? '');
  return {
    kind: 'edit',
    line: { ...line, text, cursor: text.length, at: clamped, draft, search: null },
  };
}

const graphemes = new Intl.Segmenter();

/**
 * Returns the start of the grapheme before the cursor. A grapheme may span several UTF-16 code
 * units.
 */
function previousBoundary({ text, cursor }: Line): number {
  return [...graphemes.segment(text.slice(0, cursor))].at(-1)?.index ?? 0;
}

/** Returns the end of the grapheme at the cursor. */
function nextBoundary({ text, cursor }: Line): number {
  const [first] = graphemes.segment(text.slice(cursor));
  return cursor + (first?.segment.length ?? 0);
}

const wordBefore = ({ text, cursor }: Line) => text.slice(0, cursor).search(/\S+\s*$/);

/** Key bindings, by the input sequence that the terminal sends. */
const keys: Readonly<Record<string, (line: Line) => Outcome>> = {
  '\r': (line) => ({ kind: 'submit', line, text: line.text }),
  '\t': (line) => ({ kind: 'complete', line }),
  '\x03': (line) => ({ kind: 'cancel', line: newLine(line.history) }),
  '\x0c': (line) => ({ kind: 'clear', line }),
  '\x04': (line) => (line.text === '' ? { kind: 'end', line } : keyDelete(line)),
  '\x7f': keyBackspace,
  '\b': keyBackspace,
  '\x1b[3~': keyDelete,
  '\x1b[D': (line) => moveCursor(line, previousBoundary(line)),
  '\x02': (line) => moveCursor(line, previousBoundary(line)),
  '\x1b[C': (line) => moveCursor(line, nextBoundary(line)),
  '\x06': (line) => moveCursor(line, nextBoundary(line)),
  '\x1b[H': (line) => moveCursor(line, 0),
  '\x01': (line) => moveCursor(line, 0),
  '\x1b[F': (line) => moveCursor(line, line.text.length),
  '\x05': (line) => moveCursor(line, line.text.length),
  '\x1b[A': (line) => showHistoryEntry(line, line.at - 1),
  '\x10': (line) => showHistoryEntry(line, line.at - 1),
  '\x1b[B': (line) => showHistoryEntry(line, line.at + 1),
  '\x0e': (line) => showHistoryEntry(line, line.at + 1),
  '\x15': (line) => withText(line, line.text.slice(line.cursor), 0),
  '\x0b': (line) => withText(line, line.text.slice(0, line.cursor), line.cursor),
  '\x17': (line) => {
    const start = Math.max(0, wordBefore(line));
    return withText(line, line.text.slice(0, start) + line.text.slice(line.cursor), start);
  },
  '\x1b[1;5D': (line) => moveCursor(line, Math.max(0, wordBefore(line))),
  '\x1b[1;5C': (line) => {
    const [ahead = ''] = /^\s*\S*/.exec(line.text.slice(line.cursor)) ?? [];
    return moveCursor(line, line.cursor + ahead.length);
  },
  '\x12': (line) => searchHistory({ ...line, search: '' }, line.history.length),
  '\x1b': (line) => ({ kind: 'edit', line: { ...line, search: null } }),
};

function keyBackspace(line: Line): Outcome {
  const start = previousBoundary(line);
  return withText(line, line.text.slice(0, start) + line.text.slice(line.cursor), start);
}

function keyDelete(line: Line): Outcome {
  const { text, cursor } = line;
  return withText(line, text.slice(0, cursor) + text.slice(nextBoundary(line)), cursor);
}

/** Moves to the most recent history entry before `end` that matches the search query. */
function searchHistory(line: Line, end: number): Outcome {
  const { history, search } = line;
  const at = search === null || search === '' ? -1 : findInHistory(history, search, end);
  if (at < 0) return { kind: 'edit', line };
  const text = history[at] ?? '';
  return { kind: 'edit', line: { ...line, text, at, cursor: text.indexOf(search ?? '') } };
}

/** Splits pasted text into commands. As in a shell, a backslash continues a line. */
export function linesOfPaste(pasted: string): readonly string[] {
  const text = pasted.replaceAll(pasteStart, '').replaceAll(pasteEnd, '');
  return text.replaceAll(/\\(\r\n?|\n)/g, '').split(/[\r\n]+(?=\s*\S)/);
}

/** Inserts typed or pasted text at the cursor, without control and format characters. */
export function insertText(line: Line, pasted: string): Line {
  // Stop at the first line break, so that pasted text never runs before the user has seen it.
  const [first = ''] = linesOfPaste(pasted);
  const plain = first.replace(/\p{Cc}|\p{Cf}/gu, '');
  const { text, cursor } = line;
  const outcome = withText(
    line,
    text.slice(0, cursor) + plain + text.slice(cursor),
    cursor + plain.length,
  );
  return outcome.line;
}

/**
 * Applies one chunk of input. Unknown escape sequences, such as the terminal's replies to a
 * program's queries, are ignored.
 */
export function pressKey(line: Line, input: string): Outcome {
  if (line.search !== null) {
    const { search } = line;
    if (input === '\x12') return searchHistory(line, line.at);
    if (input === '\x7f')
      return searchHistory({ ...line, search: search.slice(0, -1) }, line.history.length);
    if (input === '\x07') return { kind: 'edit', line: newLine(line.history) };
    if (/^\P{Cc}+$/u.test(input))
      return searchHistory({ ...line, search: search + input }, line.history.length);
  }
  const key = Object.hasOwn(keys, input) ? keys[input] : undefined;
  if (key !== undefined) return key({ ...line, search: input === '\x12' ? line.search : null });
  if (input.startsWith('\x1b') && !input.startsWith(pasteStart)) return { kind: 'edit', line };
  return { kind: 'edit', line: insertText(line, input) };
}
