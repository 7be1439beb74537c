/**
 * Writes the headers of tar archives that contain only regular files. The GNU format allows names of any
 * length and encoding. `tar-reader.ts` reads archives.
 */
import { concatBytes } from './bytes.ts';

export interface TarFile {
  readonly name: Uint8Array;
  readonly sizeBytes: number;
  /** Permission bits. */
  readonly mode: number;
}

export const tarBlockBytes = 512;
/** The end-of-archive marker. */
export const tarEnd: Uint8Array = new Uint8Array(2 * tarBlockBytes);
const nameBytes = 100;
/** Type flag of the GNU entry that holds a long name for the next file. */
const longName = 'L';

/** Returns the blocks that precede the content of a file. */
export function tarHeader(file: TarFile): Uint8Array {
  if (file.name.length <= nameBytes) return header(file, '0');
  const name = new Uint8Array(paddedBytes(file.name.length + 1));
  name.set(file.name);
  const about = { name: encode('././@LongLink'), sizeBytes: file.name.length + 1, mode: 0 };
  return concatBytes(
    header(about, longName),
    name,
    header({ ...file, name: file.name.subarray(0, nameBytes) }, '0'),
  );
}

/** Rounds a size up to whole blocks. */
export function paddedBytes(sizeBytes: number): number {
  return Math.ceil(sizeBytes / tarBlockBytes) * tarBlockBytes;
}

function header({ name, sizeBytes, mode }: TarFile, type: string): Uint8Array {
  const block = new Uint8Array(tarBlockBytes);
  const put = (offset: number, text: string) => block.set(encode(text), offset);
  const octal = (value: number, digits: number) => `${value.toString(8).padStart(digits, '0')}\0`;
  block.set(name);
  put(100, octal(mode, 7) + octal(0, 7) + octal(0, 7));
  if (sizeBytes < 8 ** 11) put(124, octal(sizeBytes, 11));
  else writeLargeSize(block.subarray(124, 136), sizeBytes);
  put(136, octal(0, 11));
  put(156, type);
  put(257, 'ustar  \0');
  put(148, `${checksum(block).toString(8).padStart(6, '0')}\0 `);
  return block;
}

/**
 * Returns the checksum of a header block. The bytes of the checksum field itself count as spaces.
 */
function checksum(block: Uint8Array): number {
  return block.reduce((sum, byte, at) => sum + (at >= 148 && at < 156 ? 32 : byte), 0);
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
