/** Creates and verifies PKCS #10 certificate requests. Runs in the certificate helper process. */
import { createHash, createPublicKey } from 'node:crypto';
import {
  type CertificateRequest,
  keyPurposes,
  type ProcessKeys,
} from '../../../../domain/cluster/credentials.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { importKeyPair, signatureAlgorithm, x509Library } from './library.ts';

/** Maximum accepted length. A request from Muster is about 850 bytes. */
const requestLengthMax = 8192;

/**
 * A node's request is signed with the daemon's key, and lists the other public keys as alternative names
 * of the form `muster:key:PURPOSE:BASE64URL`. The node's signature of the request, and the digits that an
 * admin compares, therefore cover all of its keys.
 */
const keyUriPrefix = 'muster:key:';
const serverPurposes = keyPurposes.filter((purpose) => purpose !== 'daemon');

type X509 = Awaited<ReturnType<typeof x509Library>>;

export async function createRequest(keys: string | ProcessKeys): Promise<CertificateRequest> {
  const x509 = await x509Library();
  const isSingle = typeof keys === 'string';
  const request = await x509.Pkcs10CertificateRequestGenerator.create({
    keys: await importKeyPair(isSingle ? keys : keys.daemon),
    signingAlgorithm: signatureAlgorithm,
    extensions: isSingle ? [] : [new x509.SubjectAlternativeNameExtension(keyUrisOf(keys))],
  });
  return { pem: request.toString('pem'), digest: sha256(request.rawData) };
}

function keyUrisOf(keys: ProcessKeys) {
  return serverPurposes.map((purpose) => {
    const der = createPublicKey(keys[purpose]).export({ type: 'spki', format: 'der' });
    return {
      type: 'url' as const,
      value: `${keyUriPrefix}${purpose}:${der.toString('base64url')}`,
    };
  });
}

/** Returns the keys of the gateway and the memory server, or none if the request is for a single key. */
function serverKeysIn(x509: X509, request: ReturnType<typeof parse>) {
  const names = request.extensions
    .filter((extension) => extension instanceof x509.SubjectAlternativeNameExtension)
    .flatMap((extension) => extension.names.items.map(({ value }) => value));
  if (!names.some((name) => name.startsWith(keyUriPrefix))) return [];
  return serverPurposes.map((purpose) => {
    const prefix = `${keyUriPrefix}${purpose}:`;
    const encoded = names.find((name) => name.startsWith(prefix))?.slice(prefix.length) ?? '';
    const der = Uint8Array.from(Buffer.from(encoded, 'base64url')).buffer;
    if (!isP256(der)) throw invalidRequest(`the request has no ECDSA P-256 key for the ${purpose}`);
    return { purpose, publicKey: new x509.PublicKey(der) };
  });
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
  return {
    publicKey: request.publicKey,
    serverKeys: serverKeysIn(x509, request),
    digest: sha256(request.rawData),
  };
}

/** Implements `Authority.checkRequest`. */
export async function checkRequest(pem: string): Promise<Uint8Array> {
  return (await readCertificateRequest(pem)).digest;
}

function parse(x509: X509, pem: string) {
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
