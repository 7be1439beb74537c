/**
 * Reads untrusted tar archives with tar-stream, and adds size limits and byte-exact names. This module does
 * not touch the file system: callers are responsible for extracting entries safely.
 */
import type * as tarStream from 'tar-stream';
import type { Extract, Header } from 'tar-stream';
import { paddedBytes, tarBlockBytes } from './tar.ts';

export interface TarEntry {
  /** Names need not be UTF-8, so this string has one character per byte (Latin-1). */
  readonly name: string;
  /** The type flag: `0` file, `1` hard link, `2` symbolic link, `5` directory, and so on. */
  readonly type: string;
  /** The link target, encoded like `name`. */
  readonly link: string;
  readonly sizeBytes: number;
  /** Permission bits. */
  readonly mode: number;
  /** The setuid, setgid and sticky bits. */
  readonly specialMode: number;
  readonly uid: number;
  readonly gid: number;
  /** Modification time, in seconds since 1970. */
  readonly changedAt: number;
  /** Extended attributes, including ACLs, if there are any. Names and values are encoded like `name`. */
  readonly xattrs?: ReadonlyMap<string, string>;
  /** Offset of the content in the archive. */
  readonly offsetBytes: number;
}

/** Limit for the long-name and PAX headers of one entry, including the parser's read-ahead. */
const metadataBytesMax = 2 << 20;
/**
 * Size limit for global PAX headers. tar-stream copies all of their records for each later PAX
 * header, which takes quadratic time.
 */
const globalHeaderBytesMax = 4096;
/** Linux's PATH_MAX. */
const pathBytesMax = 4096;
/** Input reaches the parser in chunks of at most this size, which bounds its read-ahead. */
const chunkBytesMax = 64 << 10;
const sizeOffset = 124;
const sizeFieldBytes = 12;
const typeFlagOffset = 156;

let parserModule: Promise<typeof tarStream> | undefined;

/** Loads the parser on first use. A process that gives up its file system must call this beforehand. */
export function loadTarParser() {
  return (parserModule ??= import('tar-stream'));
}

/**
 * Yields each entry, followed by the chunks of its content. Reads the source to its end, so that the source
 * can verify a digest. Throws if the archive is damaged or truncated, or contains sparse files.
 *
 * @param options.requiresEnd also throw if the end-of-archive block is missing, as it is in some image layers
 */
export async function* readTar(
  source: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  { requiresEnd = false } = {},
): AsyncGenerator<TarEntry | Uint8Array, void> {
  const { extract } = await loadTarParser();
  // These options are documented, but missing from the type declarations.
  const options: object = { filenameEncoding: 'latin1', allowUnknownFormat: true };
  const parser = extract(options);
  const entries = parser[Symbol.asyncIterator]();
  const input = new RawInput();
  const feeding = feed(source, parser, input);
  // The failure is rethrown below, when the parser stops.
  feeding.catch(() => parser.destroy(new Error('the input failed')));
  let parseError: Error | undefined;
  const orStop = async <T>(step: Promise<IteratorResult<T>>): Promise<T | undefined> => {
    const result = await step.catch((error: unknown) => {
      // Truncation is detected below, where missing padding is tolerated.
      const reason = error instanceof Error ? error.message : String(error);
      if (reason !== 'Unexpected end of data')
        parseError ??= new Error(`the archive is damaged: ${reason}`);
      return undefined;
    });
    return result?.done === false ? result.value : undefined;
  };
  try {
    for (let stream = await orStop(entries.next()); stream; stream = await orStop(entries.next())) {
      if (input.hasEnded) break;
      const entry = toEntry(stream.header, stream.offset + tarBlockBytes, input);
      input.skipTo(entry.offsetBytes + entry.sizeBytes);
      yield entry;
      if (entry.sizeBytes === 0) continue;
      const chunks = stream[Symbol.asyncIterator]();
      // A tar-stream entry yields buffers.
      const next = () => orStop(chunks.next() as Promise<IteratorResult<Uint8Array>>);
      let missing = entry.sizeBytes;
      for (let chunk = await next(); chunk; chunk = await next()) {
        missing -= chunk.length;
        yield chunk;
      }
      if (missing === 0) continue;
      parser.destroy();
      await feeding;
      throw truncated();
    }
    if (parseError && !input.hasEnded && !input.hasFailed) throw parseError;
    parser.destroy();
    await feeding;
    if (!input.hasEnded && (requiresEnd || input.hasUnparsedBytes)) throw truncated();
  } finally {
    input.isAbandoned = true;
    parser.destroy();
  }
}

/** Copies the source to the parser with backpressure, and discards data after the end of the archive. */
async function feed(
  source: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  parser: Extract,
  input: RawInput,
): Promise<void> {
  let resume = () => {};
  parser.on('drain', () => resume());
  parser.on('close', () => resume());
  try {
    for await (const bytes of source) {
      for (
        let at = 0;
        at < bytes.length && !input.hasEnded && !parser.destroying;
        at += chunkBytesMax
      ) {
        const chunk = bytes.subarray(at, at + chunkBytesMax);
        input.add(chunk);
        if (!parser.write(chunk)) await new Promise<void>((resolve) => (resume = resolve));
      }
      if (input.isAbandoned) return;
    }
  } catch (error) {
    input.hasFailed = true;
    throw error;
  }
  parser.end(undefined);
}

/**
 * Keeps the raw input after the content of the latest entry, so that the next headers can be
 * inspected directly. This is needed because tar-stream does not report unknown type flags, does
 * not stop at the end-of-archive block, and decodes PAX names as UTF-8 even when they are not.
 */
class RawInput {
  hasFailed = false;
  isAbandoned = false;
  readonly #chunks: { readonly offset: number; readonly bytes: Uint8Array }[] = [];
  /** Offset of the first header after the latest entry. */
  #start = 0;
  /** Offset of the first header that `#checkExtendedHeaders` has not accepted. */
  #checked = 0;
  #length = 0;

  get hasEnded(): boolean {
    if (this.#length < this.#start + tarBlockBytes) return false;
    return this.headersUpTo(this.#start + tarBlockBytes).every((byte) => byte === 0);
  }

  get hasUnparsedBytes(): boolean {
    return this.#length > this.#start;
  }

  add(bytes: Uint8Array): void {
    if (this.#length - this.#start > metadataBytesMax) throw nameTooLong();
    if (this.#length + bytes.length > this.#start)
      this.#chunks.push({ offset: this.#length, bytes });
    this.#length += bytes.length;
    this.#checkExtendedHeaders();
  }

  skipTo(contentEnd: number): void {
    this.#start = paddedBytes(contentEnd);
    const first = this.#chunks.findIndex(
      ({ offset, bytes }) => offset + bytes.length > this.#start,
    );
    this.#chunks.splice(0, first < 0 ? this.#chunks.length : first);
    this.#checked = this.#start;
    this.#checkExtendedHeaders();
  }

  headersUpTo(end: number): Buffer {
    return this.#slice(this.#start, end);
  }

  /** Checks the sizes of the long-name and PAX headers of the next entry before tar-stream parses them. */
  #checkExtendedHeaders(): void {
    while (this.#checked + tarBlockBytes <= this.#length) {
      const block = this.#slice(this.#checked, this.#checked + tarBlockBytes).toString('latin1');
      const type = block.charAt(typeFlagOffset);
      if (!'gxKLN'.includes(type)) return;
      const field = block.slice(sizeOffset, sizeOffset + sizeFieldBytes);
      const sizeBytes = /^ *[0-7]+[ \0]*$/.test(field) ? Number.parseInt(field, 8) : 0;
      // Reject an empty extended header, because tar-stream would lose its position in the archive.
      if (sizeBytes === 0) throw damaged();
      if (type === 'g' && sizeBytes > globalHeaderBytesMax) throw nameTooLong();
      this.#checked += tarBlockBytes + paddedBytes(sizeBytes);
    }
  }

  #slice(start: number, end: number): Buffer {
    const parts: Uint8Array[] = [];
    for (const { offset, bytes } of this.#chunks) {
      if (offset >= end) break;
      if (offset + bytes.length <= start) continue;
      parts.push(bytes.subarray(Math.max(0, start - offset), end - offset));
    }
    return Buffer.concat(parts);
  }
}

function toEntry(header: Header, offsetBytes: number, input: RawInput): TarEntry {
  const raw = input.headersUpTo(offsetBytes).toString('latin1');
  const type = raw.at(typeFlagOffset - tarBlockBytes) ?? '';
  const pax = new Map<string, unknown>(Object.entries(header.pax ?? {}));
  if (type === 'S' || [...pax.keys()].some((key) => key.startsWith('GNU.sparse.')))
    throw new Error(
      'the archive contains sparse files (files with holes), which are not supported',
    );
  const sizeBytes = type === '5' ? 0 : header.size;
  // Reject a link or device that declares a size, because tar implementations disagree on whether
  // content follows it.
  const isAmbiguous = /^[1-4]$/.test(type) && sizeBytes !== 0;
  if (type === '' || isAmbiguous || !Number.isSafeInteger(sizeBytes)) throw damaged();
  const name = pax.get('path') ? paxBytes(raw, 'path', header.name) : header.name;
  const link = pax.get('linkpath')
    ? paxBytes(raw, 'linkpath', header.linkname)
    : header.linkname || '';
  if (Math.max(name.length, link.length) > pathBytesMax) throw nameTooLong();
  const exactTime = Number(pax.get('mtime'));
  const changedAt = Math.abs(exactTime) < 8e12 ? exactTime : header.mtime.getTime() / 1000 || 0;
  const xattrs = raw.includes(' SCHILY.xattr.') && { xattrs: xattrsOf(raw) };
  const modes = { mode: header.mode & 0o777, specialMode: header.mode & 0o7000 };
  const idOf = (key: 'uid' | 'gid') => Number(pax.get(key) ?? header[key]) || 0;
  const owner = { uid: idOf('uid'), gid: idOf('gid') };
  return { name, type, link, sizeBytes, ...modes, ...owner, ...xattrs, changedAt, offsetBytes };
}

/** Reads the binary values of PAX records from the raw headers. */
function xattrsOf(raw: string): ReadonlyMap<string, string> {
  const xattrs = new Map<string, string>();
  const start = /(?<=[\n\0])(\d{1,7}) SCHILY\.xattr\.([^=\0]{1,255})=/g;
  for (let record = start.exec(raw); record; record = start.exec(raw)) {
    const end = Math.max(start.lastIndex, record.index + Number(record[1]) - 1);
    xattrs.set(record[2] ?? '', raw.slice(start.lastIndex, end));
    start.lastIndex = end;
  }
  return xattrs;
}

/** Recovers the original bytes of a PAX value that tar-stream has decoded as UTF-8. */
function paxBytes(raw: string, key: string, decoded: string): string {
  if (!decoded.includes('\ufffd')) return Buffer.from(decoded).toString('latin1');
  // A record has the form "LENGTH key=value\n", where LENGTH covers the whole record. The last one applies.
  const record = [...raw.matchAll(new RegExp(`(?<=[\\n\\0])(\\d{1,7}) ${key}=`, 'g'))].at(-1);
  const value =
    record && raw.slice(record.index + record[0].length, record.index + Number(record[1]) - 1);
  if (value === undefined || Buffer.from(value, 'latin1').toString() !== decoded) throw damaged();
  return value;
}

const damaged = () => new Error('the archive is damaged');
const truncated = () => new Error('the archive is truncated');
const nameTooLong = () => new Error('a name or extended header in the archive is too long');
