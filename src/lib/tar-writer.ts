/** Writes local files, directories and symbolic links as a tar archive. Equal entries give equal bytes. */
import { MusterError } from './errors.ts';
import { paddedBytes, tarEnd, tarHeader, tarHeaderBytes } from './tar.ts';

export interface ArchiveEntry {
  /** Relative to the root. Names need not be UTF-8, so this string has one character per byte (Latin-1). */
  readonly path: string;
  readonly type: 'file' | 'directory' | 'link';
  /** 0 unless the entry is a file. Only this many bytes are read, even if the file has grown. */
  readonly sizeBytes: number;
  /** Permission bits. */
  readonly mode: number;
  /** The target of a link, encoded like `path`. */
  readonly link?: string;
  /** The absolute path of the content, encoded like `path`. Default: `path` below the root. */
  readonly realPath?: string;
  /** In seconds since 1970. Default: 0. */
  readonly modifiedAt?: number;
}

/** The part of `node:fs` that reads the files. */
export interface FileSystem {
  readonly constants: Readonly<Record<'O_RDONLY' | 'O_NOFOLLOW' | 'O_NONBLOCK', number>>;
  openSync(path: Buffer, flags: number): number;
  readSync(fd: number, into: Buffer, offset: number, length: number, position: null): number;
  closeSync(fd: number): void;
}

const chunkBytes = 1 << 20;
const typeFlags = { file: '0', link: '2', directory: '5' } as const;

export function archiveSize(entries: readonly ArchiveEntry[]): number {
  return entries.reduce(
    (sum, { path, link = '', sizeBytes }) =>
      sum + tarHeaderBytes(path.length, link.length) + paddedBytes(sizeBytes),
    tarEnd.length,
  );
}

/**
 * Yields the archive in chunks of about 1 MiB. The reads are synchronous, which is several times faster for
 * small files. Throws CONFLICT if a file has become shorter.
 * @param root Ends with a slash, and is encoded like `ArchiveEntry.path`.
 */
export function* archiveOf(
  fs: FileSystem,
  root: string,
  entries: readonly ArchiveEntry[],
): Generator<Buffer> {
  const { O_RDONLY, O_NOFOLLOW, O_NONBLOCK } = fs.constants;
  // The spare capacity holds the padding and the headers that follow a nearly full chunk.
  const allocate = () => Buffer.allocUnsafe(chunkBytes + (32 << 10));
  let chunk = allocate();
  let used = 0;
  const append = (bytes: Uint8Array) => {
    chunk.set(bytes, used);
    used += bytes.length;
  };
  const take = () => {
    const full = chunk.subarray(0, used);
    [chunk, used] = [allocate(), 0];
    return full;
  };
  for (const { path, type, link = '', realPath, ...fields } of entries) {
    if (used >= chunkBytes) yield take();
    const names = { name: Buffer.from(path, 'latin1'), link: Buffer.from(link, 'latin1') };
    append(tarHeader({ ...fields, ...names, type: typeFlags[type] }));
    if (fields.sizeBytes === 0) continue;
    const local = Buffer.from(realPath ?? root + path, 'latin1');
    const fd = fs.openSync(local, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
    try {
      for (let left = fields.sizeBytes; left > 0;) {
        if (used >= chunkBytes) yield take();
        const count = fs.readSync(fd, chunk, used, Math.min(left, chunkBytes - used), null);
        if (count === 0) throw shortened(local);
        used += count;
        left -= count;
      }
    } finally {
      fs.closeSync(fd);
    }
    append(tarEnd.subarray(0, paddedBytes(fields.sizeBytes) - fields.sizeBytes));
  }
  append(tarEnd);
  yield chunk.subarray(0, used);
}

function shortened(path: Buffer): MusterError {
  return new MusterError('CONFLICT', 'a file changed while it was being read', {
    details: String(path),
    suggestion: 'run the command again when nothing is writing to the file',
  });
}
