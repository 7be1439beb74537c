/** Copies the CA keys, the secrets key and the build key between controllers. They are never in the store. */
import { createHash, X509Certificate } from 'node:crypto';
import { mkdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { localBuildKeyPath } from '../../cluster/install/signing-keys.ts';
import {
  readAuthorityFiles,
  removeAuthorityFiles,
  writeAuthorityFiles,
} from '../../cluster/membership/identity/authority-files.ts';
import { readPrivateFile, syncPath, writePrivateFile } from '../../lib/system/private-files.ts';
import { secretsDirectory } from './backups/backup.ts';

export interface ControllerKeys {
  readonly authorities: Awaited<ReturnType<typeof readAuthorityFiles>>;
  /** Empty if this machine has none. */
  readonly secretsKey: string;
  /** The key that signs the executables which the cluster builds. Empty if there is none. */
  readonly buildKey: string;
}

const secretsKeyPath = (home: string) => join(home, secretsDirectory, 'key');

export async function readKeys(home: string): Promise<ControllerKeys> {
  const secretsKey = (await readPrivateFile(secretsKeyPath(home))) ?? '';
  const buildKey = (await readPrivateFile(localBuildKeyPath(home))) ?? '';
  return { authorities: await readAuthorityFiles(home), secretsKey, buildKey };
}

export function digestOf(value: unknown): string {
  return createHash('sha256').update(JSON.stringify(value)).digest('base64');
}

/**
 * Stores the leader's keys. The secrets key is written first, so that a controller that has a CA
 * key, and can therefore lead, can also read the secrets.
 */
export async function addKeys(
  home: string,
  { authorities, secretsKey, buildKey }: ControllerKeys,
): Promise<void> {
  const own = await readKeys(home);
  if (own.secretsKey !== secretsKey) {
    await mkdir(dirname(secretsKeyPath(home)), { recursive: true, mode: 0o700 });
    await writePrivateFile(secretsKeyPath(home), secretsKey);
    await syncPath(home);
  }
  if (own.buildKey !== buildKey && buildKey !== '')
    await writePrivateFile(localBuildKeyPath(home), buildKey);
  for (const files of authorities) {
    if (!/^[\w-]+$/.test(files.name)) throw new Error('invalid name of a CA file');
    if (!own.authorities.some((each) => digestOf(each) === digestOf(files)))
      await writeAuthorityFiles(home, files);
  }
}

/**
 * Deletes the CAs that the leader has deleted.
 * @param currentFingerprint The CA that this controller's copy of the store still needs.
 */
export async function removeOldAuthorities(
  home: string,
  { authorities }: ControllerKeys,
  currentFingerprint: unknown,
): Promise<void> {
  for (const { name, certificatePem } of await readAuthorityFiles(home)) {
    const { raw } = new X509Certificate(certificatePem);
    const isCurrent = createHash('sha256').update(raw).digest('hex') === currentFingerprint;
    if (!isCurrent && !authorities.some((each) => each.name === name))
      await removeAuthorityFiles(home, name);
  }
}
