/**
 * Reads and writes the content of files, inside the file process. Most calls are synchronous, which is
 * several times faster for small files, so long operations must call `takeTurns`.
 */
import { createHash } from 'node:crypto';
import * as fs from 'node:fs';
import { open } from 'node:fs/promises';
import { posix } from 'node:path';
import { bytesOfPath, localPath } from '../../../lib/byte-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import { type Descriptor, descriptor } from '../../../lib/linux/mount-api.ts';
import { nextTurn } from '../../../lib/system/clock.ts';
import { dataRanges, writeWithHoles } from '../../../lib/system/sparse-files.ts';
import type { ProducedFile } from '../ports/work-files.ts';
import { reflink } from './system-calls.ts';

const chunkBytes = 1 << 20;
/** All copies share this buffer. None waits between reading into it and writing from it. */
const copyBuffer = Buffer.allocUnsafe(chunkBytes);
const stepsPerTurn = 32;
let steps = 0;

/** Call this after each file or chunk. It lets the calls of the account's other attempts proceed. */
export async function takeTurns(): Promise<void> {
  if (++steps % stepsPerTurn === 0) await nextTurn();
}

/**
 * Whether a path, after decoding its `\xNN` escapes, is relative and has no `..` or NUL. Links are
 * not checked.
 */
export function isInside(path: string): boolean {
  return !/^\/|(^|\/)\.\.(\/|$)|\0/.test(Buffer.from(bytesOfPath(path)).toString('latin1'));
}

/** Yields the content of an open file, or a range of it. */
export async function* chunksOf(
  fd: number,
  start = 0,
  end = fs.fstatSync(fd).size,
): AsyncGenerator<Uint8Array> {
  for (let position = start; position < end; await takeTurns()) {
    const chunk = Buffer.allocUnsafe(Math.min(end - position, chunkBytes));
    const count = fs.readSync(fd, chunk, 0, chunk.length, position);
    if (count === 0) return;
    position += count;
    yield chunk.subarray(0, count);
  }
}

export async function sha256Of(fd: number): Promise<string> {
  const hash = createHash('sha256');
  for await (const chunk of chunksOf(fd)) hash.update(chunk);
  return hash.digest('hex');
}

/** Fills an empty file, with a reflink if possible. Runs of zeros become holes. */
export async function copyContent(source: number, target: number): Promise<void> {
  if (reflink(source, target)) return await takeTurns();
  const { size } = fs.fstatSync(source);
  let writtenBytes = 0;
  for (let position = 0; position < size; await takeTurns()) {
    const count = fs.readSync(source, copyBuffer, 0, chunkBytes, position);
    if (count === 0) throw new MusterError('CONFLICT', 'a file changed while it was being copied');
    for (const [from, to] of dataRanges(copyBuffer.subarray(0, count), position)) {
      for (let done = from; done < to;)
        done += fs.writeSync(target, copyBuffer, done, to - done, position + done);
      writtenBytes = position + to;
    }
    position += count;
  }
  if (writtenBytes < size) fs.ftruncateSync(target, size);
}

/** Writes a new file and its parent directories. Setuid, setgid and sticky bits are ignored. */
export async function placeCopy(
  root: string,
  path: string,
  source: number,
  mode: number,
  modifiedAt?: number,
) {
  using file = await createFile(root, path, async (at) => descriptor(fs.openSync(at, 'wx', 0o600)));
  await copyContent(source, file.fd);
  fs.fchmodSync(file.fd, mode & 0o777);
  if (modifiedAt !== undefined) fs.futimesSync(file.fd, new Date(modifiedAt), new Date(modifiedAt));
}

/** Like `placeCopy`, for a stream. */
export async function placeFile(
  root: string,
  path: string,
  content: AsyncIterable<Uint8Array>,
  mode: number,
): Promise<void> {
  await using file = await createFile(root, path, (at) => open(at, 'wx', 0o600));
  await writeWithHoles(file, content);
  await file.chmod(mode & 0o777);
}

async function createFile<File>(
  root: string,
  path: string,
  create: (local: string | Buffer) => Promise<File>,
): Promise<File> {
  const details = JSON.stringify(path.slice(0, 200));
  if (!isInside(path)) {
    const message = 'an input path must be inside the working directory';
    throw new MusterError('INVALID_ARGUMENT', message, { details });
  }
  try {
    if (path.includes('/')) fs.mkdirSync(localPath(root, posix.dirname(path)), { recursive: true });
    return await create(localPath(root, path));
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? error.code : undefined;
    if (code !== 'EEXIST' && code !== 'ENOTDIR') throw error;
    throw new MusterError('CONFLICT', 'a file already exists at the path of an input', {
      details,
      suggestion: 'give each input its own path',
    });
  }
}

/** Opens a regular file that belongs to the owner of `root`. Undefined for anything else. */
export function openOwnFile(root: string, path: string): Descriptor | undefined {
  if (!isInside(path)) return undefined;
  const { O_RDONLY, O_NOFOLLOW, O_NONBLOCK } = fs.constants;
  try {
    const { uid } = fs.lstatSync(root);
    const file = descriptor(fs.openSync(localPath(root, path), O_RDONLY | O_NOFOLLOW | O_NONBLOCK));
    const found = fs.fstatSync(file.fd);
    if (found.isFile() && found.uid === uid) return file;
    file[Symbol.dispose]();
  } catch {
    // The file is missing or unreadable.
  }
  return undefined;
}

/** The first bytes of a file, or undefined if it is not one of the task's regular files. */
export function readHead(root: string, path: string, bytesMax: number): Buffer | undefined {
  using file = openOwnFile(root, path);
  const head = Buffer.alloc(bytesMax);
  return file && head.subarray(0, fs.readSync(file.fd, head));
}

export function openOutput(root: string, { path, source }: ProducedFile): Descriptor {
  const file = openOwnFile(root, source);
  if (file) return file;
  throw new MusterError('CONFLICT', 'an output file has changed or cannot be read', {
    details: path.slice(0, 1000),
  });
}
