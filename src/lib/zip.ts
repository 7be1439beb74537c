/**
 * A minimal ZIP writer for streaming many files as one archive. Files are stored uncompressed.
 * Sizes and checksums go in the local headers, because the macOS Archive Utility cannot read
 * entries that have them only in a trailing data descriptor.
 */

/** Metadata of one file in an archive. */
export interface ZipFile {
  readonly name: string;
  readonly sizeBytes: number;
  /** CRC-32 of the content. */
  readonly checksum: number;
  /** Permission bits. */
  readonly mode: number;
  /** Modification time in ms since 1970. */
  readonly changedAt: number;
}

/** A value at or above this goes in a ZIP64 field, and the original field holds this marker. */
const largeNumber = 0xff_ff_ff_ff;
const largeCount = 0xff_ff;
/** The "version needed to extract": 2.0, or 4.5 for ZIP64. */
const plainVersion = 20;
const zip64Version = 45;
/** General purpose flag bit 11: names are UTF-8. */
const flags = 0x08_00;

/** Encodes the local file header, which precedes the file's content. */
export function zipHeader(file: ZipFile): Uint8Array {
  const name = new TextEncoder().encode(file.name);
  const isLarge = file.sizeBytes >= largeNumber;
  const fields = new Fields().four(0x04_03_4b_50).two(isLarge ? zip64Version : plainVersion);
  const sizes = isLarge ? [file.sizeBytes, file.sizeBytes] : [];
  return writeCommonFields(fields, file, name, sizes).bytes(name).bytes(zip64Field(sizes)).done();
}

/**
 * Encodes a file's central directory entry.
 * @param offset Position of the file's local header.
 */
export function zipEntry(file: ZipFile, offset: number): Uint8Array {
  const name = new TextEncoder().encode(file.name);
  const sizes = file.sizeBytes >= largeNumber ? [file.sizeBytes, file.sizeBytes] : [];
  const large = [...sizes, ...(offset >= largeNumber ? [offset] : [])];
  const version = large.length > 0 ? zip64Version : plainVersion;
  const unix = 3 << 8;
  const fields = new Fields()
    .four(0x02_01_4b_50)
    .two(unix | version)
    .two(version);
  return writeCommonFields(fields, file, name, large)
    .two(0)
    .two(0)
    .two(0)
    .four(((0o10_0000 | file.mode) << 16) >>> 0)
    .four(Math.min(offset, largeNumber))
    .bytes(name)
    .bytes(zip64Field(large))
    .done();
}

/** Encodes the end of central directory record. A truncated archive lacks it and fails to open. */
export function zipEnd(directory: {
  readonly count: number;
  readonly offset: number;
  readonly sizeBytes: number;
}): Uint8Array {
  const { count, offset, sizeBytes } = directory;
  const fields = new Fields();
  if (count >= largeCount || offset >= largeNumber || sizeBytes >= largeNumber) {
    fields.four(0x06_06_4b_50).eight(44).two(zip64Version).two(zip64Version).four(0).four(0);
    fields.eight(count).eight(count).eight(sizeBytes).eight(offset);
    fields
      .four(0x07_06_4b_50)
      .four(0)
      .eight(offset + sizeBytes)
      .four(1);
  }
  const clampedCount = Math.min(count, largeCount);
  return fields
    .four(0x06_05_4b_50)
    .four(0)
    .two(clampedCount)
    .two(clampedCount)
    .four(Math.min(sizeBytes, largeNumber))
    .four(Math.min(offset, largeNumber))
    .two(0)
    .done();
}

/** Writes the fields shared by the local header and the central directory entry. */
function writeCommonFields(
  fields: Fields,
  { sizeBytes, checksum, changedAt }: ZipFile,
  name: Uint8Array,
  large: readonly number[],
): Fields {
  const size = Math.min(sizeBytes, largeNumber);
  const at = new Date(changedAt);
  const day = ((at.getUTCFullYear() - 1980) << 9) | ((at.getUTCMonth() + 1) << 5) | at.getUTCDate();
  const time = (at.getUTCHours() << 11) | (at.getUTCMinutes() << 5) | (at.getUTCSeconds() >> 1);
  fields.two(flags).two(0).two(time).two(day).four(checksum).four(size).four(size);
  return fields.two(name.length).two(zip64Field(large).length);
}

function zip64Field(numbers: readonly number[]): Uint8Array {
  if (numbers.length === 0) return new Uint8Array();
  const fields = new Fields().two(1).two(8 * numbers.length);
  for (const number of numbers) fields.eight(number);
  return fields.done();
}

/** Builds a sequence of little-endian fields. */
class Fields {
  readonly #bytes: number[] = [];

  two(value: number): this {
    return this.#put(value, 2);
  }

  four(value: number): this {
    return this.#put(value, 4);
  }

  eight(value: number): this {
    return this.#put(value, 8);
  }

  bytes(bytes: Uint8Array): this {
    for (const byte of bytes) this.#bytes.push(byte);
    return this;
  }

  done(): Uint8Array {
    return Uint8Array.from(this.#bytes);
  }

  #put(value: number, length: number): this {
    for (let at = 0, rest = value; at < length; at++, rest = Math.floor(rest / 256)) {
      this.#bytes.push(rest % 256);
    }
    return this;
  }
}

/**
 * Characters that Windows forbids in names, and unprintable ones such as bidirectional controls.
 */
const forbidden = /[<>:"|?*\\/]|[\p{C}\p{Zl}\p{Zp}]/gu;
/** Windows treats these names as devices, regardless of their extension. */
const devices = /^(con|prn|aux|nul|com[0-9¹²³]|lpt[0-9¹²³])(\.|$)/i;

interface Taken {
  readonly kind: 'file' | 'directory';
  /** The next numeric suffix to try for a colliding name. */
  next: number;
  /**
   * If this name belongs to a file, and a directory later needed the same name, the name that the
   * directory got instead.
   */
  directory?: string;
}

/**
 * Assigns relative paths that are valid on every OS and cannot escape the extraction directory.
 * Names that would collide on some system, such as `A.txt` and `a.txt` or a file and a directory,
 * get a numeric suffix.
 */
export class PortableNames {
  /** Assigned names, keyed by their normalised, case-insensitive form. */
  readonly #taken = new Map<string, Taken>();

  /** Returns a unique, portable path for a file. */
  assign(path: string): string {
    const segments = path.split('/').filter((segment) => segment !== '' && segment !== '.');
    let directory = '';
    for (const segment of segments.slice(0, -1))
      directory = `${this.#name(directory, segment, 'directory')}/`;
    return this.#name(directory, segments.at(-1) ?? '', 'file');
  }

  #name(directory: string, requested: string, kind: Taken['kind']): string {
    const plain = portable(requested);
    const first = this.#taken.get(keyOf(directory + plain));
    if (first === undefined) return this.#take(directory + plain, kind);
    if (kind === 'directory' && first.kind === 'directory') return directory + plain;
    if (kind === 'directory' && first.directory !== undefined) return first.directory;
    const [, stem = '', extension = ''] = /^(.+?)((?:\.[^.]*)?)$/s.exec(plain) ?? [];
    let name: string;
    do name = `${directory}${stem} (${first.next++})${extension}`;
    while (this.#taken.has(keyOf(name)));
    if (kind === 'directory') first.directory = name;
    return this.#take(name, kind);
  }

  #take(name: string, kind: Taken['kind']): string {
    this.#taken.set(keyOf(name), { kind, next: 2 });
    return name;
  }
}

function keyOf(name: string): string {
  return name.normalize('NFKC').toUpperCase();
}

function portable(name: string): string {
  const plain = name.replace(forbidden, '_').replace(/[. ]+$/, '_');
  return plain === '' || devices.test(plain) ? `_${plain}` : plain;
}
