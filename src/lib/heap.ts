/** A binary heap that lazily removes items which are no longer needed. */

/** While the heap is smaller than this, items for which `isLive` is false are not removed. */
const pruneSizeMin = 1024;
/** From this size on, sorting once is cheaper than popping from the heap repeatedly. */
const sortSizeMin = 1024;

/**
 * A priority queue in which `before(a, b)` means that `a` is popped first. Push and pop are O(log
 * n) and peek is O(1). Items that were pushed in order are also popped in O(1).
 *
 * Items for which `isLive` returns false may be dropped without being popped, so they never use
 * more space than the live items (or `pruneSizeMin`).
 */
export class Heap<Item> {
  #items: Item[] = [];
  /**
   * Items that were moved out of the heap, sorted so that the next one to pop is last. When this
   * array is empty and the heap is large, `pop` sorts the whole heap into it.
   */
  #sorted: Item[] = [];
  readonly #before: (a: Item, b: Item) => boolean;
  readonly #isLive: (item: Item) => boolean;
  #pruneSize = pruneSizeMin;

  constructor(before: (a: Item, b: Item) => boolean, isLive: (item: Item) => boolean = () => true) {
    this.#before = before;
    this.#isLive = isLive;
  }

  get size(): number {
    return this.#items.length + this.#sorted.length;
  }

  peek(): Item | undefined {
    return this.#isSortedNext() ? this.#sorted.at(-1) : this.#items[0];
  }

  #isSortedNext(): boolean {
    const sorted = this.#sorted.at(-1);
    const [other] = this.#items;
    return sorted !== undefined && (other === undefined || !this.#before(other, sorted));
  }

  push(item: Item): void {
    if (this.size >= this.#pruneSize) this.#prune();
    this.#add(item);
  }

  #prune(): void {
    this.#sorted = this.#sorted.filter(this.#isLive);
    const live = this.#items.filter(this.#isLive);
    this.#pruneSize = Math.max(pruneSizeMin, 2 * (live.length + this.#sorted.length));
    if (live.length === this.#items.length) return;
    this.#items = [];
    for (const item of live) this.#add(item);
  }

  #add(item: Item): void {
    const items = this.#items;
    let index = items.length;
    items.push(item);
    while (index > 0) {
      const parentIndex = (index - 1) >> 1;
      const parent = items[parentIndex];
      if (parent === undefined || !this.#before(item, parent)) break;
      items[index] = parent;
      index = parentIndex;
    }
    items[index] = item;
  }

  pop(): Item | undefined {
    if (this.#isSortedNext()) return this.#sorted.pop();
    const first = this.#items[0];
    const last = this.#items.pop();
    if (last !== undefined && this.#items.length > 0) this.#sink(last);
    // Sorting reorders equal items, so it must not come between `peek` and the removal.
    if (this.#sorted.length === 0 && this.#items.length >= sortSizeMin) this.#sort();
    return first;
  }

  #sort(): void {
    const isBefore = this.#before;
    this.#sorted = this.#items.sort((a, b) => Number(isBefore(a, b)) - Number(isBefore(b, a)));
    this.#items = [];
  }

  /** Replaces the root with `item` and sifts it down. */
  #sink(item: Item): void {
    const items = this.#items;
    let index = 0;
    for (;;) {
      let childIndex = 2 * index + 1;
      let child = items[childIndex];
      if (child === undefined) break;
      const right = items[childIndex + 1];
      if (right !== undefined && this.#before(right, child)) {
        childIndex += 1;
        child = right;
      }
      if (!this.#before(child, item)) break;
      items[index] = child;
      index = childIndex;
    }
    items[index] = item;
  }
}
