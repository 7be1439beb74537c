/** Creates and opens a cluster CA. Signing runs in the helper process. */

import { createHash, createPrivateKey, X509Certificate } from 'node:crypto';
import { MusterError } from '../../../../lib/errors.ts';
import type { AuthorityFiles, SigningAuthority } from '../../identity/ports.ts';
import { inHelper } from './helper-client.ts';
import type { NewAuthority } from './make-authority.ts';

export interface AuthorityOptions extends AuthorityFiles {
  /** The cluster domain that the CA was created for. */
  readonly domain: string;
  /** Returns the wall-clock time in ms. */
  wallNow(): number;
}

/**
 * Opens a CA. Throws INVALID_CONFIG if the key or certificate is corrupt, or if they do not match.
 */
export function openAuthority(options: AuthorityOptions): SigningAuthority {
  const certificate = readPair(options);
  return {
    certificatePem: options.certificatePem,
    fingerprint: createHash('sha256').update(certificate.raw).digest('hex'),
    domain: options.domain,
    checkRequest: async (requestPem) =>
      Uint8Array.from(Buffer.from(await inHelper('checkRequest', requestPem), 'hex')),
    issue: (requestPem, subject) => {
      const { keyPem, certificatePem, domain } = options;
      const issuer = { keyPem, certificatePem, domain, now: options.wallNow() };
      return inHelper('issueCertificate', { issuer, requestPem, subject });
    },
    crossSign: (certificatePem) => {
      const { keyPem } = options;
      const signer = { keyPem, certificatePem: options.certificatePem };
      return inHelper('linkAuthorities', { signer, certificatePem });
    },
  };
}

function readPair(files: AuthorityFiles): X509Certificate {
  try {
    const certificate = new X509Certificate(files.certificatePem);
    if (certificate.checkPrivateKey(createPrivateKey(files.keyPem))) return certificate;
  } catch (cause) {
    throw damaged('a file cannot be read', cause);
  }
  throw damaged('the key does not match the certificate');
}

function damaged(details: string, cause?: unknown): MusterError {
  return new MusterError('INVALID_CONFIG', 'the key or certificate of the cluster CA is damaged', {
    details,
    suggestion: 'restore the `ca` directory in MUSTER_HOME from a backup: muster admin restore',
    cause,
  });
}

/**
 * Creates a name-constrained ECDSA P-256 CA that is valid for ten years. Its path length constraint
 * is 1, so that it can cross-sign its successor. Some clients count the cross-certificate towards
 * the path length, even though both CAs have the same name.
 */
export function createAuthority(options: NewAuthority): Promise<AuthorityFiles> {
  return inHelper('makeAuthority', options);
}
