/** Encrypts secrets at rest with AES-256-GCM. The secret's name is the associated data. */
import { hkdfSync, randomBytes } from 'node:crypto';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { makeAesGcmKey } from '../../cluster/membership/gossip/cipher.ts';
import type { SecretBox } from '../../cluster/membership/identity/ports.ts';
import { deriveEcKey } from '../../lib/system/ec-key.ts';
import { readPrivateFile, syncPath, writePrivateFile } from '../../lib/system/private-files.ts';

const keyBytes = 32;
const nonceBytes = 12;

export const secretKeyFile = 'key';

/** Loads the key from `directory`, and generates one if none exists. */
export async function openSecretBox(directory: string): Promise<SecretBox> {
  const path = join(directory, secretKeyFile);
  let text = await readPrivateFile(path);
  if (text === undefined) {
    text = randomBytes(keyBytes).toString('base64');
    await mkdir(directory, { recursive: true, mode: 0o700 });
    await writePrivateFile(path, text);
    await syncPath(directory);
  }
  const rawKey = Buffer.from(text, 'base64');
  const key = makeAesGcmKey(rawKey);
  return {
    deriveKey: (purpose) =>
      Buffer.from(hkdfSync('sha256', rawKey, '', purpose, keyBytes)).toString('base64url'),
    deriveEcKey: (purpose) =>
      String(deriveEcKey(rawKey, purpose).export({ type: 'sec1', format: 'pem' })),
    seal(name, plain) {
      const nonce = randomBytes(nonceBytes);
      const sealed = key.seal(nonce, Buffer.from(plain), Buffer.from(name));
      return Buffer.concat([nonce, ...sealed]).toString('base64');
    },
    open(name, sealed) {
      const bytes = Buffer.from(sealed, 'base64');
      const nonce = bytes.subarray(0, nonceBytes);
      const rest = bytes.subarray(nonceBytes);
      const plain = key.open(nonce, rest, Buffer.from(name));
      return plain === undefined ? null : Buffer.from(plain).toString();
    },
  };
}
