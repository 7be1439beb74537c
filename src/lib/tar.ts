/**
 * Writes the headers of tar archives. The GNU format allows names of any length and
 * encoding. `tar-reader.ts` reads archives.
 */
import { concatBytes } from './bytes.ts';

export interface TarFile {
  readonly name: Uint8Array;
  readonly sizeBytes: number;
  /** Permission bits. */
  readonly mode: number;
  /** The type flag: `0` file (the default), `2` symbolic link or `5` directory. */
  readonly type?: '0' | '2' | '5';
  /** The target of a symbolic link. */
  readonly link?: Uint8Array;
  /** In seconds since 1970. Default: 0. */
  readonly modifiedAt?: number;
}

export const tarBlockBytes = 512;
/** The end-of-archive marker. */
export const tarEnd: Uint8Array = new Uint8Array(2 * tarBlockBytes);
const nameBytes = 100;
const empty = new Uint8Array();

/** Returns the blocks that precede the content of a file. */
export function tarHeader(file: TarFile): Uint8Array {
  const { name, link = empty, type = '0' } = file;
  if (name.length <= nameBytes && link.length <= nameBytes) return header(file, type);
  return concatBytes(longText(link, 'K'), longText(name, 'L'), header(file, type));
}

/** Returns the size of `tarHeader` for a name and a link target of these lengths. */
export function tarHeaderBytes(nameLength: number, linkLength: number): number {
  const extra = (length: number) =>
    length <= nameBytes ? 0 : tarBlockBytes + paddedBytes(length + 1);
  return tarBlockBytes + extra(nameLength) + extra(linkLength);
}

/** Returns the GNU entry that holds a long name (`L`) or link target (`K`) for the next file, if needed. */
function longText(text: Uint8Array, type: 'L' | 'K'): Uint8Array {
  if (text.length <= nameBytes) return empty;
  const content = new Uint8Array(paddedBytes(text.length + 1));
  content.set(text);
  const about = { name: encode('././@LongLink'), sizeBytes: text.length + 1, mode: 0 };
  return concatBytes(header(about, type), content);
}

/** Rounds a size up to whole blocks. */
export function paddedBytes(sizeBytes: number): number {
  return Math.ceil(sizeBytes / tarBlockBytes) * tarBlockBytes;
}

function header(file: TarFile, type: string): Uint8Array {
  const { name, sizeBytes, mode, link = empty, modifiedAt = 0 } = file;
  const block = new Uint8Array(tarBlockBytes);
  const put = (offset: number, text: string) => {
    for (let at = 0; at < text.length; at++) block[offset + at] = text.charCodeAt(at);
  };
  const octal = (value: number, digits: number) => `${value.toString(8).padStart(digits, '0')}\0`;
  block.set(name.subarray(0, nameBytes));
  block.set(link.subarray(0, nameBytes), 157);
  put(100, octal(mode, 7) + octal(0, 7) + octal(0, 7));
  if (sizeBytes < 8 ** 11) put(124, octal(sizeBytes, 11));
  else writeLargeSize(block.subarray(124, 136), sizeBytes);
  put(136, octal(Math.min(modifiedAt, 8 ** 11 - 1), 11));
  put(156, type);
  put(257, 'ustar  \0');
  put(148, `${checksum(block).toString(8).padStart(6, '0')}\0 `);
  return block;
}

/**
 * Returns the checksum of a header block. The bytes of the checksum field itself count as spaces.
 */
function checksum(block: Uint8Array): number {
  let sum = 0;
  for (let at = 0; at < tarBlockBytes; at++) sum += at >= 148 && at < 156 ? 32 : (block[at] ?? 0);
  return sum;
}

/**
 * Writes a size of 8 GiB or more, which is stored in binary instead of octal. The field's first bit
 * marks that.
 */
function writeLargeSize(field: Uint8Array, sizeBytes: number): void {
  new DataView(field.buffer, field.byteOffset).setBigUint64(4, BigInt(sizeBytes));
  field[0] = 0x80;
}

function encode(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}
