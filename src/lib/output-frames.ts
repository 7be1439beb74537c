/**
 * Multiplexes stdout and stderr into one byte stream, in the format of Docker's attach API. A frame has an
 * 8-byte header: the descriptor (1 or 2), three zero bytes, and the payload's length in big-endian order.
 */
import { MusterError } from './errors.ts';

export interface OutputChunk {
  readonly stream: 'stdout' | 'stderr';
  readonly bytes: Uint8Array;
}

const headerBytes = 8;

export function encodeFrame({ stream, bytes }: OutputChunk): Buffer {
  const header = Buffer.alloc(headerBytes);
  header.writeUInt8(stream === 'stdout' ? 1 : 2);
  header.writeUInt32BE(bytes.length, 4);
  return Buffer.concat([header, bytes]);
}

/** Decodes frames that arrive in arbitrary pieces. It buffers no payload. */
export class FrameDecoder {
  readonly #header = Buffer.alloc(headerBytes);
  #headerLength = 0;
  #remainingBytes = 0;

  /** Throws UNAVAILABLE if a header is invalid. */
  *decode(input: Uint8Array): Generator<OutputChunk> {
    for (let at = 0; at < input.length;) {
      const wantedBytes = this.#remainingBytes || headerBytes - this.#headerLength;
      const bytes = input.subarray(at, at + wantedBytes);
      at += bytes.length;
      if (this.#remainingBytes === 0) this.#readHeader(bytes);
      else {
        this.#remainingBytes -= bytes.length;
        yield { stream: this.#header[0] === 1 ? 'stdout' : 'stderr', bytes };
      }
    }
  }

  #readHeader(bytes: Uint8Array): void {
    this.#header.set(bytes, this.#headerLength);
    this.#headerLength = (this.#headerLength + bytes.length) % headerBytes;
    if (this.#headerLength > 0) return;
    if (![1, 2].includes(this.#header.readUInt32LE()))
      throw new MusterError('UNAVAILABLE', 'the node sent malformed output');
    this.#remainingBytes = this.#header.readUInt32BE(4);
  }
}
