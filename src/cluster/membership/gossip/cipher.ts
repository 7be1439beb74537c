/**
 * Cryptography for gossip (AES-GCM) and beacons (HMAC, Ed25519), implemented with `node:crypto`.
 */
import {
  createCipheriv,
  createDecipheriv,
  createHash,
  createHmac,
  createPublicKey,
  createSecretKey,
  type KeyObject,
  randomFillSync,
  verify,
} from 'node:crypto';
import { clusterLimits } from '../../../domain/cluster/limits.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { BeaconCrypto } from '../discovery/model/codec.ts';
import { type CipherKey, KeyRing, keyBytes, type MakeCipherKey } from './model/wire/key-ring.ts';

/**
 * Builds a keyring from base64 keys of 16, 24 or 32 bytes. The first is the primary key. Returns
 * null if there are no keys.
 * @throws INVALID_ARGUMENT if a key is invalid.
 */
export function createKeyRing(keys: readonly string[]): KeyRing | null {
  if (keys.length === 0) return null;
  const ring = new KeyRing(makeAesGcmKey);
  for (const key of keys) {
    const problem = ring.add(keyBytes(key));
    if (problem !== undefined) {
      throw new MusterError('INVALID_ARGUMENT', 'invalid gossip encryption key', {
        details: problem,
        suggestion: 'generate a key with: serf keygen',
      });
    }
  }
  return ring;
}

const tagBytes = 16;

/**
 * Creates an AES-GCM key backed by OpenSSL. The KeyObject is created once, because passing raw
 * bytes on every call is three times slower.
 */
export const makeAesGcmKey: MakeCipherKey = (bytes): CipherKey => {
  const key = createSecretKey(bytes);
  const algorithm = algorithmFor(bytes.length);
  return {
    seal(nonce, plain, authData) {
      const cipher = createCipheriv(algorithm, key, nonce);
      if (authData.length > 0) cipher.setAAD(authData);
      const ciphertext = cipher.update(plain);
      cipher.final();
      return [ciphertext, cipher.getAuthTag()];
    },
    open(nonce, sealed, authData) {
      const end = sealed.length - tagBytes;
      if (end < 0) return undefined;
      const decipher = createDecipheriv(algorithm, key, nonce);
      if (authData.length > 0) decipher.setAAD(authData);
      decipher.setAuthTag(sealed.subarray(end));
      const plain = decipher.update(sealed.subarray(0, end));
      try {
        decipher.final();
      } catch {
        return undefined;
      }
      return plain;
    },
  };
};

function algorithmFor(length: number): 'aes-128-gcm' | 'aes-192-gcm' | 'aes-256-gcm' {
  if (length === 16) return 'aes-128-gcm';
  return length === 24 ? 'aes-192-gcm' : 'aes-256-gcm';
}

const nonceBytes = 12;
/**
 * Nonces are generated in blocks, because one call to the system RNG costs as much as encrypting a
 * packet.
 */
const noncesPerBlock = 512;

/** Returns a generator of random AES-GCM nonces. */
export function createNonceSource(): () => Uint8Array {
  let block = new Uint8Array(0);
  let used = 0;
  return () => {
    if (used >= block.length) {
      // Allocate a new block, because nonces already returned are views into the old one.
      block = randomFillSync(new Uint8Array(nonceBytes * noncesPerBlock));
      used = 0;
    }
    used += nonceBytes;
    return block.subarray(used - nonceBytes, used);
  };
}

/**
 * Creates the cryptographic functions for beacons. Parsed public keys are cached, because parsing a
 * key costs half as much as verifying a signature.
 */
export function createBeaconCrypto(): BeaconCrypto {
  const keys = new Map<string, KeyObject>();
  const keyOf = (raw: Uint8Array): KeyObject => {
    const x = Buffer.from(raw).toString('base64url');
    const known = keys.get(x);
    if (known !== undefined) return known;
    if (keys.size >= clusterLimits.nodesMax) keys.clear();
    const key = createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' });
    keys.set(x, key);
    return key;
  };
  return {
    sha256: (data) => createHash('sha256').update(data).digest(),
    hmacSha256: (key, data) => createHmac('sha256', key).update(data).digest(),
    verify(publicKey, data, signature) {
      try {
        return verify(null, data, keyOf(publicKey), signature);
      } catch {
        // The bytes are not a valid public key.
        return false;
      }
    },
  };
}
