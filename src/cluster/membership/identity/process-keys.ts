/**
 * Derives the TLS keys of a node's processes from its identity key, which only the daemon holds. No TLS
 * key reveals the identity key or another TLS key.
 */
import { createPrivateKey } from 'node:crypto';
import type { KeyPurpose, ProcessKeys } from '../../../domain/cluster/credentials.ts';
import { deriveEcKey } from '../../../lib/system/ec-key.ts';

/** @param identityKeyPem The Ed25519 key as PKCS#8 PEM. */
export function processKeysOf(identityKeyPem: string): ProcessKeys {
  const { d } = createPrivateKey(identityKeyPem).export({ format: 'jwk' });
  if (d === undefined) throw new Error('the identity key has no private part');
  const secret = Buffer.from(d, 'base64url');
  return {
    daemon: deriveKey(secret, 'daemon'),
    gateway: deriveKey(secret, 'gateway'),
    memory: deriveKey(secret, 'memory'),
  };
}

function deriveKey(secret: Buffer, purpose: KeyPurpose): string {
  const key = deriveEcKey(secret, `muster/tls/${purpose}`);
  return String(key.export({ type: 'pkcs8', format: 'pem' }));
}
