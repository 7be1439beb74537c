import { createHash, X509Certificate } from 'node:crypto';
import { MusterError } from '../lib/errors.ts';
import { networkFailure } from './errors.ts';
import { HttpConnections } from './http-connections.ts';

const answerMs = 10_000;
const pemLengthMax = 64 << 10;

/** The certificates in a PEM file. Throws INVALID_CONFIG when there is none, or one cannot be read. */
export function parseCertificates(pem: string, where: string): readonly X509Certificate[] {
  try {
    const certificates = certificatesIn(pem);
    if (certificates.length > 0) return certificates;
  } catch {
    // Said below.
  }
  throw new MusterError('INVALID_CONFIG', 'there is no certificate to trust', {
    details: `${where} holds no certificate in PEM form`,
    suggestion: 'give the file that a node serves at /ca.pem',
  });
}

function certificatesIn(pem: string): readonly X509Certificate[] {
  const blocks = pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  return blocks.map((block) => new X509Certificate(block));
}

/** Does the certificate (its DER, SHA-256) begin with this fingerprint? */
export function hasFingerprint(certificate: X509Certificate, fingerprint: Uint8Array): boolean {
  const digest = createHash('sha256').update(certificate.raw).digest();
  return digest.subarray(0, fingerprint.length).equals(fingerprint);
}

/**
 * The cluster's CA as a node serves it, in PEM, accepted only when it has the fingerprint that the API
 * key carries, or when the CA with that fingerprint vouches for it: nobody in between can put another in its
 * place. Nothing secret is sent on this connection.
 */
export async function fetchClusterCa(origin: string, fingerprint: Uint8Array): Promise<string> {
  const [current] = parseCertificates(await fetchFile(origin, '/ca.pem'), `${origin}/ca.pem`);
  if (current && hasFingerprint(current, fingerprint)) return current.toString();
  const history = certificatesIn(await fetchFile(origin, '/ca-history.pem'));
  const known = history.find((certificate) => hasFingerprint(certificate, fingerprint));
  if (current && known && leadsTo(known, current, history)) return current.toString();
  throw new MusterError('UNAUTHENTICATED', 'the server is not of the cluster of this API key', {
    details: `the CA that ${origin} serves has another fingerprint than the key names`,
    suggestion:
      'check MUSTER_SERVER; if it is right, the CA was replaced after a theft (make a new key), or somebody is in between',
  });
}

/**
 * Does a CA vouch for another, perhaps by way of others between them? That their certificates may have ended
 * since does not matter: they were signed while the CA was trusted, and its key was destroyed then.
 */
function leadsTo(
  known: X509Certificate,
  current: X509Certificate,
  history: readonly X509Certificate[],
): boolean {
  const hasKeyOf = (a: X509Certificate, b: X509Certificate) => a.publicKey.equals(b.publicKey);
  let at = known;
  // Each step leads to another CA, so there are no more steps than certificates.
  for (let steps = 0; steps < history.length && !hasKeyOf(at, current); steps++) {
    // Nodes have certificates of the same CA, and vouch for nobody.
    const next = history.find(
      (link) => link.ca && !hasKeyOf(link, at) && link.verify(at.publicKey),
    );
    if (next === undefined) return false;
    at = next;
  }
  return hasKeyOf(at, current);
}

async function fetchFile(origin: string, path: string): Promise<string> {
  // The answer is checked by its fingerprint instead.
  const connections = new HttpConnections({ origin, tls: { rejectUnauthorized: false } });
  try {
    const wait = { answerMs, pauseMs: answerMs };
    const answer = await connections.request({ method: 'GET', path, headers: {}, ...wait });
    let pem = '';
    // The encoding makes the pieces text.
    for await (const piece of answer.setEncoding('latin1') as AsyncIterable<string>) {
      pem += piece;
      if (pem.length > pemLengthMax) return '';
    }
    return answer.statusCode === 200 ? pem : '';
  } catch (error) {
    throw networkFailure(error, origin);
  } finally {
    connections.close();
  }
}
