/** Decodes Docker's multiplexed attach stream, as "Attach to a container" in its API reference describes. */

/** A frame's header has its stream in the first byte, and the length of its payload in the last four. */
const headerBytes = 8;
const stdoutStream = 1;

export class AttachFrames {
  readonly #header = Buffer.alloc(headerBytes);
  #headerLength = 0;
  #payloadBytesLeft = 0;

  /** Returns the output in the next chunk. A frame can span several chunks. */
  split(chunk: Uint8Array): { readonly stdout: Buffer; readonly stderr: Buffer } {
    const stdout: Uint8Array[] = [];
    const stderr: Uint8Array[] = [];
    for (let at = 0; at < chunk.length;) {
      const wanted = this.#payloadBytesLeft || headerBytes - this.#headerLength;
      const part = chunk.subarray(at, at + wanted);
      at += part.length;
      if (this.#payloadBytesLeft > 0) {
        (this.#header[0] === stdoutStream ? stdout : stderr).push(part);
        this.#payloadBytesLeft -= part.length;
      } else {
        this.#header.set(part, this.#headerLength);
        this.#headerLength = (this.#headerLength + part.length) % headerBytes;
        if (this.#headerLength === 0) this.#payloadBytesLeft = this.#header.readUInt32BE(4);
      }
    }
    return { stdout: Buffer.concat(stdout), stderr: Buffer.concat(stderr) };
  }
}
