/** Collects a byte stream. `buffer` from `node:stream/consumers` copies the bytes twice more. */
export async function readWhole(stream: AsyncIterable<Uint8Array>): Promise<Buffer> {
  return Buffer.concat(await Array.fromAsync(stream));
}
