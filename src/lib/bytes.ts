/** Of a slab from which short arrays are cut: memory of its own costs each of them more than its use. */
const slabBytes = 8192;
/** Longer arrays get their own memory, so that keeping one never keeps a slab much larger than it. */
const shortBytesMax = 1024;

let slab = new ArrayBuffer(0);
let slabUsed = 0;

/** An array of that length; what is in it is not told. Its buffer may hold others too. */
export function allocateBytes(length: number): Uint8Array<ArrayBuffer> {
  if (length > shortBytesMax) return new Uint8Array(length);
  if (slabUsed + length > slab.byteLength) {
    slab = new ArrayBuffer(slabBytes);
    slabUsed = 0;
  }
  slabUsed += length;
  return new Uint8Array(slab, slabUsed - length, length);
}

/** These bytes in memory of their own, also where they are a Buffer, whose `slice` copies nothing. */
export function copyOf(bytes: Uint8Array, start = 0, end = bytes.length): Uint8Array<ArrayBuffer> {
  return new Uint8Array(bytes.subarray(start, end));
}

/** All parts, one after the other. */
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

/** Big-endian, 4 bytes. */
export function uint32Bytes(value: number): Uint8Array {
  return Uint8Array.of(value >>> 24, value >>> 16, value >>> 8, value);
}

/** Big-endian, from 4 bytes at `at`; 0 for missing ones. */
export function readUint32(bytes: Uint8Array, at: number): number {
  const high = ((bytes[at] ?? 0) << 24) | ((bytes[at + 1] ?? 0) << 16);
  return (high | ((bytes[at + 2] ?? 0) << 8) | (bytes[at + 3] ?? 0)) >>> 0;
}

/** SHA-256, handed in by the caller: the core brings no cryptography of its own. */
export type Sha256 = (data: Uint8Array) => Uint8Array;

/** Have both the same bytes? Takes a time that depends on the length only: some are hashes of secrets. */
export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false;
  let difference = 0;
  for (let i = 0; i < a.length; i++) difference |= (a[i] ?? 0) ^ (b[i] ?? 0);
  return difference === 0;
}

/** Lower-case hex. */
export function toHex(bytes: Uint8Array): string {
  let text = '';
  for (const byte of bytes) text += byte.toString(16).padStart(2, '0');
  return text;
}

/** The bytes of hex text; undefined when it is none. */
export function fromHex(text: string): Uint8Array | undefined {
  if (text.length % 2 !== 0 || !/^[0-9a-f]*$/i.test(text)) return undefined;
  return Uint8Array.from({ length: text.length / 2 }, (_, i) =>
    Number.parseInt(text.slice(2 * i, 2 * i + 2), 16),
  );
}

/**
 * Crockford's base32: letter case does not matter, i and l are read as 1, o as 0, and there is no u,
 * so that codes can be read aloud and typed.
 */
const alphabet = '0123456789abcdefghjkmnpqrstvwxyz';

const digitOf = new Map(Array.from(alphabet, (letter, value) => [letter, value] as const));
digitOf.set('i', 1).set('l', 1).set('o', 0);

/** Lower case, no padding; five bits a character, the last one filled up with zero bits. */
export function encodeBase32(bytes: Uint8Array): string {
  let text = '';
  let buffer = 0;
  let bits = 0;
  for (const byte of bytes) {
    buffer = (buffer << 8) | byte;
    for (bits += 8; bits >= 5; bits -= 5) text += alphabet.charAt((buffer >>> (bits - 5)) & 31);
    buffer &= (1 << bits) - 1;
  }
  return bits === 0 ? text : text + alphabet.charAt((buffer << (5 - bits)) & 31);
}

/** Undefined when a character is no digit, or when no bytes are written this way. */
export function decodeBase32(text: string): Uint8Array | undefined {
  const bytes = new Uint8Array(Math.floor((text.length * 5) / 8));
  let at = 0;
  let buffer = 0;
  let bits = 0;
  for (const letter of text.toLowerCase()) {
    const digit = digitOf.get(letter);
    if (digit === undefined) return undefined;
    buffer = (buffer << 5) | digit;
    bits += 5;
    if (bits < 8) continue;
    bits -= 8;
    bytes[at++] = buffer >>> bits;
    buffer &= (1 << bits) - 1;
  }
  // Five left-over bits or more are a character too many; those of a whole text are zero.
  return bits >= 5 || buffer !== 0 ? undefined : bytes;
}
