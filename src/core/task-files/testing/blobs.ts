/** Helpers for tests of blob stores. */
import { createHash, randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import type { Blobs } from '../ports/blobs.ts';

export function newFile(sizeBytes = 1000) {
  const bytes = randomBytes(sizeBytes);
  const sha256 = createHash('sha256').update(bytes).digest('hex');
  return {
    bytes,
    sha256,
    addTo: (blobs: Blobs) => blobs.add(Readable.from([bytes]), sizeBytes),
    putIn: (blobs: Blobs) => blobs.put(sha256, Readable.from([bytes]), sizeBytes),
  };
}

export async function read(blobs: Blobs, sha256: string): Promise<Buffer | undefined> {
  const content = await blobs.get(sha256);
  return content && (await buffer(content.stream));
}
