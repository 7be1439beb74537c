/** Creates and validates PKCS#10 certificate signing requests. */
import type { CertificateRequest, ProcessKeys } from '../../../../domain/cluster/credentials.ts';
import { inHelper } from './helper-client.ts';

/**
 * Creates a request that contains only the public keys. The controller decides the names and
 * addresses.
 */
export async function createCertificateRequest(
  keys: string | ProcessKeys,
): Promise<CertificateRequest> {
  const { pem, digest } = await inHelper('createRequest', keys);
  return { pem, digest: Uint8Array.from(Buffer.from(digest, 'hex')) };
}
