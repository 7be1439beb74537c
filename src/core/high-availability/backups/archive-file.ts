/**
 * Writes and extracts encrypted backups. An archive is a backup directory (see `backup.ts`) as a
 * tar file, compressed with gzip and encrypted with age. Both directions stream.
 */
import { createHash } from 'node:crypto';
import { createWriteStream } from 'node:fs';
import { type FileHandle, mkdir, open, readdir, stat } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createGunzip, createGzip } from 'node:zlib';
import { Decrypter, Encrypter, identityToRecipient } from 'age-encryption';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { paddedBytes, tarEnd, tarHeader } from '../../../lib/tar.ts';
import { readTar } from '../../../lib/tar-reader.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import { storeFileName } from '../../../platform/store/data-directory.ts';
import { verifyBackup } from '../../../platform/store/sqlite/backup.ts';
import { assertFreeSpace } from './archive-directory.ts';
import { hashOf, keyDirectories, type Manifest, manifestName, settingsFiles } from './backup.ts';
import { findRecoveryKey, formerSettingsDirectory, isArchiveEntry } from './model/archives.ts';
import type { ArchiveJob, WrittenArchive } from './protocol.ts';

interface Source {
  /** The path in the archive. */
  readonly path: string;
  readonly from: string;
  readonly bytes: number;
}

/** Verifies the copy of the store, and writes the archive to `job.target`. */
export async function writeArchive(job: ArchiveJob): Promise<WrittenArchive> {
  const { home, storeCopy, target } = job;
  verifyBackup(storeCopy);
  const inHome = (path: string) => [path, join(home, path)] as const;
  const required = await sourcesOf([
    [storeFileName, storeCopy],
    ...(await filesIn(home, keyDirectories)).map(inHome),
    ...settingsFiles.map(
      (name) => [join(formerSettingsDirectory, name), join(home, name)] as const,
    ),
  ]);
  const blobs = job.blobs.map((sha256) => join('blobs', sha256.slice(0, 2), sha256));
  // Files in S3, or only on another controller, are not found here and count as omitted.
  const wanted = [...blobs, ...(await filesIn(home, ['stdin']))];
  const taskFiles = await sourcesOf(wanted.map(inHome));
  let filesBytes = 0;
  const included = taskFiles
    .toSorted((a, b) => a.bytes - b.bytes)
    .filter(({ bytes }) => (filesBytes += bytes) <= job.filesBytesMax);
  const sources = [...required, ...included];
  await assertFreeSpace(
    dirname(target),
    sources.reduce((sum, { bytes }) => sum + bytes, 0),
  );

  const encrypter = new Encrypter();
  encrypter.addRecipient(await identityToRecipient(job.recoveryKey));
  // Use the fastest level, which already compresses a store to a fraction of its size.
  const compressed = createGzip({ level: 1 });
  const encrypt = async () => {
    const encrypted = await encrypter.encrypt(webStreamOf(compressed));
    await pipeline(encrypted, createWriteStream(target, { flags: 'wx', mode: 0o600 }));
  };
  await Promise.all([pipeline(tarOf(sources, job.createdAt), compressed), encrypt()]);
  return {
    sizeBytes: (await stat(target)).size,
    sha256: await hashOf(target),
    omittedFiles: wanted.length - included.length,
  };
}

/** Reads one chunk at a time, so that backpressure reaches the source. */
function webStreamOf(source: Readable): ReadableStream<Uint8Array> {
  const chunks: AsyncIterator<Uint8Array, undefined> = source[Symbol.asyncIterator]();
  return new ReadableStream({
    async pull(controller) {
      const { done, value } = await chunks.next();
      if (done) controller.close();
      else controller.enqueue(value);
    },
  });
}

async function filesIn(home: string, directories: readonly string[]): Promise<readonly string[]> {
  const list = (name: string) =>
    readdir(join(home, name), { recursive: true, withFileTypes: true }).catch(ignoreMissing);
  const entries = (await Promise.all(directories.map(list))).flatMap((found) => found ?? []);
  return entries.map(({ parentPath, name }) => relative(home, join(parentPath, name)));
}

async function sourcesOf(files: readonly (readonly [path: string, from: string])[]) {
  const sources: Source[] = [];
  for (const [path, from] of files) {
    const found = await stat(from).catch(ignoreMissing);
    if (found?.isFile() && isArchiveEntry(path)) sources.push({ path, from, bytes: found.size });
  }
  return sources;
}

/** Ignores a missing file, because the controller keeps deleting files while the backup runs. */
function ignoreMissing(error: unknown): undefined {
  if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return undefined;
  throw error;
}

async function* tarOf(sources: readonly Source[], createdAt: number): AsyncGenerator<Uint8Array> {
  const header = (name: string, sizeBytes: number) =>
    tarHeader({ name: Buffer.from(name), sizeBytes, mode: 0o600 });
  const padding = (bytes: number) => new Uint8Array(paddedBytes(bytes) - bytes);
  const manifest: Manifest = { format: 1, created_at: isoTime(createdAt), files: [] };
  for (const { path, from } of sources) {
    await using file = await open(from).catch(ignoreMissing);
    if (!file) continue;
    const { size } = await file.stat();
    const hash = createHash('sha256');
    yield header(path, size);
    for await (const chunk of firstBytes(file, size)) {
      hash.update(chunk);
      yield chunk;
    }
    yield padding(size);
    manifest.files.push({ path, size_bytes: size, sha256: hash.digest('hex') });
  }
  const text = Buffer.from(JSON.stringify(manifest, null, 1));
  yield* [header(manifestName, text.length), text, padding(text.length), tarEnd];
}

/** Limits a file to its size in the archive, because a stdin file may grow while it is read. */
async function* firstBytes(file: FileHandle, size: number): AsyncGenerator<Uint8Array> {
  for (let position = 0; position < size;) {
    const buffer = Buffer.alloc(Math.min(size - position, 256 << 10));
    const { bytesRead } = await file.read({ buffer, position });
    if (bytesRead === 0) throw new MusterError('CONFLICT', 'a file shrank during the backup');
    position += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}

/**
 * Decrypts an archive into a new directory. Rejects with UNAUTHENTICATED for a wrong key,
 * INVALID_ARGUMENT for a damaged archive, or STORAGE_FULL. The caller deletes the directory.
 */
export async function extractArchive(path: string, key: string, directory: string): Promise<void> {
  const decrypter = decrypterFor(key);
  await using file = await open(path).catch((error: unknown) => {
    throw new MusterError('INVALID_ARGUMENT', `cannot read the backup ${path}`, {
      details: toMusterError(error).details,
      suggestion: 'check the path; `muster promote` reads the file as the daemon’s user',
    });
  });
  const source = file.createReadStream({ autoClose: false });
  await mkdir(directory, { mode: 0o700 });
  let extraction: Promise<void> | undefined;
  try {
    const decrypted = await decrypter.decrypt(webStreamOf(source));
    const tar = new PassThrough();
    extraction = extractFiles(tar, directory);
    await Promise.all([pipeline(Readable.from(decrypted), createGunzip(), tar), extraction]);
  } catch (error) {
    throw extractionError(error);
  } finally {
    source.destroy();
    // Wait for the extraction to stop, so that it creates no file after the caller has deleted the
    // directory.
    await extraction?.catch(() => {});
  }
}

function decrypterFor(text: string): Decrypter {
  try {
    const decrypter = new Decrypter();
    decrypter.addIdentity(findRecoveryKey(text) ?? '');
    return decrypter;
  } catch {
    // The library's error is omitted, because it quotes the key.
    throw new MusterError('INVALID_ARGUMENT', 'the recovery key is incomplete or mistyped', {
      suggestion: 'a recovery key starts with AGE-SECRET-KEY-1 and has 74 characters',
    });
  }
}

async function extractFiles(tar: Readable, directory: string): Promise<void> {
  let file: FileHandle | undefined;
  try {
    for await (const item of readTar(tar, { requiresEnd: true })) {
      if (item instanceof Uint8Array) {
        await file?.writeFile(item);
        continue;
      }
      if (item.type !== '0' || !isArchiveEntry(item.name))
        throw new Error(`unexpected entry ${JSON.stringify(item.name.slice(0, 200))}`);
      await file?.close();
      const path = join(directory, item.name);
      await mkdir(dirname(path), { recursive: true, mode: 0o700 });
      file = await open(path, 'wx', 0o600);
    }
  } finally {
    await file?.close();
  }
}

function extractionError(error: unknown): MusterError {
  if (toMusterError(error).code === 'STORAGE_FULL') return toMusterError(error);
  const details = error instanceof Error ? error.message.slice(0, 300) : String(error);
  if (details.startsWith('no identity matched')) {
    return new MusterError('UNAUTHENTICATED', 'the recovery key does not open this backup', {
      suggestion: 'use the key that the cluster had when the backup was created',
    });
  }
  return new MusterError('INVALID_ARGUMENT', 'the backup is incomplete or corrupt', {
    details,
    suggestion: 'use another backup',
  });
}
