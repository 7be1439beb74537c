import { concatBytes, type Sha256 } from '../../../lib/bytes.ts';

/**
 * Joining by approval. Both machines show six digits that a person compares. The node commits to its
 * nonce before it sees the controller's, and reveals it after: so a man in the middle, who would need
 * equal digits on both sides while the keys differ, has one guess in a million per request and cannot
 * search for a fitting nonce.
 */

/** Size of the nonces of both sides. */
export const nonceBytes = 32;

const encoder = new TextEncoder();
const digitsDomain = encoder.encode('muster join digits 1\0');
const statementDomain = encoder.encode('muster join statement 1\0');
const renewalDomain = encoder.encode('muster renewal statement 1\0');

/** Everything that the two sides must agree on. Each part has 32 bytes, so none runs into the next. */
export interface ApprovalFacts {
  /** SHA-256 of the CA's certificate (DER). */
  readonly caFingerprint: Uint8Array;
  /** Raw Ed25519 key of the node. */
  readonly identityPublicKey: Uint8Array;
  /** SHA-256 of the node's certificate request (DER). */
  readonly requestDigest: Uint8Array;
  readonly nodeNonce: Uint8Array;
  readonly controllerNonce: Uint8Array;
}

/** What the node sends before it knows the controller's nonce. */
export function commitmentTo(sha256: Sha256, nodeNonce: Uint8Array): Uint8Array {
  return sha256(nodeNonce);
}

/** Six decimal digits. */
export function approvalDigits(sha256: Sha256, facts: ApprovalFacts): string {
  const hash = sha256(
    concatBytes(
      digitsDomain,
      facts.caFingerprint,
      facts.identityPublicKey,
      facts.requestDigest,
      facts.nodeNonce,
      facts.controllerNonce,
    ),
  );
  // 48 bits: the remainder is uneven by less than one in 10^8.
  const number = hash.subarray(0, 6).reduce((sum, byte) => sum * 256 + byte, 0);
  return String(number % 1_000_000).padStart(6, '0');
}

/**
 * What a joining node signs with its identity key: that this certificate request, name and addresses
 * are its own. The digits cover the key, and so all of it.
 * @param requestDigest SHA-256 of the certificate request (DER)
 */
export function joinStatement(
  requestDigest: Uint8Array,
  name: string,
  addresses: readonly string[],
): Uint8Array {
  return concatBytes(
    statementDomain,
    requestDigest,
    encoder.encode(JSON.stringify([name, addresses])),
  );
}

/**
 * What a member signs with its identity key when it wants a new certificate. Who stole the key of the CA can
 * make a certificate that names the member, but not this.
 * @param requestDigest SHA-256 of the certificate request (DER)
 */
export function renewalStatement(requestDigest: Uint8Array): Uint8Array {
  return concatBytes(renewalDomain, requestDigest);
}
