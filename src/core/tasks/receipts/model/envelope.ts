/** The DSSE envelope of a receipt, and the Sigstore bundle in which cosign expects it. */
import { preAuthEncoding } from '../../../../lib/dsse.ts';
import { Type, type Wire } from '../../../../lib/schema.ts';

export const payloadType = 'application/vnd.in-toto+json';

export const Envelope = Type.Object({
  payloadType: Type.Literal(payloadType),
  payload: Type.String({ description: 'the in-toto statement, base64' }),
  signatures: Type.Array(
    Type.Object({ keyid: Type.String(), sig: Type.String({ description: 'Ed25519, base64' }) }),
  ),
});
export type Envelope = Wire<typeof Envelope>;

/** Returns the bytes that a DSSE signature covers: the pre-authentication encoding of the payload. */
export function signedBytes(payload: Uint8Array): Buffer {
  return preAuthEncoding(payloadType, payload);
}

/**
 * Wraps a signed envelope in a Sigstore bundle.
 * @param keyHint Identifies the public key. cosign requires the hint, but reads the key from `--key`.
 */
export function sigstoreBundle(envelope: Envelope, keyHint: string): object {
  return {
    mediaType: 'application/vnd.dev.sigstore.bundle.v0.3+json',
    verificationMaterial: { publicKey: { hint: keyHint } },
    dsseEnvelope: envelope,
  };
}
