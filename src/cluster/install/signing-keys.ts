/** The Ed25519 private keys that sign executables: a release key, or a cluster's local build key. */
import {
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
} from 'node:crypto';
import { constants } from 'node:fs';
import { lstat, mkdir, open } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { writePrivateFile } from '../../lib/system/private-files.ts';
import { publicKeyPrefix } from './model/signature.ts';

/** Size limit for reading a key file. An Ed25519 key in PEM format has 119 bytes. */
const keyFileBytesMax = 4096;

/** Returns the path of the local build key. It is in `secrets`, so that backups include it. */
export function localBuildKeyPath(home: string): string {
  return join(home, 'secrets', 'build-key.pem');
}

export function publicKeyOf(privateKey: KeyObject): string {
  return `${publicKeyPrefix}${createPublicKey(privateKey).export({ format: 'jwk' }).x}`;
}

/** Reads an unencrypted Ed25519 key in PEM format. Rejects with INVALID_CONFIG. */
export async function readSigningKey(path: string): Promise<KeyObject> {
  try {
    // Open without blocking and check the file type. Root also reads the daemon's key, which a
    // compromised daemon could have replaced with a FIFO or a device.
    await using file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
    if (!(await file.stat()).isFile()) throw new Error('not a regular file');
    const { buffer, bytesRead } = await file.read(Buffer.alloc(keyFileBytesMax));
    const key = createPrivateKey(buffer.subarray(0, bytesRead));
    if (key.asymmetricKeyType !== 'ed25519') throw new Error('not an Ed25519 key');
    return key;
  } catch (error) {
    throw new MusterError('INVALID_CONFIG', `cannot read the signing key ${path}`, {
      details: error instanceof Error ? error.message : String(error),
      suggestion: 'restore the file, or generate a new key: openssl genpkey -algorithm ed25519',
      cause: error,
    });
  }
}

/** Generates the local build key unless its file exists. A damaged key is never replaced. */
export async function ensureLocalBuildKey(home: string): Promise<void> {
  const path = localBuildKeyPath(home);
  if (await succeeds(lstat(path))) return;
  await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  const { privateKey } = generateKeyPairSync('ed25519');
  await writePrivateFile(path, privateKey.export({ type: 'pkcs8', format: 'pem' }).toString());
}

/** Returns the public half of the local build key, or null if the caller cannot read one. */
export function localBuildPublicKey(home: string): Promise<string | null> {
  return readSigningKey(localBuildKeyPath(home)).then(publicKeyOf, () => null);
}
