/** Lazy loading of the X.509 library, and helpers for keys and serial numbers. */
import { createPrivateKey, createPublicKey, randomBytes } from 'node:crypto';

/**
 * Loads the X.509 library on first use. It costs 0.1 s and several megabytes, and is needed only to
 * issue or request a certificate.
 */
export async function x509Library() {
  // The library's dependency injection requires this import first.
  await import('reflect-metadata');
  return import('@peculiar/x509');
}

export const signatureAlgorithm = { name: 'ECDSA', hash: 'SHA-256' } as const;
const keyAlgorithm = { name: 'ECDSA', namedCurve: 'P-256' } as const;

/** Imports a P-256 PKCS#8 PEM as a WebCrypto key pair. Rejects for any other key. */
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

/**
 * Returns a random 16-byte serial number. It is positive and has no leading zeros, so that it has
 * only one representation.
 */
export function newSerial(): string {
  const bytes = randomBytes(16);
  bytes[0] = 0x10 | (bytes.readUInt8(0) & 0x6f);
  return bytes.toString('hex');
}
