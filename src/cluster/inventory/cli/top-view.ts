/** What a person has chosen to see of `muster top`. */
export interface TopView {
  readonly only: TopSection | null;
  readonly sort: TopSort;
  readonly isReversed: boolean;
  /** Rows without this text are left out. */
  readonly filter: string;
  /** The filter is being typed. */
  readonly isTyping: boolean;
  /** Rows passed over where one section is all there is. */
  readonly offset: number;
}

export const topSections = ['nodes', 'gpus', 'tasks'] as const;
export type TopSection = (typeof topSections)[number];

export const topSorts = ['name', 'use', 'memory', 'tasks'] as const;
export type TopSort = (typeof topSorts)[number];

/** Each look costs the controller something. */
export const topIntervals = { minMs: 250, maxMs: 3_600_000 } as const;

export const firstTopView: TopView = {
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

/** Keys of one piece of terminal input: characters, and escape sequences as one key each. */
export function keysIn(input: string): readonly string[] {
  // oxlint-disable-next-line eslint/no-control-regex -- it is what terminals send
  return input.match(/\u001b\[[0-9;]*[A-Za-z~]|\u001bO[A-Z]|[\s\S]/gu) ?? [];
}

/** What a key does; null: it ends the program. */
export function pressed(view: TopView, key: string): TopView | null {
  if (key === controlC) return null;
  return view.isTyping ? typed(view, key) : commanded(view, key);
}

function typed(view: TopView, key: string): TopView {
  if (key === '\r' || key === '\n') return { ...view, isTyping: false };
  if (key === escape) return { ...view, isTyping: false, filter: '' };
  if (backspaces.has(key)) return { ...view, filter: view.filter.slice(0, -1) };
  if (key.length > 1 || key < ' ' || view.filter.length >= filterLengthMax) return view;
  return { ...view, filter: view.filter + key, offset: 0 };
}

function commanded(view: TopView, key: string): TopView | null {
  switch (key) {
    case 'q':
    case 'Q':
      return null;
    case '/':
      return { ...view, isTyping: true };
    case escape:
      return firstTopView;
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
