/**
 * Keeps a file or a pipe from getting output twice when an interrupted task runs again. Most commands repeat
 * what they have printed, so the new attempt's output continues where the earlier one has stopped.
 */

/** Output beyond this size is not kept for the comparison. */
const comparedBytesMax = 16 << 20;

export class RepeatedOutput {
  /** Everything that has been written, or null if that is too much or mixes attempts. */
  #written: Buffer[] | null = [];
  #writtenBytes = 0;
  #attempt = 0;
  /** While the current attempt repeats `#written`: those bytes, and how many of them it has repeated. */
  #repeat: { readonly bytes: Buffer; count: number } | undefined;
  #isMixed = false;

  /** Whether the output differs from that of the last attempt alone. Read it after the task has ended. */
  isMixed(lastAttempt: number): boolean {
    const isStale = this.#writtenBytes > 0 && this.#attempt < lastAttempt;
    return this.#isMixed || isStale || this.#repeat !== undefined;
  }

  /** Returns the bytes to write for a chunk of an attempt's stdout. */
  filter(attempt: number, chunk: Uint8Array): Uint8Array {
    if (attempt !== this.#attempt && this.#writtenBytes > 0) {
      if (this.#written) this.#repeat = { bytes: Buffer.concat(this.#written), count: 0 };
      else this.#isMixed = true;
    }
    this.#attempt = attempt;
    const fresh = this.#withoutRepetition(chunk);
    this.#writtenBytes += fresh.length;
    if (this.#writtenBytes > comparedBytesMax) this.#written = null;
    this.#written?.push(Buffer.from(fresh));
    return fresh;
  }

  #withoutRepetition(chunk: Uint8Array): Uint8Array {
    if (this.#repeat === undefined) return chunk;
    const { bytes, count } = this.#repeat;
    const expected = bytes.subarray(count, count + chunk.length);
    if (!expected.equals(chunk.subarray(0, expected.length))) {
      this.#repeat = undefined;
      this.#written = null;
      this.#isMixed = true;
      return Buffer.concat([bytes.subarray(0, count), chunk]);
    }
    this.#repeat.count += expected.length;
    if (this.#repeat.count === bytes.length) this.#repeat = undefined;
    return chunk.subarray(expected.length);
  }
}
