/** Creates and verifies PKCS #10 certificate requests. Runs in the certificate helper process. */
import { createHash, createPublicKey } from 'node:crypto';
import type { CertificateRequest } from '../../../domain/cluster/credentials.ts';
import { MusterError } from '../../../lib/errors.ts';
import { importKeyPair, signatureAlgorithm, x509Library } from './library.ts';

/** Maximum accepted length. A request from Muster is about 350 bytes. */
const requestLengthMax = 8192;

export async function createRequest(tlsKeyPem: string): Promise<CertificateRequest> {
  const x509 = await x509Library();
  const request = await x509.Pkcs10CertificateRequestGenerator.create({
    keys: await importKeyPair(tlsKeyPem),
    signingAlgorithm: signatureAlgorithm,
  });
  return { pem: request.toString('pem'), digest: sha256(request.rawData) };
}

/**
 * Validates the format, key type and self-signature of a request. Rejects with INVALID_ARGUMENT.
 */
export async function readCertificateRequest(pem: string) {
  const x509 = await x509Library();
  const request = parse(x509, pem);
  if (!isP256(request.publicKey.rawData))
    throw invalidRequest('the key in the request is not ECDSA P-256');
  const genuine = await request.verify().catch(() => false);
  if (!genuine) throw invalidRequest('the request is not signed by its own key');
  return { publicKey: request.publicKey, digest: sha256(request.rawData) };
}

/** Implements `Authority.checkRequest`. */
export async function checkRequest(pem: string): Promise<Uint8Array> {
  return (await readCertificateRequest(pem)).digest;
}

function parse(x509: Awaited<ReturnType<typeof x509Library>>, pem: string) {
  if (pem.length > requestLengthMax || !x509.PemConverter.isPem(pem)) {
    throw invalidRequest('the request is not PEM, or is too long');
  }
  try {
    return new x509.Pkcs10CertificateRequest(pem);
  } catch (cause) {
    throw invalidRequest('the request is not PKCS#10', cause);
  }
}

function isP256(subjectPublicKeyInfo: ArrayBuffer): boolean {
  try {
    const key = Buffer.from(subjectPublicKeyInfo);
    const { asymmetricKeyDetails } = createPublicKey({ key, format: 'der', type: 'spki' });
    return asymmetricKeyDetails?.namedCurve === 'prime256v1';
  } catch {
    return false;
  }
}

function invalidRequest(details: string, cause?: unknown): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'invalid certificate request', {
    details,
    suggestion: 'run `muster join` with the same version as the controller',
    cause,
  });
}

function sha256(data: ArrayBuffer): Uint8Array {
  return createHash('sha256').update(new Uint8Array(data)).digest();
}
