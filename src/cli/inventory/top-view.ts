/** View state of `muster top` and its key bindings. */

/** The user's choice of section, sort order, filter and scroll position. */
export interface TopView {
  readonly only: TopSection | null;
  readonly sort: TopSort;
  readonly isReversed: boolean;
  /** Only rows that contain this text are shown. */
  readonly filter: string;
  /** Key presses currently edit the filter. */
  readonly isTyping: boolean;
  /** Scroll offset in rows. Applies only when a single section is shown. */
  readonly offset: number;
}

export const topSections = ['nodes', 'gpus', 'tasks'] as const;
export type TopSection = (typeof topSections)[number];

export const topSorts = ['name', 'use', 'memory', 'tasks'] as const;
export type TopSort = (typeof topSorts)[number];

/** Allowed refresh intervals. The minimum limits the load on the controller. */
export const topIntervals = { minMs: 250, maxMs: 3_600_000 } as const;

export const initialTopView: TopView = {
  only: null,
  sort: 'name',
  isReversed: false,
  filter: '',
  isTyping: false,
  offset: 0,
};

const filterLengthMax = 64;
const escape = '\u001b';
const controlC = '\u0003';
const backspaces = new Set(['\u007f', '\b']);
const pageStep = 10;

/** Splits a chunk of terminal input into keys. An escape sequence is one key. */
export function splitKeys(input: string): readonly string[] {
  // oxlint-disable-next-line eslint/no-control-regex -- matches terminal escape sequences
  return input.match(/\u001b\[[0-9;]*[A-Za-z~]|\u001bO[A-Z]|[\s\S]/gu) ?? [];
}

/** Applies a key press. Returns the new view, or null to quit. */
export function applyTopKey(view: TopView, key: string): TopView | null {
  if (key === controlC) return null;
  return view.isTyping ? applyFilterKey(view, key) : applyCommandKey(view, key);
}

function applyFilterKey(view: TopView, key: string): TopView {
  if (key === '\r' || key === '\n') return { ...view, isTyping: false };
  if (key === escape) return { ...view, isTyping: false, filter: '' };
  if (backspaces.has(key)) return { ...view, filter: view.filter.slice(0, -1) };
  if (key.length > 1 || key < ' ' || view.filter.length >= filterLengthMax) return view;
  return { ...view, filter: view.filter + key, offset: 0 };
}

function applyCommandKey(view: TopView, key: string): TopView | null {
  switch (key) {
    case 'q':
    case 'Q':
      return null;
    case '/':
      return { ...view, isTyping: true };
    case escape:
      return initialTopView;
    case 's':
      return { ...view, sort: next(topSorts, view.sort), offset: 0 };
    case 'r':
      return { ...view, isReversed: !view.isReversed, offset: 0 };
    case '0':
      return { ...view, only: null, offset: 0 };
    case '1':
    case '2':
    case '3':
      return { ...view, only: topSections[Number(key) - 1] ?? null, offset: 0 };
    default:
      return { ...view, offset: Math.max(0, view.offset + stepOf(key)) };
  }
}

function stepOf(key: string): number {
  const steps: Readonly<Record<string, number>> = {
    j: 1,
    [`${escape}[B`]: 1,
    k: -1,
    [`${escape}[A`]: -1,
    ' ': pageStep,
    [`${escape}[6~`]: pageStep,
    [`${escape}[5~`]: -pageStep,
  };
  return steps[key] ?? 0;
}

function next<Item>(items: readonly Item[], item: Item): Item {
  return items[(items.indexOf(item) + 1) % items.length] ?? item;
}
