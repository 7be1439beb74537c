/**
 * Certificate policy: node identity in certificates, revocation, lifetimes and permitted DNS names.
 */
import { MusterError, type Parsed, parseFailure } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { isoTime } from '../../lib/wall-time.ts';
import { nodeIdOfUri, opaqueNodeUri } from '../nodes/node-id.ts';
import type { KeyPurpose } from './credentials.ts';
import { clusterLimits } from './limits.ts';

/**
 * A certificate as returned by `TLSSocket.getPeerCertificate()` or
 * `X509Certificate.toLegacyObject()`. If the peer has no certificate, the result is an empty object
 * or nothing.
 */
export interface PeerCertificate {
  readonly subject?: { readonly CN?: unknown; readonly OU?: unknown; readonly O?: unknown };
  readonly subjectaltname?: string | undefined;
  readonly serialNumber?: string;
}

export interface PeerIdentity {
  readonly nodeId: string;
  /** Serial number of the certificate, normalised by `normalSerial`. */
  readonly serial: string;
}

/** Normalises a serial number to lower-case hex without leading zeros, for comparison. */
export function normalSerial(serial: string): string {
  return serial.toLowerCase().replace(/^0+(?=.)/, '');
}

/**
 * Extracts the node identity from a certificate. Never throws. It does not check the signature: the
 * caller must verify the chain (`TLSSocket.authorized`) and consult the revocation list.
 * @param purposes The processes that the caller accepts.
 */
export function readPeerCertificate(
  certificate: PeerCertificate | null | undefined,
  purposes: readonly KeyPurpose[] = ['daemon'],
): Parsed<PeerIdentity> {
  if (!certificate?.subject) return parseFailure('the peer presented no certificate');
  const { subjectaltname = '', serialNumber = '' } = certificate;
  // Node.js quotes names that contain a comma or quote. The cluster CA never issues such names.
  if (subjectaltname.includes('"')) return parseFailure('the certificate has malformed names');
  const ids = subjectaltname
    .split(', ')
    .filter((name) => name.startsWith('URI:'))
    .map((name) => nodeIdOfUri(name.slice('URI:'.length)));
  const [nodeId] = ids;
  if (nodeId === undefined || ids.length > 1) return parseFailure('the certificate has no node id');
  if (certificate.subject.CN !== nodeId)
    return parseFailure('the certificate has conflicting node ids');
  if (!/^[0-9A-Fa-f]+$/.test(serialNumber))
    return parseFailure('the certificate has no serial number');
  const peer = { nodeId, serial: normalSerial(serialNumber) };
  const { OU: purpose } = certificate.subject;
  if (purposes.some((accepted) => accepted === purpose)) return { ok: true, value: peer };
  return parseFailure(`the certificate is not for the ${purposes.join(' or ')} of a node`);
}

/**
 * Returns a `checkServerIdentity` function for `tls.connect` that verifies the node id instead of
 * the address. It returns undefined for the expected node, and otherwise an error that ends the
 * handshake.
 */
export function checkNodeIdentity(
  expectedNodeId: string,
  purpose: KeyPurpose = 'daemon',
): (host: string, certificate: PeerCertificate) => MusterError | undefined {
  return (host, certificate) => {
    const peer = readPeerCertificate(certificate, [purpose]);
    if (peer.ok && peer.value.nodeId === expectedNodeId) return undefined;
    return new MusterError('UNAUTHENTICATED', `unexpected node at ${printable(host)}`, {
      details: peer.ok
        ? `expected node ${expectedNodeId}, found node ${peer.value.nodeId}`
        : `expected node ${expectedNodeId}: ${peer.problem}`,
      suggestion: 'check the address; it may have been assigned to another machine',
    });
  };
}

/** Whether the certificate identifies its node by an `opaqueNodeUri`. */
export function hasOpaqueUri({ subjectaltname = '' }: PeerCertificate): boolean {
  return subjectaltname.includes(`URI:${opaqueNodeUri('')}`);
}

/** The organisation (O) in the certificate of a controller's daemon, and in no other certificate. */
export const controllerMark = 'controller';

export function hasControllerMark({ subject }: PeerCertificate): boolean {
  return subject?.O === controllerMark;
}

/** A `checkServerIdentity` function that ends the handshake before any other server sees a credential. */
export function checkController(
  host: string,
  certificate: PeerCertificate,
): MusterError | undefined {
  if (hasControllerMark(certificate)) return undefined;
  return new MusterError(
    'UNAUTHENTICATED',
    `the server at ${printable(host)} is not a controller`,
    {
      details: 'credentials are sent only to controllers',
      suggestion: 'use the address of a controller',
    },
  );
}

/** A stored revocation (collection `revocations`, keyed by node id). Times are wall-clock ms. */
export interface RevocationRecord {
  readonly nodeId: string;
  /** Serial number of the node's last certificate, normalised by `normalSerial`. */
  readonly serial: string;
  readonly revokedAt: number;
  /** Expiry of the node's last certificate. The record is needed until then. */
  readonly notAfter: number;
}

/** The removed nodes. Every server checks each peer against this list after verifying its chain. */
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

  /** Returns the node ids to distribute to other nodes, most recently removed first. */
  removedNodeIds(): string[] {
    return this.all()
      .toSorted((a, b) => b.revokedAt - a.revokedAt)
      .slice(0, clusterLimits.removedNodesSentMax)
      .map(({ nodeId }) => nodeId);
  }
}

const hourMs = 3600 * 1000;
const dayMs = 24 * hourMs;

/** Lifetime of a node certificate. */
export const nodeCertificateMs = 90 * dayMs;
/** Lifetime of the cluster CA: ten years. */
export const caCertificateMs = 3653 * dayMs;
/** `doctor` and an alert warn this long before the CA expires, so that a rotation reaches every node. */
export const caWarningMs = 180 * dayMs;
export const caRenewalAdvice = 'create a new CA before then: muster ca regen';

/** @param endsAt Wall-clock ms. */
export function caExpiryText(endsAt: number): string {
  return `the cluster's CA is valid only until ${isoTime(endsAt)}`;
}

/** Certificates are backdated by this much, for machines whose clock is behind. */
export const backdateMs = hourMs;
/** A certificate is renewed when its remaining lifetime falls below this. */
const renewBeforeMs = 30 * dayMs;

/** How long before expiry users are warned about a certificate that they must renew themselves. */
const warnBeforeMs = 14 * dayMs;

/** Validity period in Unix ms. */
export interface Validity {
  readonly notBefore: number;
  readonly notAfter: number;
}

export function isValidAt({ notBefore, notAfter }: Validity, wallMs: number): boolean {
  return wallMs >= notBefore && wallMs <= notAfter;
}

/** Returns true if a certificate expires soon, or is not yet valid because a clock was ahead. */
export function renewalDue({ notBefore, notAfter }: Validity, wallNow: number): boolean {
  return wallNow < notBefore || wallNow >= notAfter - renewBeforeMs;
}

/** Returns true if renewal is overdue. The threshold scales down for short-lived certificates. */
export function expiresSoon({ notBefore, notAfter }: Validity, wallNow: number): boolean {
  return wallNow >= notAfter - Math.min(warnBeforeMs, (notAfter - notBefore) / 4);
}

/**
 * Whether the name constraints of a Muster CA (PEM) permit a DNS name. Check every name before use,
 * because one excluded name invalidates a whole certificate. Instead of parsing the CA certificate,
 * this function searches its DER bytes for the encoding of the name or of a parent domain.
 */
export function caPermitsName(caPem: string, name: string): boolean {
  const body = caPem.replace(/-----[^-]+-----|\s/g, '');
  const der = Buffer.from(body, 'base64').toString('latin1');
  const labels = name.split('.');
  return labels.some((_label, at) => {
    const domain = labels.slice(at).join('.');
    return der.includes(`\u0082${String.fromCharCode(domain.length)}${domain}`);
  });
}

/**
 * Returns a node's LAN names: its mDNS name, and its name in the network's domain if there is one.
 */
export function lanNames(nodeName: string, networkDomain: string | null): readonly string[] {
  const domains = new Set(['local', networkDomain ?? 'local']);
  return [...domains].map((domain) => `${nodeName}.${domain}`);
}
