/**
 * A compact hash index from a region's key to its slot, which is its position in the region table.
 */

/**
 * Maps a region's key to its slot. Uses open addressing with linear probing, at 8 to 16 bytes per
 * region.
 */
export class KeyIndex {
  /** Returns the key of a slot. The index does not store keys itself. */
  readonly #keyOf: (slot: number) => number;
  /** Each cell holds slot + 1, or 0 if it is empty. The table is at most half full. */
  #cells = new Uint32Array(64);
  #count = 0;

  constructor(keyOf: (slot: number) => number) {
    this.#keyOf = keyOf;
  }

  /** Returns the slot for a key, or -1 if there is none. */
  find(key: number): number {
    const cell = this.#cellOf(key);
    return (this.#cells[cell] ?? 0) - 1;
  }

  /** Adds a slot to the index. `keyOf` must already return the slot's key. */
  add(slot: number): void {
    if (this.#count * 2 >= this.#cells.length) this.#grow();
    this.#cells[this.#cellOf(this.#keyOf(slot))] = slot + 1;
    this.#count += 1;
  }

  /** Removes a slot from the index. `keyOf` must still return the slot's key. */
  delete(slot: number): void {
    const mask = this.#cells.length - 1;
    let gap = this.#cellOf(this.#keyOf(slot));
    this.#cells[gap] = 0;
    this.#count -= 1;
    // Backward-shift deletion: move displaced entries into the gap, so that lookups still find
    // them.
    for (let cell = (gap + 1) & mask; this.#cells[cell] !== 0; cell = (cell + 1) & mask) {
      const moved = this.#cells[cell] ?? 0;
      const home = this.#keyOf(moved - 1) & mask;
      if (((cell - home) & mask) < ((cell - gap) & mask)) continue;
      this.#cells[gap] = moved;
      this.#cells[cell] = 0;
      gap = cell;
    }
  }

  /** Returns the cell that holds the key, or the empty cell where it belongs. */
  #cellOf(key: number): number {
    const mask = this.#cells.length - 1;
    // Keys are random, so their low bits serve as the hash.
    let cell = key & mask;
    for (;;) {
      const found = this.#cells[cell] ?? 0;
      if (found === 0 || this.#keyOf(found - 1) === key) return cell;
      cell = (cell + 1) & mask;
    }
  }

  #grow(): void {
    const old = this.#cells;
    this.#cells = new Uint32Array(old.length * 2);
    for (const cell of old) {
      if (cell !== 0) this.#cells[this.#cellOf(this.#keyOf(cell - 1))] = cell;
    }
  }
}
