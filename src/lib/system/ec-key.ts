/** Derives elliptic curve keys from a secret. */
import { createECDH, createPrivateKey, hkdfSync, type KeyObject } from 'node:crypto';

/** The order of the P-256 group (SP 800-186, 3.2.1.3). */
const order = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;
/** More bytes than a scalar has, so that the reduction has no usable bias (FIPS 186-5, A.2.1). */
const seedBytes = 48;

/** Returns a P-256 private key that reveals neither the secret nor the key of another label. */
export function deriveEcKey(secret: Buffer, label: string): KeyObject {
  const seed = Buffer.from(hkdfSync('sha256', secret, '', label, seedBytes));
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
  return createPrivateKey({ key, format: 'jwk' });
}
