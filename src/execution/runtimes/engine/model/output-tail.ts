/** Decodes the multiplexed output stream of the Docker Engine API, and keeps its end. */

/** A frame starts with the number of its stream, three zeros, and the length of its data (big endian). */
const headerBytes = 8;

export class OutputTail {
  readonly #bytesMax: number;
  #header: Buffer = Buffer.alloc(0);
  /** The data of the current frame that has not arrived yet. */
  #missingBytes = 0;
  #tail: Buffer = Buffer.alloc(0);

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** The last bytes of stdout and stderr together. */
  get text(): string {
    return String(this.#tail);
  }

  push(chunk: Buffer): void {
    for (let rest = chunk; rest.length > 0;) {
      const part = rest.subarray(0, this.#missingBytes || headerBytes - this.#header.length);
      rest = rest.subarray(part.length);
      if (this.#missingBytes > 0) {
        this.#missingBytes -= part.length;
        this.#tail = Buffer.concat([this.#tail, part]).subarray(-this.#bytesMax);
        continue;
      }
      this.#header = Buffer.concat([this.#header, part]);
      if (this.#header.length < headerBytes) continue;
      this.#missingBytes = this.#header.readUInt32BE(4);
      this.#header = Buffer.alloc(0);
    }
  }
}
