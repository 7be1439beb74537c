import { randomBytes } from 'node:crypto';
import { chmod, mkdir, open, readdir, readFile, rename, rm, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { AuthorityFiles } from '../../cluster/identity/ports.ts';
import type { ServiceKeys } from '../../gateway/ports.ts';
import { toHex } from '../bytes.ts';
import type { RandomSource } from '../ports/random.ts';

const secretBytes = 32;
/** Only the daemon's user may read it. */
const fileMode = 0o600;

/** On disk, or not there at all: a crash leaves the old file or the new one. */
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
 * Undefined when there is none. A file that others may read (copied, restored from an archive) is
 * made private again.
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

/** The secret in this file, hexadecimal; made when there is none. */
export async function ownSecret(path: string, random: RandomSource): Promise<string> {
  const known = (await readPrivateFile(path))?.trim();
  if (known !== undefined && known !== '') return known;
  const made = toHex(random.bytes(secretBytes));
  await writePrivateFile(path, `${made}\n`);
  return made;
}

/** Makes durable what a file, or a folder of names, holds now. */
export async function syncPath(path: string): Promise<void> {
  await using directory = await open(path, 'r');
  await directory.sync();
}

const directoryName = 'ca';
const keyExtension = '.key';
const certificateExtension = '.pem';

/** An own name for each CA: while one replaces another, both are there. */
interface NamedAuthorityFiles extends AuthorityFiles {
  readonly name: string;
}

/** None on a node that is no controller; more than one only after a crash while the CA was replaced. */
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

/** The certificate last: without it there is nothing. */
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

/** Destroys the key, and forgets the certificate. */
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
