/**
 * memberlist's message compression, with an LZW codec that is compatible with Go's `compress/lzw`.
 */
import { copyOf } from '../../../../../lib/bytes.ts';
import { compressed, messageTypes } from './messages.ts';
import { decode, encodeMessage } from './struct.ts';

const lzwAlgorithm = 0;

/** Returns the compressed message, or the original if compression does not make it smaller. */
export function compressMessage(message: Uint8Array): Uint8Array {
  const smaller = encodeMessage(messageTypes.compressed, compressed, {
    algo: lzwAlgorithm,
    buf: compressLzw(message),
  });
  return smaller.length < message.length ? smaller : message;
}

/**
 * Decompresses a message body (without the type byte). Returns undefined if malformed or too large.
 */
export function decompressBody(body: Uint8Array, bytesMax: number): Uint8Array | undefined {
  const decoded = decode(compressed, body);
  if (decoded.problem !== undefined || decoded.value.algo !== lzwAlgorithm) return undefined;
  return decompressLzw(decoded.value.buf, bytesMax);
}

/** Codes 0 to 255 are literals. The next two are control codes. */
const clearCode = 256;
const endCode = 257;
const firstFreeCode = 258;
const widthMin = 9;
const widthMax = 12;
const codeMax = (1 << widthMax) - 1;

/** The compressor's hash table has four slots for each LZW code, so that collisions are rare. */
const slotsMask = (4 << widthMax) - 1;
const slots = new Uint32Array(slotsMask + 1);

/**
 * Produces the same bytes as Go's `compress/lzw` with LSB order and 8-bit literals (the GIF
 * variant).
 */
export function compressLzw(input: Uint8Array): Uint8Array {
  // Worst case: one 12-bit code per input byte, plus the clear and end codes.
  const output = new Uint8Array(Math.ceil((input.length * widthMax) / 8) + 16);
  let length = 0;
  let pending = 0;
  let pendingBits = 0;
  let width = widthMin;
  let lastCode = endCode;
  const emit = (code: number) => {
    pending |= code << pendingBits;
    pendingBits += width;
    while (pendingBits >= 8) {
      output[length++] = pending & 0xff;
      pending >>>= 8;
      pendingBits -= 8;
    }
  };
  /** Allocates the next code. Returns false if the table was full and has been reset. */
  const advance = (): boolean => {
    lastCode += 1;
    if (lastCode === 1 << width && width < widthMax) width += 1;
    if (lastCode !== codeMax) return true;
    emit(clearCode);
    width = widthMin;
    lastCode = endCode;
    slots.fill(0);
    return false;
  };
  emit(clearCode);
  slots.fill(0);
  let prefix = -1;
  for (const byte of input) {
    if (prefix === -1) {
      prefix = byte;
      continue;
    }
    const key = (prefix << 8) | byte;
    let slot = (Math.imul(key, 0x9e3779b1) >>> 16) & slotsMask;
    let entry = slots[slot] ?? 0;
    while (entry !== 0 && entry >>> widthMax !== key) {
      slot = (slot + 1) & slotsMask;
      entry = slots[slot] ?? 0;
    }
    if (entry !== 0) {
      prefix = entry & codeMax;
      continue;
    }
    emit(prefix);
    prefix = byte;
    if (advance()) slots[slot] = (key << widthMax) | lastCode;
  }
  if (prefix !== -1) {
    emit(prefix);
    advance();
  }
  emit(endCode);
  if (pendingBits > 0) output[length++] = pending & 0xff;
  return copyOf(output, 0, length);
}

const prefixes = new Uint16Array(codeMax + 1);
const suffixes = new Uint8Array(codeMax + 1);
const scratch = new Uint8Array(codeMax + 2);

/**
 * Decompresses the output of Go's `compress/lzw` with LSB order and 8-bit literals. Returns
 * undefined if the input is malformed, is truncated or expands beyond `bytesMax`, which bounds
 * decompression bombs.
 */
export function decompressLzw(input: Uint8Array, bytesMax: number): Uint8Array | undefined {
  let output = new Uint8Array(Math.min(bytesMax, Math.max(64, 4 * input.length)));
  let length = 0;
  let position = 0;
  let pending = 0;
  let pendingBits = 0;
  let width = widthMin;
  let highest = endCode;
  let previous = -1;
  for (;;) {
    while (pendingBits < width) {
      const byte = input[position++];
      if (byte === undefined) return undefined;
      pending |= byte << pendingBits;
      pendingBits += 8;
    }
    const code = pending & ((1 << width) - 1);
    pending >>>= width;
    pendingBits -= width;
    if (code === endCode) return copyOf(output, 0, length);
    if (code === clearCode) {
      width = widthMin;
      highest = endCode;
      previous = -1;
      continue;
    }
    if (code > highest || (previous === -1 && code >= clearCode)) return undefined;
    // Each table entry is an earlier code plus one byte, so following the entries yields the bytes
    // in reverse order. The input may also use the code that is only now being defined. That code
    // stands for the previous code's bytes followed by the first of those bytes.
    let start = scratch.length;
    const isNewest = code === highest && previous !== -1 && code >= firstFreeCode;
    let walk = isNewest ? previous : code;
    if (isNewest) start -= 1;
    while (walk >= clearCode) {
      scratch[--start] = suffixes[walk] ?? 0;
      walk = prefixes[walk] ?? 0;
    }
    scratch[--start] = walk;
    if (isNewest) scratch[scratch.length - 1] = walk;
    if (previous !== -1 && highest <= codeMax) {
      suffixes[highest] = walk;
      prefixes[highest] = previous;
    }
    const count = scratch.length - start;
    if (length + count > bytesMax) return undefined;
    if (length + count > output.length) {
      const grown = new Uint8Array(Math.min(bytesMax, Math.max(2 * output.length, length + count)));
      grown.set(output);
      output = grown;
    }
    output.set(scratch.subarray(start), length);
    length += count;
    previous = code;
    highest += 1;
    if (highest >= 1 << width) {
      if (width === widthMax) {
        previous = -1;
        highest -= 1;
      } else {
        width += 1;
      }
    }
  }
}
