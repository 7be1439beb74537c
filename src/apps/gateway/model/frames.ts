/** Splits a byte stream into messages that carry their own length. */

export interface Framing {
  /** The number of bytes that `lengthOf` reads. */
  readonly headerBytes: number;
  /** The size of the message at the start of `bytes`, including its header. */
  lengthOf(bytes: Buffer): number;
}

/** A 32-bit session number, a 16-bit length and the datagram. */
export const tunnelFraming: Framing = {
  headerBytes: 6,
  lengthOf: (bytes) => 6 + bytes.readUInt16BE(4),
};

/** DNS over TCP (RFC 1035 §4.2.2). */
export const dnsFraming: Framing = {
  headerBytes: 2,
  lengthOf: (bytes) => 2 + bytes.readUInt16BE(0),
};

/** IPv4 and IPv6 packets. */
export const ipFraming: Framing = {
  headerBytes: 20,
  lengthOf: (bytes) =>
    bytes.readUInt8(0) >> 4 === 6 ? 40 + bytes.readUInt16BE(4) : bytes.readUInt16BE(2),
};

/** Buffers at most one incomplete message, which is at most 64 KiB plus its header. */
export class FrameReader {
  readonly #framing: Framing;
  #rest: Buffer = Buffer.alloc(0);

  constructor(framing: Framing) {
    this.#framing = framing;
  }

  /** Returns the messages that the chunk completes, with their headers. */
  read(chunk: Buffer): Buffer[] {
    const { headerBytes } = this.#framing;
    const frames: Buffer[] = [];
    let bytes = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk]);
    while (bytes.length >= headerBytes) {
      const length = Math.max(headerBytes, this.#framing.lengthOf(bytes));
      if (length > bytes.length) break;
      frames.push(bytes.subarray(0, length));
      bytes = bytes.subarray(length);
    }
    this.#rest = bytes;
    return frames;
  }
}
