import { toErrorData, toMusterError } from '../../../lib/errors.ts';
import { nodeUri } from '../../identity/model/node-id.ts';
import type {
  AuthorityFiles,
  CertificateSubject,
  IssuedCertificate,
} from '../../identity/ports.ts';
import { backdateMs, mayVouchFor, nodeCertificateMs } from '../model/certificates.ts';
import { makeAuthority } from './authority.ts';
import { checkRequest, createRequest, readCertificateRequest } from './certificate-request.ts';
import { importKeyPair, newSerial, signatureAlgorithm, x509Library } from './library.ts';
import { isPermittedAddress } from './name-constraints.ts';

/** What is done in the helper. Arguments and results are plain data. */
export const work = {
  makeAuthority,
  linkAuthorities,
  createRequest,
  checkRequest,
  issueCertificate,
};

export type Work = typeof work;

export interface WorkRequest {
  readonly id: number;
  readonly name: keyof Work;
  readonly args: readonly unknown[];
}

/** What a CA says of itself, and the certificate that another gives it must say, too. */
const keptExtensions = ['2.5.29.15', '2.5.29.30', '2.5.29.14'];

/**
 * The certificate by which one CA vouches for another (PEM): its name, key and constraints, signed by the
 * first. Both have the same name, as RFC 4210 has it for a CA that changes its key, so that it does not
 * count where the first allows no CA below it.
 */
async function linkAuthorities(by: AuthorityFiles, certificatePem: string): Promise<string> {
  const x509 = await x509Library();
  const [issuer, subject] = [by.certificatePem, certificatePem].map(
    (pem) => new x509.X509Certificate(pem),
  );
  if (!issuer || !subject) throw new Error('two certificates were read');
  const keys = await importKeyPair(by.keyPem);
  const link = await x509.X509CertificateGenerator.create({
    serialNumber: newSerial(),
    subject: subject.subjectName,
    issuer: issuer.subjectName,
    notBefore: subject.notBefore,
    notAfter: issuer.notAfter < subject.notAfter ? issuer.notAfter : subject.notAfter,
    publicKey: subject.publicKey,
    signingKey: keys.privateKey,
    signingAlgorithm: signatureAlgorithm,
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      ...subject.extensions.filter(({ type }) => keptExtensions.includes(type)),
      await x509.AuthorityKeyIdentifierExtension.create(keys.publicKey),
    ],
  });
  return link.toString('pem');
}

interface Issuer extends AuthorityFiles {
  /** The domain that the CA was made for. */
  readonly domain: string;
  /** Wall-clock ms. */
  readonly now: number;
}

/** As `Authority.issue`. */
async function issueCertificate(
  { keyPem, certificatePem, domain, now }: Issuer,
  requestPem: string,
  subject: CertificateSubject,
): Promise<IssuedCertificate> {
  const x509 = await x509Library();
  const { publicKey } = await readCertificateRequest(requestPem);
  const issuer = new x509.X509Certificate(certificatePem);
  const caKeys = await importKeyPair(keyPem);
  const notBefore = new Date(now - backdateMs);
  const notAfter = new Date(Math.min(now + nodeCertificateMs, issuer.notAfter.getTime()));
  const serial = newSerial();
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: serial,
    subject: [{ CN: [subject.nodeId ?? subject.name] }],
    issuer: issuer.subjectName,
    notBefore,
    notAfter,
    publicKey,
    signingKey: caKeys.privateKey,
    signingAlgorithm: signatureAlgorithm,
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension([
        x509.ExtendedKeyUsage.serverAuth,
        ...(subject.nodeId === null ? [] : [x509.ExtendedKeyUsage.clientAuth]),
      ]),
      new x509.SubjectAlternativeNameExtension(alternativeNames(subject, domain, certificatePem)),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(caKeys.publicKey),
    ],
  });
  return {
    pem: certificate.toString('pem'),
    serial,
    notBefore: notBefore.getTime(),
    notAfter: notAfter.getTime(),
  };
}

/**
 * The name without the domain is not among them: name constraints can permit no single-label names but
 * listed ones.
 */
function alternativeNames(subject: CertificateSubject, domain: string, caPem: string) {
  const names = (subject.names ?? []).filter((name) => mayVouchFor(caPem, name));
  const all = new Set([`${subject.name}.${domain}`, ...names]);
  if (subject.nodeId === null) return [...all].map(dnsName);
  const addresses = new Set(['127.0.0.1', '::1', ...subject.addresses]);
  return [
    { type: 'url' as const, value: nodeUri(subject.nodeId) },
    ...[...all.add('localhost')].map(dnsName),
    ...[...addresses]
      .filter(isPermittedAddress)
      .map((address) => ({ type: 'ip' as const, value: address })),
  ];
}

function dnsName(value: string) {
  return { type: 'dns' as const, value };
}

// The process that `in-helper.ts` starts.
process.on('message', (request: WorkRequest) => void serve(request));

/** Never rejects. */
async function serve({ id, name, args }: WorkRequest): Promise<void> {
  try {
    // The arguments fit the work: `inHelper` has checked them.
    const result: unknown = await Reflect.apply(work[name], work, args);
    process.send?.({ id, result });
  } catch (error) {
    process.send?.({ id, error: toErrorData(toMusterError(error)) });
  }
}
