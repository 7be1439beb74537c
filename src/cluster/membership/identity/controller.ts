/** Converts a node's stored identity key for verifying its signatures. */
import { createPublicKey, type KeyObject } from 'node:crypto';
import type { NodeRecord } from '../../../domain/nodes/node-record.ts';

export function identityKeyOf({
  identityPublicKey,
}: Pick<NodeRecord, 'identityPublicKey'>): KeyObject {
  const x = Buffer.from(identityPublicKey, 'base64').toString('base64url');
  return createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' });
}
