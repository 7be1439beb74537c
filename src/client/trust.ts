/** Fetches a cluster's CA certificate and verifies it against the fingerprint in an API key. */
import { createHash, X509Certificate } from 'node:crypto';
import { MusterError } from '../lib/errors.ts';
import { controllersHeader } from '../platform/http/model/failover.ts';
import { controllerFailure } from './errors.ts';
import { HttpConnections, type HttpTarget, type ProxyEnv } from './http-connections.ts';
import { originsIn } from './servers.ts';

const responseTimeoutMs = 10_000;
const pemLengthMax = 64 << 10;

/**
 * Parses the certificates in a PEM file. Throws INVALID_CONFIG if there are none or one is
 * malformed.
 */
export function parseCertificates(pem: string, source: string): readonly X509Certificate[] {
  try {
    const certificates = certificatesIn(pem);
    if (certificates.length > 0) return certificates;
  } catch {
    // A malformed certificate gets the same error as a missing one, below.
  }
  throw new MusterError('INVALID_CONFIG', 'no CA certificate found', {
    details: `${source} contains no valid PEM certificate`,
    suggestion: 'use the file that any node serves at /ca.pem',
  });
}

function certificatesIn(pem: string): readonly X509Certificate[] {
  const blocks = pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  return blocks.map((block) => new X509Certificate(block));
}

/** Returns the SHA-256 hash of a PEM certificate's DER encoding. */
export function fingerprintOf(pem: string): Uint8Array {
  return createHash('sha256').update(new X509Certificate(pem).raw).digest();
}

/** Returns whether the SHA-256 hash of the certificate's DER encoding starts with `fingerprint`. */
export function hasFingerprint(certificate: X509Certificate, fingerprint: Uint8Array): boolean {
  const digest = createHash('sha256').update(certificate.raw).digest();
  return digest.subarray(0, fingerprint.length).equals(fingerprint);
}

/**
 * Fetches the cluster's CA certificate in PEM format. It is accepted only if it matches the API
 * key's fingerprint or is cross-signed by the CA that does, which prevents a man-in-the-middle
 * attack. No secret is sent on this connection. `controllers` is empty unless the server is a worker.
 */
export async function fetchClusterCa(
  origin: string,
  fingerprint: Uint8Array,
  signal?: AbortSignal,
  proxyEnv?: ProxyEnv,
): Promise<{ readonly ca: string; readonly controllers: readonly string[] }> {
  const { pem, controllers } = await fetchFile({ origin, proxyEnv }, '/ca.pem', signal);
  const [current] = parseCertificates(pem, `${origin}/ca.pem`);
  if (current && hasFingerprint(current, fingerprint))
    return { ca: current.toString(), controllers };
  const history = certificatesIn(
    (await fetchFile({ origin, proxyEnv }, '/ca-history.pem', signal)).pem,
  );
  const known = history.find((certificate) => hasFingerprint(certificate, fingerprint));
  if (current && known && leadsTo(known, current, history))
    return { ca: current.toString(), controllers };
  throw new MusterError('UNAUTHENTICATED', "the server does not belong to this API key's cluster", {
    reason: { code: 'invalid_key' },
    details: `the CA served by ${origin} does not match the fingerprint in the key`,
    suggestion:
      'check MUSTER_SERVER; if it is correct, the CA was compromised and replaced (create a new key), or the connection is being intercepted',
  });
}

/**
 * Returns whether a chain of cross-signed CA certificates leads from `known` to `current`. Expiry
 * is ignored: each certificate was signed while its issuer was trusted, and the issuer's key was
 * then destroyed.
 */
function leadsTo(
  known: X509Certificate,
  current: X509Certificate,
  history: readonly X509Certificate[],
): boolean {
  const hasKeyOf = (a: X509Certificate, b: X509Certificate) => a.publicKey.equals(b.publicKey);
  let issuer = known;
  // Each step moves to a different CA, so the number of certificates bounds the loop.
  for (let steps = 0; steps < history.length && !hasKeyOf(issuer, current); steps++) {
    // Require the CA flag: node certificates have the same issuer but must not extend the chain.
    const next = history.find(
      (link) => link.ca && !hasKeyOf(link, issuer) && link.verify(issuer.publicKey),
    );
    if (next === undefined) return false;
    issuer = next;
  }
  return hasKeyOf(issuer, current);
}

async function fetchFile(
  { origin, proxyEnv }: HttpTarget,
  path: string,
  signal: AbortSignal | undefined,
): Promise<{ readonly pem: string; readonly controllers: readonly string[] }> {
  // TLS verification is off because the response is verified by its fingerprint.
  const connections = new HttpConnections({ origin, proxyEnv, tls: { rejectUnauthorized: false } });
  try {
    const wait = { responseTimeoutMs, bodyIdleTimeoutMs: responseTimeoutMs };
    const response = await connections.request({
      method: 'GET',
      path,
      headers: {},
      signal,
      ...wait,
    });
    let pem = '';
    // With an encoding set, the stream yields strings.
    for await (const chunk of response.setEncoding('latin1') as AsyncIterable<string>) {
      pem += chunk;
      if (pem.length > pemLengthMax) return { pem: '', controllers: [] };
    }
    const controllers = originsIn(String(response.headers[controllersHeader] ?? ''));
    return { pem: response.statusCode === 200 ? pem : '', controllers };
  } catch (error) {
    throw controllerFailure(error, origin);
  } finally {
    connections.close();
  }
}
