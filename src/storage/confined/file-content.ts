/** Reads and writes the content of files in a working directory, inside the confined process. */
import { constants } from 'node:fs';
import { type FileHandle, lstat, mkdir, open } from 'node:fs/promises';
import { posix } from 'node:path';
import { bytesOfPath, localPath } from '../../lib/byte-names.ts';
import { MusterError } from '../../lib/errors.ts';
import { paddedBytes, tarEnd, tarHeader } from '../../lib/tar.ts';
import type { ProducedFile } from '../ports/attempt-directories.ts';
import { writeWithHoles } from '../sparse-files.ts';

/** The read size. Each chunk costs a round trip through up to two other processes. */
export const chunkBytes = 1 << 20;

/**
 * Whether a path, after decoding its `\xNN` escapes, is relative and has no `..` or NUL. Links are
 * not checked.
 */
export function isInside(path: string): boolean {
  return !/^\/|(^|\/)\.\.(\/|$)|\0/.test(Buffer.from(bytesOfPath(path)).toString('latin1'));
}

/** Writes a new file and its parent directories. Setuid, setgid and sticky bits are ignored. */
export async function placeFile(
  root: string,
  path: string,
  content: AsyncIterable<Uint8Array>,
  mode: number,
): Promise<void> {
  if (!isInside(path)) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      'an input path must be inside the working directory',
      {
        details: JSON.stringify(path.slice(0, 200)),
      },
    );
  }
  await using file = await createFile(root, path);
  await writeWithHoles(file, content);
  await file.chmod(mode & 0o777);
}

async function createFile(root: string, path: string): Promise<FileHandle> {
  try {
    if (path.includes('/')) await mkdir(localPath(root, posix.dirname(path)), { recursive: true });
    return await open(localPath(root, path), 'wx', 0o600);
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? error.code : undefined;
    if (code !== 'EEXIST' && code !== 'ENOTDIR') throw error;
    throw new MusterError('CONFLICT', 'a file already exists at the path of an input', {
      details: JSON.stringify(path.slice(0, 200)),
      suggestion: 'give each input its own path',
    });
  }
}

/** Opens a regular file that belongs to the owner of `root`. Undefined for anything else. */
async function openOwnFile(root: string, path: string): Promise<FileHandle | undefined> {
  if (!isInside(path)) return undefined;
  const { uid } = await lstat(root);
  const flags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
  const file = await open(localPath(root, path), flags).catch(() => undefined);
  const found = await file?.stat().catch(() => undefined);
  if (found?.isFile() && found.uid === uid) return file;
  await file?.close();
  return undefined;
}

/** The first bytes of a file, or undefined if it is not one of the task's regular files. */
export async function readHead(
  root: string,
  path: string,
  bytesMax: number,
): Promise<Buffer | undefined> {
  await using file = await openOwnFile(root, path);
  if (!file) return undefined;
  const { buffer, bytesRead } = await file.read(Buffer.alloc(bytesMax));
  return buffer.subarray(0, bytesRead);
}

/** Yields exactly `sizeBytes` of each file, or throws. */
export async function* plainChunks(
  root: string,
  files: readonly ProducedFile[],
): AsyncGenerator<Uint8Array> {
  for (const { path, source, sizeBytes } of files) {
    await using file = await openOwnFile(root, source);
    if (!file) throw unreadable(path);
    for (let left = sizeBytes; left > 0; ) {
      const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(Math.min(left, chunkBytes)));
      if (bytesRead === 0) throw unreadable(path);
      left -= bytesRead;
      yield buffer.subarray(0, bytesRead);
    }
  }
}

/** Yields the files as a tar archive. */
export function archiveChunks(
  root: string,
  files: readonly ProducedFile[],
): AsyncGenerator<Uint8Array> {
  return archiveOf(files, (file) => plainChunks(root, [file]));
}

/** Yields a tar archive. `contentOf` must yield exactly `sizeBytes` of a file. */
export async function* archiveOf<File extends Omit<ProducedFile, 'source'>>(
  files: readonly File[],
  contentOf: (file: File) => AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  for (const file of files) {
    const { path, sizeBytes, mode } = file;
    yield tarHeader({ name: bytesOfPath(path), sizeBytes, mode });
    if (sizeBytes === 0) continue;
    yield* contentOf(file);
    yield new Uint8Array(paddedBytes(sizeBytes) - sizeBytes);
  }
  yield tarEnd;
}

function unreadable(path: string): MusterError {
  return new MusterError('CONFLICT', 'an output file has changed or cannot be read', {
    details: path.slice(0, 1000),
  });
}
