import { createHash, createPrivateKey, generateKeyPairSync, X509Certificate } from 'node:crypto';
import { MusterError } from '../../../lib/errors.ts';
import type { AuthorityFiles, SigningAuthority } from '../../identity/ports.ts';
import { backdateMs, caCertificateMs } from '../model/certificates.ts';
import { inHelper } from './helper-client.ts';
import { importKeyPair, newSerial, signatureAlgorithm, x509Library } from './library.ts';
import { nameConstraints } from './name-constraints.ts';

export interface AuthorityOptions extends AuthorityFiles {
  /** The domain that the CA was made for. */
  readonly domain: string;
  /** Wall-clock ms. */
  wallNow(): number;
}

/** Throws INVALID_CONFIG when key and certificate do not belong together, or are damaged. */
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
      const by = { keyPem, certificatePem: options.certificatePem };
      return inHelper('linkAuthorities', by, certificatePem);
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
  throw damaged('the key does not fit the certificate');
}

function damaged(details: string, cause?: unknown): MusterError {
  return new MusterError('INVALID_CONFIG', 'the key or certificate of the cluster CA is damaged', {
    details,
    suggestion: 'bring back the folder `ca` of MUSTER_HOME from a backup: muster restore',
    cause,
  });
}

/** Longest common name that X.509 allows. */
const commonNameMax = 64;

export interface NewAuthority {
  readonly clusterName: string;
  /** DNS domain of the cluster's names, e.g. `muster.internal` */
  readonly domain: string;
  /** What the network around calls itself, such as `corp.internal`; null: nothing. */
  readonly networkDomain?: string | null;
  /** Wall-clock ms. */
  readonly wallNow: number;
}

/**
 * Makes a CA for a cluster: ECDSA P-256, 10 years, name-constrained. It may sign one CA below it, which is
 * the one that replaces it: some clients count that even though both have the same name.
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
