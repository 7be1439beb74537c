/** Finds the slot of a region by its key. Open addressing: 8 to 16 bytes for each, whatever the keys are. */
export class KeyIndex {
  /** Keys by slot, which belong to whoever has the slots. */
  readonly #keyOf: (slot: number) => number;
  /** Slot + 1; 0: nothing. Never more than half full. */
  #cells = new Uint32Array(64);
  #count = 0;

  constructor(keyOf: (slot: number) => number) {
    this.#keyOf = keyOf;
  }

  /** -1: there is none. */
  find(key: number): number {
    const cell = this.#cellOf(key);
    return (this.#cells[cell] ?? 0) - 1;
  }

  /** Its slot has the key already. */
  add(slot: number): void {
    if (this.#count * 2 >= this.#cells.length) this.#grow();
    this.#cells[this.#cellOf(this.#keyOf(slot))] = slot + 1;
    this.#count += 1;
  }

  /** While its slot still has the key. */
  delete(slot: number): void {
    const mask = this.#cells.length - 1;
    let gap = this.#cellOf(this.#keyOf(slot));
    this.#cells[gap] = 0;
    this.#count -= 1;
    // What was put further on because of it moves back, so that it is still found.
    for (let cell = (gap + 1) & mask; this.#cells[cell] !== 0; cell = (cell + 1) & mask) {
      const moved = this.#cells[cell] ?? 0;
      const home = this.#keyOf(moved - 1) & mask;
      if (((cell - home) & mask) < ((cell - gap) & mask)) continue;
      this.#cells[gap] = moved;
      this.#cells[cell] = 0;
      gap = cell;
    }
  }

  /** Where the key is, or would be. */
  #cellOf(key: number): number {
    const mask = this.#cells.length - 1;
    // Keys are random: their last bits are as good as any hash.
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
