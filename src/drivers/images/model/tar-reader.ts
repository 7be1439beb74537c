import { paddedBytes, parseTarBlock, type TarBlock, tarBlockBytes } from '../../../lib/tar.ts';

/** What an archive says of its next entry: names of any length, in any of the formats. */
export interface TarEntry extends TarBlock {
  /** Where its content begins in the archive. */
  readonly offsetBytes: number;
}

/** Names, and what else is said about an entry before it. */
const aboutBytesMax = 1 << 20;
/** No system has longer ones. */
const pathLengthMax = 4096;
/** GNU's long name and long link; PAX records for the next entry, and for all. */
const aboutTypes = 'LKxg';

/**
 * Takes an archive apart, whatever pieces it comes in. Content comes in pieces behind its entry. Throws when
 * the archive is damaged, or has what nobody needs in an image, such as files with holes.
 */
export class TarReader {
  /** Of what is read as a whole: a block, or what is said about an entry. */
  #pending: Uint8Array = new Uint8Array(0);
  #about: TarBlock | null = null;
  #told: { name?: string; link?: string; sizeBytes?: number } = {};
  #contentLeft = 0;
  #paddingLeft = 0;
  #atBytes = 0;
  #hasEnded = false;

  *push(piece: Uint8Array): Generator<TarEntry | Uint8Array> {
    let rest = piece;
    const take = (length: number) => {
      const taken = rest.subarray(0, length);
      rest = rest.subarray(taken.length);
      this.#atBytes += taken.length;
      return taken;
    };
    while (rest.length > 0 && !this.#hasEnded) {
      if (this.#contentLeft > 0) {
        const content = take(this.#contentLeft);
        this.#contentLeft -= content.length;
        yield content;
      } else if (this.#paddingLeft > 0) {
        this.#paddingLeft -= take(this.#paddingLeft).length;
      } else {
        const wanted = this.#about?.sizeBytes ?? tarBlockBytes;
        this.#pending = joined(this.#pending, take(wanted - this.#pending.length));
        if (this.#pending.length < wanted) return;
        const whole = this.#pending;
        this.#pending = new Uint8Array(0);
        const entry = this.#read(whole);
        if (entry) yield entry;
      }
    }
  }

  /** To be called when nothing more comes. Throws when something is missing. */
  end(): void {
    const isBetween = this.#contentLeft === 0 && this.#pending.length === 0 && !this.#about;
    if (!this.#hasEnded && !isBetween) throw new Error('the archive is cut off');
  }

  #read(whole: Uint8Array): TarEntry | null {
    if (this.#about) {
      this.#hear(this.#about.type, whole);
      this.#paddingLeft = paddedBytes(whole.length) - whole.length;
      this.#about = null;
      return null;
    }
    const block = parseTarBlock(whole);
    if (block === null) {
      this.#hasEnded = true;
      return null;
    }
    if (aboutTypes.includes(block.type) && block.type !== '') {
      if (block.sizeBytes > aboutBytesMax) throw new Error('the archive has too long a name');
      if (block.sizeBytes > 0) this.#about = block;
      return null;
    }
    if (block.type === 'S') throw new Error('the archive has files with holes');
    const told = this.#told;
    this.#told = {};
    if (Math.max(told.name?.length ?? 0, told.link?.length ?? 0) > pathLengthMax) {
      throw new Error('the archive has too long a name');
    }
    // Links and folders have none, whatever they say.
    const hasContent = !'12345'.includes(block.type) || block.type === '';
    const sizeBytes = hasContent ? (told.sizeBytes ?? block.sizeBytes) : 0;
    this.#contentLeft = sizeBytes;
    this.#paddingLeft = paddedBytes(sizeBytes) - sizeBytes;
    return { ...block, ...told, sizeBytes, offsetBytes: this.#atBytes };
  }

  #hear(type: string, content: Uint8Array): void {
    if (type === 'L') this.#told.name = untilNul(content);
    if (type === 'K') this.#told.link = untilNul(content);
    if (type !== 'x') return;
    for (const [key, value] of paxRecords(content)) {
      if (key === 'path') this.#told.name = value;
      if (key === 'linkpath') this.#told.link = value;
      if (key === 'size') this.#told.sizeBytes = wholeNumber(value);
      if (key.startsWith('GNU.sparse.')) throw new Error('the archive has files with holes');
    }
  }
}

/** `27 path=a/long/name\n`, one after the other; the number is the length of all of it. */
function* paxRecords(content: Uint8Array): Generator<readonly [string, string]> {
  let rest = letters(content);
  while (rest !== '') {
    const length = Number.parseInt(rest, 10);
    const record = rest.slice(0, length);
    const match = /^\d+ ([^=]+)=([^]*)\n$/.exec(record);
    if (!match) throw new Error('the archive is damaged');
    const [, key = '', value = ''] = match;
    yield [key, value];
    rest = rest.slice(length);
  }
}

function wholeNumber(text: string): number {
  const number = Number(text);
  if (/^\d+$/.test(text) && Number.isSafeInteger(number)) return number;
  throw new Error('the archive is damaged');
}

function untilNul(content: Uint8Array): string {
  return letters(content).split('\0', 1)[0] ?? '';
}

/** One for each byte. */
function letters(bytes: Uint8Array): string {
  let text = '';
  for (let at = 0; at < bytes.length; at += 4096) {
    text += String.fromCharCode(...bytes.subarray(at, at + 4096));
  }
  return text;
}

function joined(before: Uint8Array, after: Uint8Array): Uint8Array {
  if (before.length === 0) return after;
  const all = new Uint8Array(before.length + after.length);
  all.set(before);
  all.set(after, before.length);
  return all;
}
