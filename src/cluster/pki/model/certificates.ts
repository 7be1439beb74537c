import { MusterError, type Parsed, wrong } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import { printable } from '../../../lib/printable.ts';
import { nodeIdOfUri } from '../../identity/model/node-id.ts';

/**
 * A certificate as `TLSSocket.getPeerCertificate()` and `X509Certificate.toLegacyObject()` show it; an
 * empty object or nothing when the peer has none.
 */
export interface PeerCertificate {
  readonly subject?: { readonly CN?: unknown };
  readonly subjectaltname?: string | undefined;
  readonly serialNumber?: string;
}

export interface PeerIdentity {
  readonly nodeId: string;
  /** Serial number of the certificate, as `normalSerial` writes it. */
  readonly serial: string;
}

/** Serial numbers are written in lower-case hex without leading zeros, so that they can be compared. */
export function normalSerial(serial: string): string {
  return serial.toLowerCase().replace(/^0+(?=.)/, '');
}

/**
 * Whom a certificate names. Says nothing about who signed it: the chain must have been verified, which
 * `TLSSocket.authorized` tells, and the doors also ask the revocation list. Never throws.
 */
export function readPeerCertificate(
  certificate: PeerCertificate | null | undefined,
): Parsed<PeerIdentity> {
  if (!certificate?.subject) return wrong('the peer showed no certificate');
  const { subjectaltname = '', serialNumber = '' } = certificate;
  // Node quotes a name that holds a comma or a quote; no name that the cluster CA writes does.
  if (subjectaltname.includes('"')) return wrong('the certificate has names of an unknown form');
  const ids = subjectaltname
    .split(', ')
    .filter((name) => name.startsWith('URI:'))
    .map((name) => nodeIdOfUri(name.slice('URI:'.length)));
  const [nodeId] = ids;
  if (nodeId === undefined || ids.length > 1) return wrong('the certificate names no node');
  if (certificate.subject.CN !== nodeId) return wrong('the certificate names two different nodes');
  if (!/^[0-9A-Fa-f]+$/.test(serialNumber)) return wrong('the certificate has no serial number');
  return { ok: true, value: { nodeId, serial: normalSerial(serialNumber) } };
}

/**
 * For `tls.connect({ checkServerIdentity })`: a node is known by its id, whatever address it is reached
 * at. Answers the error that ends the handshake, or undefined when it is the node expected.
 */
export function checkNodeIdentity(
  expectedNodeId: string,
): (host: string, certificate: PeerCertificate) => MusterError | undefined {
  return (host, certificate) => {
    const peer = readPeerCertificate(certificate);
    if (peer.ok && peer.value.nodeId === expectedNodeId) return undefined;
    return new MusterError('UNAUTHENTICATED', `another machine answers at ${printable(host)}`, {
      details: peer.ok
        ? `expected node ${expectedNodeId}, found node ${peer.value.nodeId}`
        : `expected node ${expectedNodeId}: ${peer.problem}`,
      suggestion: 'check the address; has it been given to another machine?',
    });
  };
}

/** Why a node's certificates are void (collection `revocations`, by node id). Times are wall-clock ms. */
export interface RevocationRecord {
  readonly nodeId: string;
  /** Of its last certificate, as `normalSerial` writes it. */
  readonly serial: string;
  readonly revokedAt: number;
  /** When its last certificate ends by itself; the record is needed until then. */
  readonly notAfter: number;
}

/** The removed nodes. Every door asks it about every peer, after the chain has been verified. */
export class RevocationList {
  readonly #records = new Map<string, RevocationRecord>();
  readonly #serials = new Set<string>();

  add(record: RevocationRecord): void {
    this.#records.set(record.nodeId, record);
    this.#serials.add(normalSerial(record.serial));
  }

  isRevoked(peer: PeerIdentity): boolean {
    return this.#records.has(peer.nodeId) || this.#serials.has(normalSerial(peer.serial));
  }

  hasNode(nodeId: string): boolean {
    return this.#records.has(nodeId);
  }

  forget(nodeId: string): void {
    const record = this.#records.get(nodeId);
    if (record) this.#serials.delete(normalSerial(record.serial));
    this.#records.delete(nodeId);
  }

  all(): readonly RevocationRecord[] {
    return [...this.#records.values()];
  }

  /** What another node needs to check its own doors: ids, the last one removed first. */
  told(): string[] {
    return this.all()
      .toSorted((a, b) => b.revokedAt - a.revokedAt)
      .slice(0, limits.removedNodesToldMax)
      .map(({ nodeId }) => nodeId);
  }
}

const hourMs = 3600 * 1000;
const dayMs = 24 * hourMs;

/** How long the certificate of a node lives (architecture, section 8). */
export const nodeCertificateMs = 90 * dayMs;
/** How long the cluster CA lives: ten years. */
export const caCertificateMs = 3653 * dayMs;
/** Certificates begin this long before they are made, for machines whose clock is behind. */
export const backdateMs = hourMs;
/** A certificate with less than this left is renewed. */
const renewBeforeMs = 30 * dayMs;

/** So long before its end people are warned of a certificate that they have to renew themselves. */
const warnBeforeMs = 14 * dayMs;

/** Wall-clock milliseconds since 1970. */
export interface Validity {
  readonly notBefore: number;
  readonly notAfter: number;
}

export function isValidAt({ notBefore, notAfter }: Validity, wallMs: number): boolean {
  return wallMs >= notBefore && wallMs <= notAfter;
}

/** Should a node ask for its next certificate now? Also for one that begins later: a clock was ahead. */
export function renewalDue({ notBefore, notAfter }: Validity, wallNow: number): boolean {
  return wallNow < notBefore || wallNow >= notAfter - renewBeforeMs;
}

/** Has whoever renews it missed that? Some certificates live for a few days only. */
export function endsSoon({ notBefore, notAfter }: Validity, wallNow: number): boolean {
  return wallNow >= notAfter - Math.min(warnBeforeMs, (notAfter - notBefore) / 4);
}

/**
 * Domains that stand for the local network everywhere, and for nobody on the internet: mDNS (RFC 6762), homes
 * (RFC 8375), and what most routers call theirs. A cluster that moves with its people keeps its CA.
 */
export const homeDomains: readonly string[] = ['local', 'home.arpa', 'lan'];

/** Also what companies and clouds have for themselves: a CA may vouch only for the part that it is in. */
const privateDomains = [...homeDomains, 'internal'];

const domainPattern =
  /^(?=.{1,189}$)[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?(\.[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*$/;

/** Is it a domain that a network may have for itself, without meaning anything on the internet? */
export function isPrivateDomain(domain: string): boolean {
  return domainPattern.test(domain) && privateDomains.some((end) => isWithin(domain, end));
}

export function isWithin(name: string, domain: string): boolean {
  return name === domain || name.endsWith(`.${domain}`);
}

/**
 * May this CA (PEM, made by Muster) vouch for the name? One name that it may not vouch for makes a whole
 * certificate worthless. The names that it may are written in it as tag, length and text.
 */
export function mayVouchFor(caPem: string, name: string): boolean {
  const body = caPem.replace(/-----[^-]+-----|\s/g, '');
  const der = Buffer.from(body, 'base64').toString('latin1');
  const labels = name.split('.');
  return labels.some((_label, at) => {
    const domain = labels.slice(at).join('.');
    return der.includes(`\u0082${String.fromCharCode(domain.length)}${domain}`);
  });
}

/** What others around a node call it: by mDNS, and in the domain of the network if it has one. */
export function lanNames(nodeName: string, networkDomain: string | null): readonly string[] {
  const domains = new Set(['local', networkDomain ?? 'local']);
  return [...domains].map((domain) => `${nodeName}.${domain}`);
}
