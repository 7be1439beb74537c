/** The files of an exported receipt. */
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { fileError } from '../../client/errors.ts';

export const exportedNames = {
  envelope: 'receipt.dsse.json',
  bundle: 'receipt.sigstore.json',
  publicKey: 'node.pub',
  signedBytes: 'receipt.pae',
  signature: 'receipt.sig',
} as const;

/** Returns the SHA-256 of a local file in hexadecimal. */
export async function sha256OfFile(path: string): Promise<string> {
  const hash = createHash('sha256');
  try {
    // A stream without an encoding yields bytes.
    for await (const chunk of createReadStream(path)) hash.update(chunk as Uint8Array);
  } catch (error) {
    throw fileError(error, path);
  }
  return hash.digest('hex');
}
