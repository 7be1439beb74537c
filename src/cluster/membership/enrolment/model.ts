/**
 * Cryptography for joining by approval. Both machines show six digits, which an admin compares.
 * The node commits to its nonce before it sees the controller's nonce, and reveals it afterwards. A
 * man in the middle therefore cannot search for a nonce that gives equal digits for different keys,
 * and has a one in a million chance per request.
 */
import { concatBytes, type Sha256 } from '../../../lib/bytes.ts';

/** Size of each side's nonce. */
export const nonceBytes = 32;

const encoder = new TextEncoder();
const digitsDomain = encoder.encode('muster join digits 1\0');
const statementDomain = encoder.encode('muster join statement 1\0');
const renewalDomain = encoder.encode('muster renewal statement 1\0');

/** The values that both sides must agree on. Each is 32 bytes, so concatenation is unambiguous. */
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

/** Returns the commitment that the node sends before it receives the controller's nonce. */
export function commitmentTo(sha256: Sha256, nodeNonce: Uint8Array): Uint8Array {
  return sha256(nodeNonce);
}

/** Derives the six decimal verification digits. */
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
  // With 48 bits, the modulo bias is below one in 10^8.
  const number = hash.subarray(0, 6).reduce((sum, byte) => sum * 256 + byte, 0);
  return String(number % 1_000_000).padStart(6, '0');
}

/**
 * Returns the message that a joining node signs with its identity key to bind its certificate
 * request, name and addresses to that key. The verification digits are derived from the key, so
 * matching digits also authenticate this message.
 * @param requestDigest SHA-256 of the certificate request (DER).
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
 * Returns the message that a node signs with its identity key to renew its certificate. An
 * attacker with a stolen CA key can forge the node's certificate, but not this signature.
 * @param requestDigest SHA-256 of the certificate request (DER).
 */
export function renewalStatement(requestDigest: Uint8Array): Uint8Array {
  return concatBytes(renewalDomain, requestDigest);
}
