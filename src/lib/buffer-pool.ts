/** Reusable memory for copying files. The page faults of a new buffer cost more than the copy. */

const bufferBytes = 512 << 10;
/** Further buffers are left to the garbage collector. */
const freeMax = 8;
const free: Buffer[] = [];

/** Returns a buffer with arbitrary content, which the caller must not use after disposing of the result. */
export function borrowBuffer(): Disposable & { readonly bytes: Buffer } {
  const bytes = free.pop() ?? Buffer.allocUnsafe(bufferBytes);
  return { bytes, [Symbol.dispose]: () => void (free.length < freeMax && free.push(bytes)) };
}
