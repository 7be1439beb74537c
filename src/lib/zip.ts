/**
 * As much of ZIP as it takes to send many files as one that every desktop opens. Files stand in it as they
 * are, and their sizes and checksums before them: the archive utility of macOS does not read what names them
 * only behind.
 */
export interface ZipFile {
  readonly name: string;
  readonly sizeBytes: number;
  /** CRC-32 of its bytes. */
  readonly checksum: number;
  /** Permission bits. */
  readonly mode: number;
  /** Wall-clock ms. */
  readonly changedAt: number;
}

/** From here on a number stands in a field of its own, and this in its old place. */
const largeNumber = 0xff_ff_ff_ff;
const largeCount = 0xff_ff;
/** The version of the format that a reader must know: 4.5 has large numbers. */
const plainVersion = 20;
const largeVersion = 45;
/** Names are UTF-8. */
const flags = 0x08_00;

/** What stands before the bytes of a file. */
export function zipHeader(file: ZipFile): Uint8Array {
  const name = new TextEncoder().encode(file.name);
  const isLarge = file.sizeBytes >= largeNumber;
  const fields = new Fields().four(0x04_03_4b_50).two(isLarge ? largeVersion : plainVersion);
  const sizes = isLarge ? [file.sizeBytes, file.sizeBytes] : [];
  return about(fields, file, name, sizes).bytes(name).bytes(largeField(sizes)).done();
}

/** What the directory says of it, which stands behind all files. @param offset of its header */
export function zipEntry(file: ZipFile, offset: number): Uint8Array {
  const name = new TextEncoder().encode(file.name);
  const sizes = file.sizeBytes >= largeNumber ? [file.sizeBytes, file.sizeBytes] : [];
  const large = [...sizes, ...(offset >= largeNumber ? [offset] : [])];
  const version = large.length > 0 ? largeVersion : plainVersion;
  const unix = 3 << 8;
  const fields = new Fields()
    .four(0x02_01_4b_50)
    .two(unix | version)
    .two(version);
  return about(fields, file, name, large)
    .two(0)
    .two(0)
    .two(0)
    .four(((0o10_0000 | file.mode) << 16) >>> 0)
    .four(Math.min(offset, largeNumber))
    .bytes(name)
    .bytes(largeField(large))
    .done();
}

/** What stands behind the directory. Without it an archive does not open: one that was cut off is known. */
export function zipEnd(directory: {
  readonly count: number;
  readonly offset: number;
  readonly sizeBytes: number;
}): Uint8Array {
  const { count, offset, sizeBytes } = directory;
  const fields = new Fields();
  if (count >= largeCount || offset >= largeNumber || sizeBytes >= largeNumber) {
    fields.four(0x06_06_4b_50).eight(44).two(largeVersion).two(largeVersion).four(0).four(0);
    fields.eight(count).eight(count).eight(sizeBytes).eight(offset);
    fields
      .four(0x07_06_4b_50)
      .four(0)
      .eight(offset + sizeBytes)
      .four(1);
  }
  const shownCount = Math.min(count, largeCount);
  return fields
    .four(0x06_05_4b_50)
    .four(0)
    .two(shownCount)
    .two(shownCount)
    .four(Math.min(sizeBytes, largeNumber))
    .four(Math.min(offset, largeNumber))
    .two(0)
    .done();
}

/** What header and directory have in common. */
function about(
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
  return fields.two(name.length).two(largeField(large).length);
}

function largeField(numbers: readonly number[]): Uint8Array {
  if (numbers.length === 0) return new Uint8Array();
  const fields = new Fields().two(1).two(8 * numbers.length);
  for (const number of numbers) fields.eight(number);
  return fields.done();
}

/** Numbers one behind the other, the lowest byte first. */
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

/** What Windows allows in no name, or what turns the text around it. */
const forbidden = /[<>:"|?*\\/]|[\p{C}\p{Zl}\p{Zp}]/gu;
/** Windows takes them for devices, whatever their ending is. */
const devices = /^(con|prn|aux|nul|com[0-9¹²³]|lpt[0-9¹²³])(\.|$)/i;

interface Taken {
  readonly kind: 'file' | 'folder';
  /** Tried next for what has the same name. */
  next: number;
  /** The folder that should have had this name, which a file has. */
  directory?: string;
}

/**
 * Paths below one folder that any system can write, and that stay in it. What one system takes for the same
 * name is told apart: `A.txt` and `a.txt`, or a file and a folder.
 */
export class PortableNames {
  /** By how the least precise system sees them. */
  readonly #taken = new Map<string, Taken>();

  /** The path for a file that was called so elsewhere. */
  place(path: string): string {
    const steps = path.split('/').filter((step) => step !== '' && step !== '.');
    let directory = '';
    for (const step of steps.slice(0, -1)) directory = `${this.#name(directory, step, 'folder')}/`;
    return this.#name(directory, steps.at(-1) ?? '', 'file');
  }

  #name(directory: string, wanted: string, kind: Taken['kind']): string {
    const plain = portable(wanted);
    const first = this.#taken.get(keyOf(directory + plain));
    if (first === undefined) return this.#take(directory + plain, kind);
    if (kind === 'folder' && first.kind === 'folder') return directory + plain;
    if (kind === 'folder' && first.directory !== undefined) return first.directory;
    const [, stem = '', ending = ''] = /^(.+?)((?:\.[^.]*)?)$/s.exec(plain) ?? [];
    let name: string;
    do name = `${directory}${stem} (${first.next++})${ending}`;
    while (this.#taken.has(keyOf(name)));
    if (kind === 'folder') first.directory = name;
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
