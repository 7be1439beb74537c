/** Byte array utilities: allocation, comparison and hex. */

/**
 * Size of the slab from which short arrays are allocated. A separate buffer for each would be
 * slower.
 */
const slabBytes = 8192;
/** Longer arrays get their own buffer. */
const shortBytesMax = 1024;

let slab = new ArrayBuffer(0);
let slabUsed = 0;

/** Allocates an array with unspecified content. Its buffer may be shared with other arrays. */
export function allocateBytes(length: number): Uint8Array<ArrayBuffer> {
  if (length > shortBytesMax) return new Uint8Array(length);
  if (slabUsed + length > slab.byteLength) {
    slab = new ArrayBuffer(slabBytes);
    slabUsed = 0;
  }
  slabUsed += length;
  return new Uint8Array(slab, slabUsed - length, length);
}

/** Copies bytes into a new buffer. Unlike `slice`, this also copies when given a `Buffer`. */
export function copyOf(bytes: Uint8Array, start = 0, end = bytes.length): Uint8Array<ArrayBuffer> {
  return new Uint8Array(bytes.subarray(start, end));
}

/** Concatenates byte arrays. */
export function concatBytes(...parts: readonly Uint8Array[]): Uint8Array {
  let length = 0;
  for (const part of parts) length += part.length;
  const whole = allocateBytes(length);
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}

/** Encodes a 32-bit big-endian integer. */
export function uint32Bytes(value: number): Uint8Array {
  return Uint8Array.of(value >>> 24, value >>> 16, value >>> 8, value);
}

/** Reads a 32-bit big-endian integer at offset `at`. Missing bytes are read as 0. */
export function readUint32(bytes: Uint8Array, at: number): number {
  const high = ((bytes[at] ?? 0) << 24) | ((bytes[at + 1] ?? 0) << 16);
  return (high | ((bytes[at + 2] ?? 0) << 8) | (bytes[at + 3] ?? 0)) >>> 0;
}

/** A SHA-256 function. Callers inject it so that model code does not depend on a crypto library. */
export type Sha256 = (data: Uint8Array) => Uint8Array;

/** Compares in constant time for a given length, because some inputs are hashes of secrets. */
export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false;
  let difference = 0;
  for (let i = 0; i < a.length; i++) difference |= (a[i] ?? 0) ^ (b[i] ?? 0);
  return difference === 0;
}

/** Encodes bytes as lower-case hex. */
export function toHex(bytes: Uint8Array): string {
  let text = '';
  for (const byte of bytes) text += byte.toString(16).padStart(2, '0');
  return text;
}

/** Decodes hex. Returns undefined if the text is not valid hex. */
export function fromHex(text: string): Uint8Array | undefined {
  if (text.length % 2 !== 0 || !/^[0-9a-f]*$/i.test(text)) return undefined;
  return Uint8Array.from({ length: text.length / 2 }, (_, i) =>
    Number.parseInt(text.slice(2 * i, 2 * i + 2), 16),
  );
}
