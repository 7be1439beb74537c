/** A MessagePack reader and writer that are compatible with HashiCorp's go-msgpack. */
import { allocateBytes } from '../../../../../lib/bytes.ts';
import { wireLimits } from './limits.ts';

const strictUtf8 = new TextDecoder('utf-8', { fatal: true });
const noBytes = new Uint8Array(0);
/** Strings up to this length are decoded by hand. TextDecoder is faster for longer ones. */
const shortTextBytes = 48;

/**
 * Reads both the old (raw) and the new (str8, bin) MessagePack formats. Never throws: the first
 * error is stored in `problem` and later reads return zero values, so the caller checks once at the
 * end. Lengths and counts are validated against the remaining input before anything is allocated.
 */
export class MsgpackReader {
  readonly bytes: Uint8Array;
  /** Offset of the next value. */
  position: number;
  /** The first error, or undefined if there has been none. */
  problem: string | undefined;
  /** After a `truncated` error, the minimum total input length that is needed. */
  neededBytes = 0;
  #depth = 0;

  constructor(bytes: Uint8Array, position = 0) {
    this.bytes = bytes;
    this.position = position;
  }

  fail(problem: string): void {
    this.problem ??= problem;
  }

  /** Whether `count` more bytes are available. Sets the `truncated` error if not. */
  #has(count: number): boolean {
    if (this.problem !== undefined) return false;
    if (this.position + count <= this.bytes.length) return true;
    this.neededBytes = this.position + count;
    this.problem = 'truncated';
    return false;
  }

  /** Reads a big-endian integer by hand, which is cheaper than creating a DataView per message. */
  #unsigned(width: number): number {
    if (!this.#has(width)) return 0;
    let value = 0;
    for (const end = this.position + width; this.position < end; this.position++) {
      value = value * 0x100 + (this.bytes[this.position] ?? 0);
    }
    return value;
  }

  #unsigned64(): number {
    const value = this.#unsigned(8);
    if (!Number.isSafeInteger(value)) this.fail('a number is too large');
    return this.problem === undefined ? value : 0;
  }

  #signed(width: number): number {
    const value = this.#unsigned(width);
    return value >= 2 ** (8 * width - 1) ? value - 2 ** (8 * width) : value;
  }

  #signed64(): number {
    const high = this.#signed(4);
    const value = high * 2 ** 32 + this.#unsigned(4);
    if (!Number.isSafeInteger(value)) this.fail('a number is too large');
    return this.problem === undefined ? value : 0;
  }

  /** If the next value is nil, consumes it and returns true. */
  readNil(): boolean {
    if (!this.#has(1) || this.bytes[this.position] !== 0xc0) return false;
    this.position += 1;
    return true;
  }

  /** Reads a safe integer. Nil reads as 0. */
  readInteger(): number {
    const head = this.#unsigned(1);
    if (head <= 0x7f) return head;
    if (head >= 0xe0) return head - 0x100;
    if (head === 0xcc) return this.#unsigned(1);
    if (head === 0xcd) return this.#unsigned(2);
    if (head === 0xce) return this.#unsigned(4);
    if (head === 0xcf) return this.#unsigned64();
    if (head === 0xd0) return this.#signed(1);
    if (head === 0xd1) return this.#signed(2);
    if (head === 0xd2) return this.#signed(4);
    if (head === 0xd3) return this.#signed64();
    if (head !== 0xc0) this.fail('expected an integer');
    return 0;
  }

  /** Reads a float or an integer. */
  readFloat(): number {
    const head = this.bytes[this.position];
    if (head !== 0xca && head !== 0xcb) return this.readInteger();
    const width = head === 0xca ? 4 : 8;
    if (!this.#has(1 + width)) return 0;
    const at = this.position + 1;
    this.position = at + width;
    const view = new DataView(this.bytes.buffer, this.bytes.byteOffset + at, width);
    return width === 4 ? view.getFloat32(0) : view.getFloat64(0);
  }

  /** Nil reads as false. */
  readBoolean(): boolean {
    const head = this.#unsigned(1);
    if (head === 0xc3) return true;
    if (head !== 0xc2 && head !== 0xc0) this.fail('expected true or false');
    return false;
  }

  #rawLength(): number {
    const head = this.#unsigned(1);
    if (head >= 0xa0 && head <= 0xbf) return head & 0x1f;
    if (head === 0xda || head === 0xc5) return this.#unsigned(2);
    if (head === 0xdb || head === 0xc6) return this.#unsigned(4);
    if (head === 0xd9 || head === 0xc4) return this.#unsigned(1);
    if (head !== 0xc0) this.fail('expected bytes or text');
    return 0;
  }

  /** Returns a view into the input, not a copy. Nil reads as empty. */
  readBytes(): Uint8Array {
    const length = this.#rawLength();
    if (length === 0 || !this.#has(length)) return noBytes;
    const start = this.position;
    this.position += length;
    return this.bytes.subarray(start, this.position);
  }

  /** If the next value equals `expected` (at most 31 bytes), consumes it and returns true. */
  readIfSame(expected: Uint8Array): boolean {
    const { bytes, position } = this;
    const { length } = expected;
    if (bytes[position] !== (0xa0 | length)) return false;
    for (let i = 0; i < length; i++) if (bytes[position + 1 + i] !== expected[i]) return false;
    this.position = position + 1 + length;
    return true;
  }

  /**
   * Reads a string. It must be valid UTF-8, so that a forwarded string re-encodes to the same
   * bytes. Nil reads as empty.
   */
  readText(): string {
    const length = this.#rawLength();
    if (length === 0 || !this.#has(length)) return '';
    const start = this.position;
    this.position += length;
    if (length > shortTextBytes) return this.#decode(start);
    let text = '';
    for (let at = start; at < this.position; at++) {
      const byte = this.bytes[at] ?? 0;
      if (byte > 0x7f) return this.#decode(start);
      text += String.fromCharCode(byte);
    }
    return text;
  }

  #decode(start: number): string {
    try {
      return strictUtf8.decode(this.bytes.subarray(start, this.position));
    } catch {
      this.fail('text is not UTF-8');
      return '';
    }
  }

  /** Returns the number of elements. Call `leave` after reading them. Nil reads as empty. */
  enterArray(): number {
    const head = this.#unsigned(1);
    if (head >= 0x90 && head <= 0x9f) return this.#enter(head & 0x0f, 1);
    if (head === 0xdc) return this.#enter(this.#unsigned(2), 1);
    if (head === 0xdd) return this.#enter(this.#unsigned(4), 1);
    if (head !== 0xc0) this.fail('expected an array');
    return this.#enter(0, 1);
  }

  /** Returns the number of key-value pairs. Call `leave` after reading them. Nil reads as empty. */
  enterMap(): number {
    const head = this.#unsigned(1);
    if (head >= 0x80 && head <= 0x8f) return this.#enter(head & 0x0f, 2);
    if (head === 0xde) return this.#enter(this.#unsigned(2), 2);
    if (head === 0xdf) return this.#enter(this.#unsigned(4), 2);
    if (head !== 0xc0) this.fail('expected a map');
    return this.#enter(0, 2);
  }

  #enter(count: number, entryBytesMin: number): number {
    this.#depth += 1;
    if (this.#depth > wireLimits.depthMax) this.fail('nested too deeply');
    if (count > wireLimits.countMax) this.fail('too many entries');
    return this.#has(count * entryBytesMin) ? count : 0;
  }

  leave(): void {
    this.#depth -= 1;
  }

  /** Skips one value of any type. */
  skip(): void {
    const head = this.bytes[this.position];
    if (!this.#has(1) || head === undefined) return;
    if (head <= 0x7f || head >= 0xe0 || (head >= 0xcc && head <= 0xd3)) this.readInteger();
    else if (head === 0xca || head === 0xcb) this.readFloat();
    else if (head === 0xc0 || head === 0xc2 || head === 0xc3) this.position += 1;
    else if ((head >= 0xa0 && head <= 0xbf) || (head >= 0xc4 && head <= 0xc6)) this.readBytes();
    else if (head >= 0xd9 && head <= 0xdb) this.readBytes();
    else if (head <= 0x8f || head === 0xde || head === 0xdf) this.#skipEntries(this.enterMap() * 2);
    else if (head <= 0x9f || head === 0xdc || head === 0xdd) this.#skipEntries(this.enterArray());
    else this.fail('unsupported value type');
  }

  #skipEntries(count: number): void {
    for (let i = 0; i < count && this.problem === undefined; i++) this.skip();
    this.leave();
  }
}

const utf8 = new TextEncoder();
const initialCapacity = 512;
/** Buffers up to this length are copied in a loop, which is cheaper than calling `set`. */
const shortBytes = 24;

/**
 * Writes the old MessagePack format, as go-msgpack does without `WriteExt`: strings and bytes both
 * use the raw types (0xa0 to 0xbf, 0xda, 0xdb), and integers use their shortest encoding.
 */
export class MsgpackWriter {
  #bytes = new Uint8Array(initialCapacity);
  #view = new DataView(this.#bytes.buffer);
  #length = 0;

  get length(): number {
    return this.#length;
  }

  /** Returns a copy of the output. The writer can continue, or be cleared and reused. */
  finish(): Uint8Array {
    const copy = allocateBytes(this.#length);
    copy.set(this.#bytes.subarray(0, this.#length));
    return copy;
  }

  clear(): void {
    this.#length = 0;
  }

  #reserve(count: number): number {
    const at = this.#length;
    this.#length += count;
    if (this.#length > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(this.#length, 2 * this.#bytes.length));
      grown.set(this.#bytes.subarray(0, at));
      this.#bytes = grown;
      this.#view = new DataView(grown.buffer);
    }
    return at;
  }

  writeByte(byte: number): void {
    const at = this.#reserve(1);
    this.#bytes[at] = byte;
  }

  /** Appends bytes without a header. */
  append(bytes: Uint8Array): void {
    const { length } = bytes;
    const at = this.#reserve(length);
    if (length > shortBytes) this.#bytes.set(bytes, at);
    else for (let i = 0; i < length; i++) this.#bytes[at + i] = bytes[i] ?? 0;
  }

  writeNil(): void {
    this.writeByte(0xc0);
  }

  writeBoolean(value: boolean): void {
    this.writeByte(value ? 0xc3 : 0xc2);
  }

  /** Writes a safe integer. */
  writeInteger(value: number): void {
    if (value >= 0) this.#writeUnsigned(value);
    else if (value >= -0x20) this.writeByte(value & 0xff);
    else this.#writeNegative(value);
  }

  // `#tagged` may grow the buffer, which replaces `#view`. Always call it in a separate statement
  // before using `#view`, or the value could be written to the old buffer.
  #writeNegative(value: number): void {
    if (value >= -0x80) {
      const at = this.#tagged(0xd0, 1);
      this.#view.setInt8(at, value);
    } else if (value >= -0x8000) {
      const at = this.#tagged(0xd1, 2);
      this.#view.setInt16(at, value);
    } else if (value >= -0x80000000) {
      const at = this.#tagged(0xd2, 4);
      this.#view.setInt32(at, value);
    } else {
      const at = this.#tagged(0xd3, 8);
      this.#view.setBigInt64(at, BigInt(value));
    }
  }

  #writeUnsigned(value: number): void {
    if (value <= 0x7f) this.writeByte(value);
    else if (value <= 0xff) {
      const at = this.#tagged(0xcc, 1);
      this.#view.setUint8(at, value);
    } else if (value <= 0xffff) this.#tagged16(0xcd, value);
    else if (value <= 0xffffffff) this.#tagged32(0xce, value);
    else {
      const at = this.#tagged(0xcf, 8);
      this.#view.setUint32(at, Math.floor(value / 2 ** 32));
      this.#view.setUint32(at + 4, value % 2 ** 32);
    }
  }

  /**
   * Reserves space for a MessagePack type byte (`tag`) and `count` further bytes, and writes the
   * type byte. Returns the offset of the further bytes.
   */
  #tagged(tag: number, count: number): number {
    const at = this.#reserve(1 + count);
    this.#bytes[at] = tag;
    return at + 1;
  }

  writeFloat(value: number): void {
    const at = this.#tagged(0xcb, 8);
    this.#view.setFloat64(at, value);
  }

  #writeRawHeader(length: number): void {
    if (length <= 31) this.writeByte(0xa0 | length);
    else if (length <= 0xffff) this.#tagged16(0xda, length);
    else this.#tagged32(0xdb, length);
  }

  #tagged16(tag: number, value: number): void {
    const at = this.#tagged(tag, 2);
    this.#view.setUint16(at, value);
  }

  #tagged32(tag: number, value: number): void {
    const at = this.#tagged(tag, 4);
    this.#view.setUint32(at, value);
  }

  /** Empty bytes are written as nil, as Go writes a nil slice. */
  writeBytes(bytes: Uint8Array): void {
    if (bytes.length === 0) {
      this.writeNil();
      return;
    }
    this.#writeRawHeader(bytes.length);
    this.append(bytes);
  }

  writeText(text: string): void {
    const { length } = text;
    if (length <= 31 && this.#writeAscii(text)) return;
    const bytes = utf8.encode(text);
    this.#writeRawHeader(bytes.length);
    this.append(bytes);
  }

  #writeAscii(text: string): boolean {
    const { length } = text;
    const at = this.#reserve(1 + length);
    this.#bytes[at] = 0xa0 | length;
    for (let i = 0; i < length; i++) {
      const code = text.charCodeAt(i);
      if (code > 0x7f) {
        this.#length = at;
        return false;
      }
      this.#bytes[at + 1 + i] = code;
    }
    return true;
  }

  writeArrayHeader(count: number): void {
    if (count <= 15) this.writeByte(0x90 | count);
    else if (count <= 0xffff) this.#tagged16(0xdc, count);
    else this.#tagged32(0xdd, count);
  }

  writeMapHeader(count: number): void {
    if (count <= 15) this.writeByte(0x80 | count);
    else if (count <= 0xffff) this.#tagged16(0xde, count);
    else this.#tagged32(0xdf, count);
  }
}
