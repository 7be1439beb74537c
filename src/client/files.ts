import { createHash, randomBytes } from 'node:crypto';
import { constants } from 'node:fs';
import { chmod, type FileHandle, lstat, mkdir, open, realpath, rename, rm } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { Readable, Transform } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { localPath, textOfName } from '../lib/byte-names.ts';
import { MusterError, toMusterError } from '../lib/errors.ts';
import { limits } from '../lib/limits.ts';
import { readTar } from '../lib/tar-reader.ts';
import type { FileRef } from '../tasks/model/spec.ts';
import { fileError, networkFailure, noFile } from './errors.ts';
import { HttpFailure } from './http-connections.ts';
import type { MusterClient } from './muster-client.ts';

/** Told of every piece that went through. */
export type OnBytes = (count: number) => void;

/**
 * What a local file is as a task's input: its hash, size and mode.
 * Rejects with NOT_FOUND, PERMISSION_DENIED, INVALID_ARGUMENT (no regular file), PAYLOAD_TOO_LARGE.
 * @param path where it shall stand in the work folder
 */
export async function describeFile(local: string | Buffer, path: string): Promise<FileRef> {
  // A named pipe would be waited for until somebody writes to it.
  const flags = constants.O_RDONLY | constants.O_NONBLOCK;
  const file = await open(local, flags).catch((error: unknown) => {
    throw fileError(error, local);
  });
  try {
    const stats = await file.stat();
    if (!stats.isFile()) throw noFile(local);
    if (stats.size > limits.blobBytesMax) {
      throw new MusterError('PAYLOAD_TOO_LARGE', 'an input file is too large', {
        details: `${local} has ${stats.size} bytes; at most ${limits.blobBytesMax} are allowed`,
      });
    }
    return { path, mode: stats.mode & 0o777, ...(await hashFile(file)) };
  } finally {
    await file.close();
  }
}

async function hashFile(file: FileHandle): Promise<{ sha256: string; size_bytes: number }> {
  const hash = createHash('sha256');
  let size = 0;
  for await (const chunk of file.createReadStream({ autoClose: false, highWaterMark: 1 << 20 })) {
    // A stream without an encoding yields buffers.
    const bytes = chunk as Buffer;
    hash.update(bytes);
    size += bytes.length;
  }
  return { sha256: hash.digest('hex'), size_bytes: size };
}

/** Sends the file unless the cluster has it already. Rejects with CONFLICT when it has changed meanwhile. */
export async function uploadFile(
  client: MusterClient,
  local: string | Buffer,
  file: FileRef,
  onBytes: OnBytes = () => {},
): Promise<void> {
  if (await client.hasBlob(file.sha256)) {
    onBytes(file.size_bytes);
    return;
  }
  let sent = 0;
  const counted = new Transform({
    transform(chunk: Buffer, _, done) {
      sent += chunk.length;
      onBytes(chunk.length);
      // A file that grew would break the length announced.
      done(sent > file.size_bytes ? changed(local) : null, chunk);
    },
    flush: (done) => done(sent < file.size_bytes ? changed(local) : null),
  });
  const opened = await open(local).catch((error: unknown) => {
    throw fileError(error, local);
  });
  const source = opened.createReadStream({ highWaterMark: 256 << 10 });
  source.on('error', (error) => counted.destroy(fileError(error, local)));
  try {
    await client.putBlob(file.sha256, file.size_bytes, source.pipe(counted));
  } catch (error) {
    // The door compares the hash: other bytes than before.
    const code = error instanceof MusterError ? error.code : '';
    throw code === 'INVALID_ARGUMENT' ? changed(local) : error;
  } finally {
    source.destroy();
  }
}

function changed(local: string | Buffer): MusterError {
  return new MusterError('CONFLICT', 'an input file changed while it was being sent', {
    details: String(local),
    suggestion: 'run the command again when nobody writes to the file',
  });
}

const zeros = Buffer.alloc(1 << 20);

/** Without a hash, somebody else proves the bytes. */
type SavedFile = Omit<FileRef, 'sha256'> & { readonly sha256?: string };

function refused(path: string, details: string): MusterError {
  return new MusterError('PERMISSION_DENIED', `the output '${path}' was not written`, { details });
}

/**
 * The folder for a file below `top` and relative to it, made where it is missing. Every step is checked, so
 * that neither a path of a hostile node nor a symbolic link leads out of `top`.
 */
async function directoryFor(top: string, path: string): Promise<string> {
  const segments = path.split('/');
  if (!segments.every(isPlainName)) throw refused(path, 'its path leads out of the folder');
  const inside = Buffer.from(top.endsWith('/') ? top : `${top}/`);
  let directory = '';
  for (const segment of segments.slice(0, -1)) {
    const next = localPath(top, join(directory, segment));
    await mkdir(next).catch((error: unknown) => {
      const exists = error instanceof Error && 'code' in error && error.code === 'EEXIST';
      if (!exists) throw toMusterError(error);
    });
    const real = await realpath(next, { encoding: 'buffer' });
    if (!real.subarray(0, inside.length).equals(inside)) {
      throw refused(path, `${next} is a symbolic link that leads out of the folder`);
    }
    directory = textOfName(real.subarray(inside.length));
  }
  return directory;
}

/** No backslash but in bytes that are written out: see `core/base/byte-names.ts`. */
function isPlainName(name: string): boolean {
  return /^(?!\.{1,2}$)([^\0\\]|\\x(5C|[89A-F][0-9A-F]))+$/.test(name);
}

async function isDirectory(path: string | Buffer): Promise<boolean> {
  return (await lstat(path).catch(() => undefined))?.isDirectory() ?? false;
}

/**
 * Writes an output file below `root` (an existing folder) once its size and hash are proven: until then
 * it has another name, and a file of that name stays as it was. Resolves with where it is. Rejects with
 * PERMISSION_DENIED (a path out of `root`), INTERNAL (other bytes than the task's result names), and what
 * `signal` says, which stops it; in each case nothing of the file is left.
 * @param fetchContent asks for the content, once its place is known to be inside
 */
export async function saveOutput(
  fetchContent: () => Promise<Readable>,
  file: SavedFile,
  root: string,
  {
    onBytes = () => {},
    signal,
  }: { readonly onBytes?: OnBytes; readonly signal?: AbortSignal } = {},
): Promise<string> {
  let temporary: string | Buffer = '';
  let content: Readable | undefined;
  try {
    const top = await realpath(root);
    const directory = await directoryFor(top, file.path);
    const target = localPath(top, join(directory, basename(file.path)));
    if (await isDirectory(target)) throw refused(file.path, `${target} is a folder`);
    content = await fetchContent();
    temporary = localPath(top, join(directory, `.muster-${randomBytes(8).toString('hex')}.tmp`));
    // Opened before the bytes flow, so that what fails early cannot be created after it was removed.
    const handle = await open(temporary, 'wx', 0o600);
    const write = (pieces: AsyncIterable<Buffer>) => writeWithHoles(handle, pieces);
    const steps = [content, verified(file, onBytes), write] as const;
    try {
      await pipeline(...steps, signal === undefined ? {} : { signal });
    } finally {
      await handle.close();
    }
    await chmod(temporary, (file.mode ?? 0o644) & 0o777);
    await rename(temporary, target);
    return String(target);
  } catch (error) {
    content?.destroy();
    if (temporary) await rm(temporary, { force: true });
    throw whyCut(error, root);
  }
}

/** A server that fell silent in the middle is no defect of Muster. */
function whyCut(error: unknown, root: string): unknown {
  return error instanceof HttpFailure ? networkFailure(error, 'the file') : onDiskOf(root, error);
}

/** Of a full disk: that of this folder, which need not be the one of MUSTER_HOME. */
export function onDiskOf(directory: string, error: unknown): MusterError {
  const known = toMusterError(error);
  const { cause = error } = known;
  const isFull = cause instanceof Error && 'code' in cause && cause.code === 'ENOSPC';
  if (!isFull) return known;
  const suggestion = `free some space on the disk that holds ${directory}`;
  return new MusterError(known.code, known.message, { suggestion, cause });
}

/** Zeros are left out, and the file system gives them back: a disk image of 3 GB may take a few MB. */
async function writeWithHoles(file: FileHandle, pieces: AsyncIterable<Buffer>): Promise<void> {
  let at = 0;
  for await (const piece of pieces) {
    const isHole = piece.length <= zeros.length && piece.equals(zeros.subarray(0, piece.length));
    for (let done = isHole ? piece.length : 0; done < piece.length; ) {
      done += (await file.write(piece, done, piece.length - done, at + done)).bytesWritten;
    }
    at += piece.length;
  }
  await file.truncate(at);
}

/**
 * Takes an archive of output files apart, and writes those that are wanted below `root` as `saveOutput` does.
 * Rejects like that; what was written stays then.
 */
export async function saveOutputs(
  fetchContent: () => Promise<Readable>,
  file: SavedFile,
  root: string,
  {
    isWanted,
    onBytes = () => {},
    signal,
  }: {
    readonly isWanted: (path: string) => boolean;
    readonly onBytes?: OnBytes;
    readonly signal?: AbortSignal;
  },
): Promise<void> {
  const content = await fetchContent();
  try {
    await unpack(verified(file, onBytes)(content), async (inner, bytes) => {
      if (!isWanted(inner.path)) return;
      await saveOutput(async () => bytes, inner, root, signal === undefined ? {} : { signal });
    });
  } catch (error) {
    throw whyCut(error, root);
  } finally {
    content.destroy();
  }
}

/** Passes the bytes on; fails at the end, or once there are too many, when they are not the file's. */
function verified(file: SavedFile, onBytes: OnBytes) {
  return async function* (chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    const hash = createHash('sha256');
    let size = 0;
    for await (const chunk of chunks) {
      size += chunk.length;
      if (size > file.size_bytes) break;
      hash.update(chunk);
      onBytes(chunk.length);
      yield chunk;
    }
    const isRight = file.sha256 === undefined || hash.digest('hex') === file.sha256;
    if (size === file.size_bytes && isRight) return;
    throw new MusterError('INTERNAL', `the output '${file.path}' arrived damaged`, {
      details: 'its size or SHA-256 is not what the result of the task names',
      suggestion: 'fetch it again',
    });
  };
}

export interface PackedFile {
  readonly path: string;
  readonly size_bytes: number;
  readonly mode: number;
}

/** Unpacks an archive of output files. `save` must read either all of the content or none of it. */
export async function unpack(
  archive: AsyncIterable<Buffer>,
  save: (file: PackedFile, content: Readable) => Promise<void>,
): Promise<void> {
  const parts = readTar(archive, { requiresEnd: true });
  async function* contentOf(sizeBytes: number): AsyncGenerator<Uint8Array> {
    for (let missing = sizeBytes; missing > 0; ) {
      const { value } = await parts.next();
      if (!(value instanceof Uint8Array)) throw new Error('the archive is truncated');
      missing -= value.length;
      yield value;
    }
  }
  for await (const part of parts) {
    // Skip content that `save` did not read.
    if (part instanceof Uint8Array) continue;
    const { name, type, sizeBytes, mode } = part;
    if (type !== '0')
      throw new Error('the archive is damaged: it contains an entry that is not a regular file');
    const file = { path: textOfName(Buffer.from(name, 'latin1')), size_bytes: sizeBytes, mode };
    await save(file, Readable.from(contentOf(sizeBytes), { objectMode: false }));
  }
}
