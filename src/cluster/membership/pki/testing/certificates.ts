/** Test fixtures that create real CAs and node certificates. */
import { generateKeyPairSync, randomBytes } from 'node:crypto';
import type {
  Authority,
  AuthorityFiles,
  IssuedCertificate,
  SigningAuthority,
} from '../../identity/ports.ts';
import { createAuthority, openAuthority } from '../x509/authority.ts';
import { createCertificateRequest } from '../x509/certificate-request.ts';

const domain = 'muster.internal';

/** Creates a CA whose clock is ahead by the given amount. */
export async function testAuthority(
  clockAheadMs = 0,
): Promise<{ readonly files: AuthorityFiles; readonly authority: SigningAuthority }> {
  const files = await createAuthority({ clusterName: 'test', domain, wallNow: Date.now() });
  const wallNow = () => Date.now() + clockAheadMs;
  return { files, authority: openAuthority({ ...files, domain, wallNow }) };
}

export interface TestNode {
  readonly nodeId: string;
  readonly keyPem: string;
  readonly requestPem: string;
  readonly certificate: IssuedCertificate;
}

export async function testNode(
  authority: Authority,
  addresses: readonly string[] = [],
): Promise<TestNode> {
  const nodeId = randomBytes(16).toString('hex');
  const keyPem = p256KeyPem();
  const { pem: requestPem } = await createCertificateRequest(keyPem);
  const certificate = await authority.issue(requestPem, { nodeId, name: 'nas', addresses });
  return { nodeId, keyPem, requestPem, certificate };
}

export function p256KeyPem(): string {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return String(privateKey.export({ type: 'pkcs8', format: 'pem' }));
}
