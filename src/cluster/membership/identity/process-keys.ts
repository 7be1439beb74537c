/**
 * Derives the TLS keys of a node's processes from its identity key, which only the daemon holds. No TLS
 * key reveals the identity key or another TLS key.
 */
import { createECDH, createPrivateKey, hkdfSync } from 'node:crypto';
import type { KeyPurpose, ProcessKeys } from '../../../domain/cluster/credentials.ts';

/** The order of the P-256 group (SP 800-186, 3.2.1.3). */
const order = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;
/** More bytes than a scalar has, so that the reduction has no usable bias (FIPS 186-5, A.2.1). */
const seedBytes = 48;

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
  const seed = Buffer.from(hkdfSync('sha256', secret, '', `muster/tls/${purpose}`, seedBytes));
  const scalar = (BigInt(`0x${seed.toString('hex')}`) % (order - 1n)) + 1n;
  const d = Buffer.from(scalar.toString(16).padStart(64, '0'), 'hex');
  const curve = createECDH('prime256v1');
  curve.setPrivateKey(d);
  // An uncompressed point is one marker byte, followed by x and y.
  const point = curve.getPublicKey();
  const key = {
    kty: 'EC',
    crv: 'P-256',
    d: d.toString('base64url'),
    x: point.subarray(1, 33).toString('base64url'),
    y: point.subarray(33).toString('base64url'),
  };
  return String(createPrivateKey({ key, format: 'jwk' }).export({ type: 'pkcs8', format: 'pem' }));
}
