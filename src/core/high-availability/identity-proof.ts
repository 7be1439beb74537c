/**
 * Proves that the TLS key of a connection belongs to a node. A certificate does not prove this to a
 * controller: a thief of the CA key can issue one for any node id, and would then receive the key
 * that replaces the stolen one. A node id is the hash of an identity key, which the CA cannot forge.
 */
import { createPublicKey, hash, type KeyObject, verify } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import type { NodeIdentity } from '../../domain/cluster/credentials.ts';
import { nodeIdOfKey } from '../../domain/nodes/node-id.ts';

const publicKeyBytes = 32;
/** The raw Ed25519 identity key, followed by its signature of the TLS key. */
const proofBytes = publicKeyBytes + 64;

const sha256 = (bytes: Uint8Array) => hash('sha256', bytes, 'buffer');

function statementOf(tlsKey: KeyObject): Buffer {
  const der = tlsKey.export({ type: 'spki', format: 'der' });
  return Buffer.concat([Buffer.from('muster/tls-key/1\0'), sha256(der)]);
}

/** Returns this node's proof. It is not secret, because it is useless without the TLS key. */
export function identityProof(identity: NodeIdentity, tlsKeyPem: string): Buffer {
  const statement = statementOf(createPublicKey(tlsKeyPem));
  return Buffer.concat([identity.publicKey, identity.sign(statement)]);
}

/** Reads the peer's proof. Resolves with false if it is not valid, or if the connection closes. */
export function receiveProof(socket: TLSSocket, nodeId: string): Promise<boolean> {
  const tlsKey = socket.getPeerX509Certificate()?.publicKey;
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const finish = (isProved: boolean) => {
    socket.off('readable', read).off('close', fail).off('end', fail);
    resolve(isProved);
  };
  const fail = () => finish(false);
  const read = () => {
    const proof: unknown = socket.read(proofBytes);
    if (Buffer.isBuffer(proof)) finish(tlsKey !== undefined && isValid(proof, nodeId, tlsKey));
  };
  socket.on('readable', read).on('close', fail).on('end', fail);
  return promise;
}

function isValid(proof: Buffer, nodeId: string, tlsKey: KeyObject): boolean {
  const raw = proof.subarray(0, publicKeyBytes);
  if (proof.length !== proofBytes || nodeIdOfKey(sha256, raw) !== nodeId) return false;
  const jwk = { kty: 'OKP', crv: 'Ed25519', x: raw.toString('base64url') };
  const key = createPublicKey({ key: jwk, format: 'jwk' });
  return verify(null, statementOf(tlsKey), key, proof.subarray(publicKeyBytes));
}
