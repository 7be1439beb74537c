/** A byte buffer for input that arrives in chunks. Appending takes amortized linear time. */

const empty = Buffer.alloc(0);

export class GrowingBuffer {
  #storage: Buffer = empty;
  #length = 0;

  get length(): number {
    return this.#length;
  }

  /** A view of the content. Later calls do not modify the bytes in this view. */
  get bytes(): Buffer {
    const isFull = this.#length === this.#storage.length;
    return isFull ? this.#storage : this.#storage.subarray(0, this.#length);
  }

  /** The first chunk is kept without a copy, so the caller must not modify it afterwards. */
  append(chunk: Buffer): void {
    const length = this.#length + chunk.length;
    if (this.#length === 0) this.#storage = chunk;
    else {
      if (length > this.#storage.length) {
        const larger = Buffer.alloc(Math.max(length, 2 * this.#length));
        larger.set(this.bytes);
        this.#storage = larger;
      }
      this.#storage.set(chunk, this.#length);
    }
    this.#length = length;
  }

  /** Allocates space for `capacity` bytes in total, which saves the copies of repeated growth. */
  reserve(capacity: number): void {
    if (this.#length === 0 || capacity <= this.#storage.length) return;
    const larger = Buffer.allocUnsafe(capacity);
    larger.set(this.bytes);
    this.#storage = larger;
  }

  /** Returns the content and empties the buffer. */
  take(): Buffer {
    const { bytes } = this;
    this.#storage = empty;
    this.#length = 0;
    return bytes;
  }
}
