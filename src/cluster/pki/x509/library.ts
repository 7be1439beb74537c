import { createPrivateKey, createPublicKey, randomBytes } from 'node:crypto';

/**
 * Loads the X.509 library on first use: it costs a tenth of a second and some megabytes, and only a
 * node that issues or requests a certificate needs it.
 */
export async function x509Library() {
  // Its dependency injection needs this to be there first.
  await import('reflect-metadata');
  return import('@peculiar/x509');
}

export const signatureAlgorithm = { name: 'ECDSA', hash: 'SHA-256' } as const;
const keyAlgorithm = { name: 'ECDSA', namedCurve: 'P-256' } as const;

/** The key pair of a PKCS#8 PEM (P-256), as WebCrypto wants it. Rejects when it is no such key. */
export async function importKeyPair(keyPem: string) {
  const key = createPrivateKey(keyPem);
  const { subtle } = globalThis.crypto;
  const [privateKey, publicKey] = await Promise.all([
    subtle.importKey('pkcs8', key.export({ type: 'pkcs8', format: 'der' }), keyAlgorithm, false, [
      'sign',
    ]),
    subtle.importKey(
      'spki',
      createPublicKey(key).export({ type: 'spki', format: 'der' }),
      keyAlgorithm,
      true,
      ['verify'],
    ),
  ]);
  return { privateKey, publicKey };
}

/** A random serial number: 16 bytes, positive and without leading zeros, so that it has one form only. */
export function newSerial(): string {
  const bytes = randomBytes(16);
  bytes[0] = 0x10 | (bytes.readUInt8(0) & 0x6f);
  return bytes.toString('hex');
}
