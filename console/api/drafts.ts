/**
 * The unsaved values of editors. Each editor has its own draft, which survives navigation. Drafts may hold
 * passwords, so they are kept only in memory.
 */
import { batch, type Signal, signal } from '@preact/signals';
import { useLayoutEffect } from 'preact/hooks';
import { isSame, mergeFields } from '../model/drafts.ts';

type Merge<Values> = (base: Values, edited: Values, current: Values) => Values;

export class Draft<Values extends object> {
  readonly values: Signal<Values>;
  /** Whether the object has changed since the user began to edit it. */
  readonly isOutdated = signal(false);
  /** The latest state of the object. */
  #base: Values;

  constructor(initial: Values) {
    this.values = signal(initial);
    this.#base = initial;
  }

  get isEdited(): boolean {
    return !isSame(this.values.peek(), this.#base);
  }

  readonly set = (change: Partial<Values>): void => {
    this.values.value = { ...this.values.value, ...change };
  };

  readonly discard = (): void => {
    batch(() => {
      this.values.value = this.#base;
      this.isOutdated.value = false;
    });
  };

  /** Records that the object now has the draft's values. */
  markSaved(): void {
    this.#base = this.values.peek();
    this.isOutdated.value = false;
  }

  follow(current: Values, merge: Merge<Values>): void {
    if (isSame(current, this.#base)) return;
    const values = this.isEdited ? merge(this.#base, this.values.peek(), current) : current;
    this.#base = current;
    batch(() => {
      this.values.value = values;
      this.isOutdated.value = !isSame(values, current);
    });
  }
}

const drafts = new Map<string, Pick<Draft<object>, 'isEdited' | 'discard'>>();

/** @param key Identifies the editor and its object, such as `service web`. */
export function draftOf<Values extends object>(key: string, initial: Values): Draft<Values> {
  // One key belongs to one editor, and so to one type.
  const draft = (drafts.get(key) as Draft<Values> | undefined) ?? new Draft(initial);
  drafts.set(key, draft);
  return draft;
}

/** Returns the draft of an object that can change while it is edited. */
export function useDraft<Values extends object>(
  key: string,
  current: Values,
  merge: Merge<Values> = mergeFields,
): Draft<Values> {
  const draft = draftOf(key, current);
  useLayoutEffect(() => draft.follow(current, merge), [draft, JSON.stringify(current)]);
  return draft;
}

export function discardDrafts(): void {
  for (const draft of drafts.values()) draft.discard();
}

/** Makes the browser request a confirmation before it unloads unsaved edits. Call once at startup. */
export function guardDrafts(): void {
  addEventListener('beforeunload', (event) => {
    if ([...drafts.values()].some(({ isEdited }) => isEdited)) event.preventDefault();
  });
}
