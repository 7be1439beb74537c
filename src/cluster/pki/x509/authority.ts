/** Creates and opens a cluster CA. Signing runs in the helper process. */
import { createHash, createPrivateKey, generateKeyPairSync, X509Certificate } from 'node:crypto';
import { MusterError } from '../../../lib/errors.ts';
import type { AuthorityFiles, SigningAuthority } from '../../identity/ports.ts';
import { backdateMs, caCertificateMs } from '../model/certificates.ts';
import { inHelper } from './helper-client.ts';
import { importKeyPair, newSerial, signatureAlgorithm, x509Library } from './library.ts';
import { nameConstraints } from './name-constraints.ts';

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
    checkRequest: (requestPem) => inHelper('checkRequest', requestPem),
    issue: (requestPem, subject) => {
      const { keyPem, certificatePem, domain } = options;
      const issuer = { keyPem, certificatePem, domain, now: options.wallNow() };
      return inHelper('issueCertificate', issuer, requestPem, subject);
    },
    vouchFor: (certificatePem) => {
      const { keyPem } = options;
      const signer = { keyPem, certificatePem: options.certificatePem };
      return inHelper('linkAuthorities', signer, certificatePem);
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
    suggestion: 'restore the `ca` directory in MUSTER_HOME from a backup: muster restore',
    cause,
  });
}

/** Maximum length of an X.509 common name. */
const commonNameMax = 64;

export interface NewAuthority {
  readonly clusterName: string;
  /** DNS domain of the cluster, such as `muster.internal`. */
  readonly domain: string;
  /** DNS domain of the local network, such as `corp.internal`, or null if it has none. */
  readonly networkDomain?: string | null;
  /** Wall-clock time in ms. */
  readonly wallNow: number;
}

/**
 * Creates a name-constrained ECDSA P-256 CA that is valid for ten years. Its path length is 1, so
 * that it can cross-sign its successor: some clients count that link even though both have the same
 * name.
 */
export function createAuthority(options: NewAuthority): Promise<AuthorityFiles> {
  return inHelper('makeAuthority', options);
}

export async function makeAuthority(options: NewAuthority): Promise<AuthorityFiles> {
  const x509 = await x509Library();
  const keyPem = generateKeyPairSync('ec', { namedCurve: 'P-256' })
    .privateKey.export({ type: 'pkcs8', format: 'pem' })
    .toString();
  const keys = await importKeyPair(keyPem);
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    serialNumber: newSerial(),
    name: [{ CN: [`Muster CA ${options.clusterName}`.slice(0, commonNameMax)] }],
    notBefore: new Date(options.wallNow - backdateMs),
    notAfter: new Date(options.wallNow + caCertificateMs),
    signingAlgorithm: signatureAlgorithm,
    keys,
    extensions: [
      new x509.BasicConstraintsExtension(true, 1, true),
      new x509.KeyUsagesExtension(
        x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign,
        true,
      ),
      await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
      nameConstraints(x509, [options.domain, options.networkDomain ?? options.domain]),
    ],
  });
  return { keyPem, certificatePem: certificate.toString('pem') };
}
