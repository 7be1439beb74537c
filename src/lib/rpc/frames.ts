/**
 * The wire format of an RPC channel. A frame is two big-endian 32-bit lengths, a JSON message and
 * optional raw bytes.
 */
import { GrowingBuffer } from '../growing-buffer.ts';

const headerBytes = 8;
/** Size limit for a frame. It is large enough for the longest list of a task's output files. */
export const frameBytesMax = 64 << 20;

/** Limits the memory that a peer can occupy by announcing a frame. File chunks are smaller. */
const reservedBytesMax = 2 << 20;

export interface Frame {
  readonly message: unknown;
  readonly bytes: Buffer;
}

/** Returns the start of a frame. The caller writes `byteCount` raw bytes after it. */
export function encodeFrameHead(message: unknown, byteCount: number): Buffer {
  const json = JSON.stringify(message);
  const jsonBytes = Buffer.byteLength(json);
  const head = Buffer.allocUnsafe(headerBytes + jsonBytes);
  head.writeUInt32BE(jsonBytes, 0);
  head.writeUInt32BE(byteCount, 4);
  head.write(json, headerBytes);
  return head;
}

/** Splits a byte stream into frames. */
export class FrameDecoder {
  readonly #buffer = new GrowingBuffer();

  /** Returns the frames that this chunk completes. Throws if one is too large or is not JSON. */
  push(chunk: Buffer): readonly Frame[] {
    this.#buffer.append(chunk);
    const frames: Frame[] = [];
    let rest = this.#buffer.bytes;
    while (rest.length >= headerBytes) {
      const jsonEnd = headerBytes + rest.readUInt32BE(0);
      const end = jsonEnd + rest.readUInt32BE(4);
      if (end > frameBytesMax)
        throw new RangeError(`an RPC frame has ${end} bytes, but the limit is ${frameBytesMax}`);
      if (rest.length < end) {
        if (frames.length === 0) this.#buffer.reserve(Math.min(end, reservedBytesMax));
        break;
      }
      const message: unknown = JSON.parse(rest.toString('utf8', headerBytes, jsonEnd));
      frames.push({ message, bytes: rest.subarray(jsonEnd, end) });
      rest = rest.subarray(end);
    }
    if (frames.length > 0) {
      this.#buffer.take();
      if (rest.length > 0) this.#buffer.append(rest);
    }
    return frames;
  }
}
