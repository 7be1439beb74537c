/** A temporary cluster CA for tests and benchmarks. */
import { createHash, generateKeyPairSync, randomBytes } from 'node:crypto';
import { createAuthority, openAuthority } from '../../src/cluster/membership/pki/x509/authority.ts';
import { createCertificateRequest } from '../../src/cluster/membership/pki/x509/certificate-request.ts';
import type { TlsCredentials } from '../../src/domain/cluster/credentials.ts';

/** Creates an in-memory CA that issues certificates for any number of nodes. */
export async function createThrowawayAuthority() {
  const domain = 'muster.internal';
  const files = await createAuthority({ clusterName: 'throwaway', domain, wallNow: Date.now() });
  const authority = openAuthority({ ...files, domain, wallNow: () => Date.now() });
  return {
    async certify(name: string): Promise<{ nodeId: string; credentials: TlsCredentials }> {
      const nodeId = createHash('sha256').update(randomBytes(32)).digest('hex').slice(0, 32);
      const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
      const keyPem = String(privateKey.export({ type: 'pkcs8', format: 'pem' }));
      const request = await createCertificateRequest(keyPem);
      const issued = await authority.issue(request.pem, { nodeId, name, addresses: ['127.0.0.1'] });
      const caPem = authority.certificatePem;
      return { nodeId, credentials: { keyPem, certificatePem: issued.pem, caPem } };
    },
  };
}
