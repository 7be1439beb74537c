/** Stores the keys and certificates of CAs in private files of the data directory. */
import { mkdir, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { readPrivateFile, syncPath, writePrivateFile } from '../../../lib/system/private-files.ts';
import type { AuthorityFiles } from './ports.ts';

const directoryName = 'ca';
const keyExtension = '.key';
const certificateExtension = '.pem';

/**
 * A CA's files with their base name. Each CA needs its own name, because two exist during a
 * rotation.
 */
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
