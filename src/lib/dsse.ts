/** The encoding that DSSE (Dead Simple Signing Envelope) signatures cover. */

/** Returns the pre-authentication encoding of a payload. `payloadType` must be ASCII. */
export function preAuthEncoding(payloadType: string, payload: Uint8Array): Buffer {
  const prefix = `DSSEv1 ${payloadType.length} ${payloadType} ${payload.length} `;
  return Buffer.concat([Buffer.from(prefix), payload]);
}
