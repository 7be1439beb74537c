/** Gives each numbered page of a long list a total, without counting the list again for each page. */

import type { Clock } from '../../../lib/ports/clock.ts';
import type { CountablePage, Found, Page, Paged } from '../ports.ts';

/** After this time, a later page counts the list again. */
const totalAgeMsMax = 60_000;
/** Beyond this many lists, the oldest total is forgotten. */
const listsMax = 100;

export class PageTotals {
  readonly #clock: Pick<Clock, 'now'>;
  readonly #totals = new Map<string, { readonly total: number; readonly atMs: number }>();

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock;
  }

  /**
   * The totals of the first and the last page are exact. Any other shows correctly that a page follows.
   * @param list Identifies the list, including its filter.
   */
  async read<Item>(
    list: string,
    page: Page,
    find: (page: CountablePage) => Promise<Found<Item>>,
  ): Promise<Paged<Item>> {
    const { offset, limit } = page;
    const atMs = this.#clock.now();
    const known = this.#totals.get(list);
    if (offset > 0 && known && atMs - known.atMs < totalAgeMsMax) {
      const { items } = await find({ ...page, limit: limit + 1 });
      const seen = offset + items.length;
      if (items.length > limit)
        return { items: items.slice(0, limit), total: Math.max(seen, known.total) };
      if (items.length > 0) return { items, total: seen };
    }
    const { items, total = 0 } = await find({ ...page, isCounted: true });
    this.#totals.delete(list);
    this.#totals.set(list, { total, atMs });
    const [oldest = list] = this.#totals.keys();
    if (this.#totals.size > listsMax) this.#totals.delete(oldest);
    return { items, total };
  }
}
