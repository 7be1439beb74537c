/** Generates a CA key and its self-signed certificate. Runs in the certificate helper process. */
import { generateKeyPairSync } from 'node:crypto';
import { backdateMs, caCertificateMs } from '../../../../domain/cluster/certificates.ts';
import type { AuthorityFiles } from '../../identity/ports.ts';
import { importKeyPair, newSerial, signatureAlgorithm, x509Library } from './library.ts';
import { nameConstraints } from './name-constraints.ts';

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
