import { concatBytes } from './bytes.ts';

/**
 * As much of tar as it takes to send many files as one: regular files with their modes, in the format of GNU,
 * where names are bytes of any length. Every tar reads it.
 */
export interface TarFile {
  readonly name: Uint8Array;
  readonly sizeBytes: number;
  /** Permission bits. */
  readonly mode: number;
}

export const tarBlockBytes = 512;
/** An archive ends with these. */
export const tarEnd: Uint8Array = new Uint8Array(2 * tarBlockBytes);
const nameBytes = 100;
/** Names of files that are longer stand before them, as if they were files of this type. */
const longName = 'L';
const longNameBytesMax = 64 << 10;

/** What stands before the bytes of a file. */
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

/** Its size with what fills up the last block. */
export function paddedBytes(sizeBytes: number): number {
  return Math.ceil(sizeBytes / tarBlockBytes) * tarBlockBytes;
}

/** What stands before an entry of any archive. Names are bytes, here one for each letter. */
export interface TarBlock {
  readonly name: string;
  /** `0` a file, `1` another name of one, `2` a symbolic link, `5` a folder … */
  readonly type: string;
  /** Where a link leads. */
  readonly link: string;
  readonly sizeBytes: number;
  /** Permission bits. */
  readonly mode: number;
  /** Seconds since 1970. */
  readonly changedAt: number;
}

/** What a block says that stands before an entry; null: the archive ends here. Throws when it is none. */
export function parseTarBlock(block: Uint8Array): TarBlock | null {
  if (block.every((byte) => byte === 0)) return null;
  const text = String.fromCharCode(...block);
  if (Number.parseInt(text.slice(148, 156), 8) !== checksum(block)) throw damaged();
  const field = (start: number, length: number) =>
    text.slice(start, start + length).split('\0', 1)[0] ?? '';
  const sizeBytes = parseSize(block.subarray(124, 136), text.slice(124, 136));
  if (!Number.isSafeInteger(sizeBytes) || sizeBytes < 0) throw damaged();
  // GNU has other things there, and other marks behind `ustar`.
  const prefix = text.slice(257, 263) === 'ustar\0' ? field(345, 155) : '';
  return {
    name: prefix === '' ? field(0, nameBytes) : `${prefix}/${field(0, nameBytes)}`,
    type: text[156] ?? '',
    link: field(157, nameBytes),
    sizeBytes,
    mode: Number.parseInt(text.slice(100, 108), 8) & 0o777,
    changedAt: Number.parseInt(text.slice(136, 148), 8) || 0,
  };
}

/** The same of an archive of output files, which has nothing but files. */
export function parseTarHeader(block: Uint8Array): (TarFile & { isLongName: boolean }) | null {
  const found = parseTarBlock(block);
  if (found === null) return null;
  const { type, sizeBytes, mode } = found;
  const isLongName = type === longName;
  if (!isLongName && type !== '0') throw damaged();
  if (isLongName && sizeBytes > longNameBytesMax) throw damaged();
  const name = Uint8Array.from(found.name, (letter) => letter.charCodeAt(0));
  return { name, sizeBytes, mode, isLongName };
}

function damaged(): Error {
  return new Error('the archive is damaged');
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

/** With blanks in the place of the sum itself. */
function checksum(block: Uint8Array): number {
  return block.reduce((sum, byte, at) => sum + (at >= 148 && at < 156 ? 32 : byte), 0);
}

/** From 8 GiB on sizes are binary, and say so by their first bit. */
function writeLargeSize(field: Uint8Array, sizeBytes: number): void {
  new DataView(field.buffer, field.byteOffset).setBigUint64(4, BigInt(sizeBytes));
  field[0] = 0x80;
}

function parseSize(field: Uint8Array, text: string): number {
  // Of what has no content some leave it empty.
  if (field[0] !== 0x80) return Number.parseInt(text.replace(/^[\0 ]+$/, '0'), 8);
  return Number(new DataView(field.buffer, field.byteOffset).getBigUint64(4));
}

function encode(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}
