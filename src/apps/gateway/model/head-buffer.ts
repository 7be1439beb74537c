/** Collects the head of an HTTP/1.1 message without searching the same bytes again for each chunk. */
import { GrowingBuffer } from '../../../lib/growing-buffer.ts';

export const headEnd = Buffer.from('\r\n\r\n');

export class HeadBuffer extends GrowingBuffer {
  /** Returns the offset of `headEnd` in the content, or -1 if the head is still incomplete. */
  override append(chunk: Buffer): number {
    const from = Math.max(0, this.length - (headEnd.length - 1));
    super.append(chunk);
    return this.bytes.indexOf(headEnd, from);
  }
}
