/** Creates and validates PKCS#10 certificate signing requests. */
import type { CertificateRequest } from '../../../domain/cluster/credentials.ts';
import { inHelper } from './helper-client.ts';

/**
 * Creates a request that contains only the public key. The controller decides the names and
 * addresses.
 */
export async function createCertificateRequest(tlsKeyPem: string): Promise<CertificateRequest> {
  const { pem, digest } = await inHelper('createRequest', tlsKeyPem);
  return { pem, digest: Uint8Array.from(Buffer.from(digest, 'hex')) };
}
