/** Stores secrets, CA files and service keys in files that only the daemon's user can read. */
import { randomBytes } from 'node:crypto';
import { chmod, mkdir, open, readdir, readFile, rename, rm, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { AuthorityFiles } from '../../cluster/identity/ports.ts';
import type { ServiceKeys } from '../../gateway/ports.ts';
import { toHex } from '../bytes.ts';
import type { RandomSource } from '../ports/random.ts';

const secretBytes = 32;
/** Readable and writable only by the daemon's user. */
const fileMode = 0o600;

/** Writes a file atomically and durably. A crash leaves either the old content or the new. */
export async function writePrivateFile(path: string, text: string): Promise<void> {
  const temporary = `${path}.${randomBytes(6).toString('hex')}.new`;
  try {
    const file = await open(temporary, 'wx', fileMode);
    try {
      await file.writeFile(text);
      await file.sync();
    } finally {
      await file.close();
    }
    await rename(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
  await syncPath(dirname(path));
}

/**
 * Reads a private file, or returns undefined if it does not exist. Resets the mode if other users
 * can access the file, for example after a copy or restore.
 */
export async function readPrivateFile(path: string): Promise<string | undefined> {
  try {
    const { mode } = await stat(path);
    if ((mode & 0o077) !== 0) await chmod(path, fileMode);
    return await readFile(path, 'utf8');
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return undefined;
    throw error;
  }
}

/** Returns the hex secret stored at `path`, creating it if necessary. */
export async function readOrCreateSecret(path: string, random: RandomSource): Promise<string> {
  const existing = (await readPrivateFile(path))?.trim();
  if (existing !== undefined && existing !== '') return existing;
  const secret = toHex(random.bytes(secretBytes));
  await writePrivateFile(path, `${secret}\n`);
  return secret;
}

/** Flushes a file's content or a directory's entries to disk (fsync). */
export async function syncPath(path: string): Promise<void> {
  await using directory = await open(path, 'r');
  await directory.sync();
}

const directoryName = 'ca';
const keyExtension = '.key';
const certificateExtension = '.pem';

/** Each CA has its own name, because two exist during a rotation. */
interface NamedAuthorityFiles extends AuthorityFiles {
  readonly name: string;
}

/**
 * Reads the stored CAs. A non-controller has none. There are several only after a crash during
 * rotation.
 */
export async function readAuthorityFiles(home: string): Promise<readonly NamedAuthorityFiles[]> {
  const directory = join(home, directoryName);
  const names = (await namesIn(directory)).filter((name) => name.endsWith(certificateExtension));
  const found = await Promise.all(
    names.toSorted().map(async (fileName) => {
      const name = fileName.slice(0, -certificateExtension.length);
      const keyPem = await readPrivateFile(join(directory, name + keyExtension));
      const certificatePem = await readPrivateFile(join(directory, fileName));
      return keyPem && certificatePem ? [{ name, keyPem, certificatePem }] : [];
    }),
  );
  return found.flat();
}

/** Stores a CA. The certificate is written last, because readers ignore a key without one. */
export async function writeAuthorityFiles(
  home: string,
  { name, keyPem, certificatePem }: NamedAuthorityFiles,
): Promise<void> {
  const directory = join(home, directoryName);
  await mkdir(directory, { recursive: true, mode: 0o700 });
  await writePrivateFile(join(directory, name + keyExtension), keyPem);
  await writePrivateFile(join(directory, name + certificateExtension), certificatePem);
  await syncPath(home);
}

/** Deletes a CA's key and certificate. */
export async function removeAuthorityFiles(home: string, name: string): Promise<void> {
  const directory = join(home, directoryName);
  await rm(join(directory, name + keyExtension), { force: true });
  await rm(join(directory, name + certificateExtension), { force: true });
  await syncPath(directory);
}

async function namesIn(directory: string): Promise<readonly string[]> {
  return await readdir(directory).catch((error: unknown) => {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return [];
    throw error;
  });
}

export function serviceKeysIn(directory: string): ServiceKeys {
  const pathOf = (service: string) => join(directory, `${service}.pem`);
  return {
    read: (service) => readPrivateFile(pathOf(service)),
    async write(service, pem) {
      await mkdir(directory, { recursive: true, mode: 0o700 });
      await writePrivateFile(pathOf(service), pem);
    },
  };
}
