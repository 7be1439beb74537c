/**
 * Entry point of the certificate helper process, which does all work that needs the X.509 library.
 */

import {
  backdateMs,
  caPermitsName,
  controllerMark,
  nodeCertificateMs,
} from '../../../../domain/cluster/certificates.ts';
import type { KeyPurpose, ProcessKeys } from '../../../../domain/cluster/credentials.ts';
import { nodeUri } from '../../../../domain/nodes/node-id.ts';
import { type ProtocolOf, serveParent } from '../../../../lib/rpc/subprocess.ts';
import type {
  AuthorityFiles,
  CertificateSubject,
  IssuedCertificate,
} from '../../identity/ports.ts';
import { importKeyPair, newSerial, signatureAlgorithm, x509Library } from './library.ts';
import { makeAuthority } from './make-authority.ts';
import { isPermittedAddress } from './name-constraints.ts';
import { checkRequest, createRequest, readCertificateRequest } from './pkcs10.ts';

/** Digests are hexadecimal, because the channel carries JSON. */
const handlers = {
  makeAuthority,
  linkAuthorities: (input: { signer: AuthorityFiles; certificatePem: string }) =>
    linkAuthorities(input.signer, input.certificatePem),
  async createRequest(keys: string | ProcessKeys) {
    const { pem, digest } = await createRequest(keys);
    return { pem, digest: Buffer.from(digest).toString('hex') };
  },
  checkRequest: async (pem: string) => Buffer.from(await checkRequest(pem)).toString('hex'),
  issueCertificate: (input: { issuer: Issuer; requestPem: string; subject: CertificateSubject }) =>
    issueCertificate(input.issuer, input.requestPem, input.subject),
};

export type CertificateProtocol = ProtocolOf<typeof handlers>;

/** Extensions copied into a cross-certificate: key usage, name constraints and subject key id. */
const copiedExtensions = ['2.5.29.15', '2.5.29.30', '2.5.29.14'];

/**
 * Returns a cross-certificate (PEM) with the new CA's name, key and constraints, signed by the old
 * CA. Both CAs have the same name, as in RFC 4210's CA key update, so the cross-certificate is
 * self-issued and does not count against a path length constraint.
 */
async function linkAuthorities(signer: AuthorityFiles, certificatePem: string): Promise<string> {
  const x509 = await x509Library();
  const [issuer, subject] = [signer.certificatePem, certificatePem].map(
    (pem) => new x509.X509Certificate(pem),
  );
  if (!issuer || !subject) throw new Error('expected two certificates');
  const keys = await importKeyPair(signer.keyPem);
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
      ...subject.extensions.filter(({ type }) => copiedExtensions.includes(type)),
      await x509.AuthorityKeyIdentifierExtension.create(keys.publicKey),
    ],
  });
  return link.toString('pem');
}

interface Issuer extends AuthorityFiles {
  /** The cluster domain that the CA was created for. */
  readonly domain: string;
  /** Wall-clock time in ms. */
  readonly now: number;
}

/** Implements `Authority.issue`. */
async function issueCertificate(
  { keyPem, certificatePem, domain, now }: Issuer,
  requestPem: string,
  subject: CertificateSubject,
): Promise<IssuedCertificate> {
  const x509 = await x509Library();
  const request = await readCertificateRequest(requestPem);
  const issuer = new x509.X509Certificate(certificatePem);
  const caKeys = await importKeyPair(keyPem);
  const notBefore = new Date(now - backdateMs);
  const notAfter = new Date(Math.min(now + nodeCertificateMs, issuer.notAfter.getTime()));
  const serial = newSerial();
  const certify = async (
    publicKey: typeof request.publicKey,
    serialNumber: string,
    purpose?: KeyPurpose,
  ) => {
    const certificate = await x509.X509CertificateGenerator.create({
      serialNumber,
      subject: [
        ...(purpose === 'daemon' && subject.isController ? [{ O: [controllerMark] }] : []),
        ...(purpose ? [{ OU: [purpose] }] : []),
        { CN: [subject.nodeId ?? subject.name] },
      ],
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
          ...(subject.isClientOnly ? [] : [x509.ExtendedKeyUsage.serverAuth]),
          ...(subject.nodeId === null ? [] : [x509.ExtendedKeyUsage.clientAuth]),
        ]),
        new x509.SubjectAlternativeNameExtension(alternativeNames(subject, domain, certificatePem)),
        await x509.SubjectKeyIdentifierExtension.create(publicKey),
        await x509.AuthorityKeyIdentifierExtension.create(caKeys.publicKey),
      ],
    });
    return certificate.toString('pem');
  };
  const serverKeys = subject.nodeId === null ? [] : request.serverKeys;
  const pems = await Promise.all([
    certify(request.publicKey, serial, subject.nodeId === null ? undefined : 'daemon'),
    ...serverKeys.map(({ publicKey, purpose }) => certify(publicKey, newSerial(), purpose)),
  ]);
  return {
    pem: pems.join('\n'),
    serial,
    notBefore: notBefore.getTime(),
    notAfter: notAfter.getTime(),
  };
}

/**
 * Builds the subject alternative names. The bare node name is omitted, because name constraints can
 * permit single-label names only by listing each one.
 */
function alternativeNames(subject: CertificateSubject, domain: string, caPem: string) {
  const names = (subject.names ?? []).filter((name) => caPermitsName(caPem, name));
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

await serveParent(handlers);
