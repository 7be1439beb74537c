/** Stores and validates the custom certificates that users upload for the gateways. */
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import type { SecretBox } from '../../../cluster/membership/identity/ports.ts';
import { expiresSoon } from '../../../domain/cluster/certificates.ts';
import { compareNames } from '../../../lib/compare-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { Call } from '../../../platform/controller.ts';
import type { Operations } from '../../../platform/http/api/endpoint.ts';
import { Collection, noSuch } from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { CertificateView, certificates as endpoints } from '../api.ts';
import { gatewayLimits } from '../limits.ts';
import {
  type CustomCertificates,
  coversHost,
  hostLengthMax,
} from '../model/custom-certificates.ts';

/** A stored custom certificate. Times are in milliseconds since the Unix epoch. */
export interface CertificateRecord {
  readonly name: string;
  readonly hosts: readonly string[];
  readonly issuer: string;
  readonly notBefore: number;
  readonly notAfter: number;
  readonly changedAt: number;
  readonly certificatePem: string;
  /** The private key, encrypted with the `SecretBox`. */
  readonly sealed: string;
}

interface CertificatesDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly secretBox: SecretBox;
  /** Called when `forGateways` has changed. */
  onChange(): void;
}

/** Manages the certificates that users upload for their own domains. Every gateway serves them. */
export class Certificates {
  readonly #deps: CertificatesDeps;
  readonly #all = new Collection<CertificateRecord>('certificates');

  constructor(deps: CertificatesDeps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    await this.#all.load(this.#deps.store);
  }

  /**
   * The certificates for the gateways. Omits any whose key cannot be decrypted, as after a restore
   * without the encryption key.
   */
  get forGateways(): CustomCertificates {
    const certificates = this.#all.all().flatMap(([, { name, hosts, certificatePem, sealed }]) => {
      const keyPem = this.#deps.secretBox.open(sealName(name), sealed);
      if (keyPem === null) return [];
      return [{ hosts: [...hosts], certificate_pem: certificatePem, key_pem: keyPem }];
    });
    return { certificates };
  }

  covers(host: string): boolean {
    return this.#all.all().some(([, { hosts }]) => coversHost(hosts, host));
  }

  /** Expiry dates, for alerts. */
  get expiries() {
    return this.#all.all().map(([, record]) => expiryOf(record, this.#deps.clock.wallNow()));
  }

  readonly endpoints: Operations<typeof endpoints, Call> = {
    list: () =>
      this.#all
        .all()
        .map(([, record]) => viewOf(record))
        .toSorted((a, b) => compareNames(a.name, b.name)),
    set: async ({ name, certificate_pem: pem, key_pem: keyPem }, { commit }) => {
      const { store, clock, secretBox } = this.#deps;
      if (!this.#all.get(name) && this.#all.size >= gatewayLimits.customCertificatesMax)
        throw tooMany();
      const changedAt = clock.wallNow();
      const read = readCertificate(pem, keyPem, changedAt);
      const record = { name, ...read, changedAt, sealed: secretBox.seal(sealName(name), keyPem) };
      await commit.commit(store, [], [this.#all.put(name, record)]);
      this.#deps.onChange();
      return viewOf(record);
    },
    remove: async ({ id }, { commit }) => {
      const record = this.#all.get(id);
      const names = this.#all.all().map(([name]) => name);
      if (record === undefined) throw noSuch('certificate', id, names);
      await commit.commit(this.#deps.store, [], [this.#all.delete(id)]);
      this.#deps.onChange();
      return viewOf(record);
    },
  };
}

/**
 * Returns the label that is bound to the ciphertext of a certificate's private key. Decryption requires
 * the same label, so the prefix keeps a secret from being decrypted as a certificate key, or vice versa.
 */
function sealName(name: string): string {
  return `certificate/${name}`;
}

export function expiryOf(record: CertificateRecord, wallNow: number) {
  const until = isoTime(record.notAfter).slice(0, 10);
  return { name: record.name, until, isExpiringSoon: expiresSoon(record, wallNow) };
}

function viewOf({ name, hosts, issuer, notAfter, changedAt }: CertificateRecord): CertificateView {
  return { name, hosts, issuer, valid_until: isoTime(notAfter), changed_at: isoTime(changedAt) };
}

/**
 * Parses and validates a certificate and its key. Throws INVALID_ARGUMENT if browsers could not use
 * it.
 * @param earlyMs How long before the start of its validity the certificate is accepted.
 */
export function readCertificate(pem: string, keyPem: string, wallNow: number, earlyMs = 0) {
  const chain = pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  const [certificate] = chain.map((one) =>
    parseOrThrow('cannot parse the certificate', () => new X509Certificate(one)),
  );
  if (certificate === undefined) {
    throw invalidCertificate(
      'no certificate found in the file',
      'provide a PEM file that contains -----BEGIN CERTIFICATE-----',
    );
  }
  const key = readKey(keyPem);
  if (!certificate.checkPrivateKey(key)) {
    throw invalidCertificate(
      'the private key does not match the certificate',
      'use the key that the certificate was issued for',
    );
  }
  const [notBefore, notAfter] = [certificate.validFrom, certificate.validTo].map((it) =>
    Date.parse(it),
  );
  if (notBefore === undefined || notAfter === undefined || wallNow >= notAfter) {
    throw invalidCertificate(
      `the certificate expired on ${certificate.validTo}`,
      'renew the certificate',
    );
  }
  if (wallNow + earlyMs < notBefore) {
    throw invalidCertificate(
      `the certificate is not valid before ${certificate.validFrom}`,
      "check the controller's system clock",
    );
  }
  const names = certificate.subjectAltName ?? '';
  const hosts = [...names.matchAll(/DNS:([^\s,"]+)/g)].map(([, host = '']) => host.toLowerCase());
  if (hosts.length === 0) {
    throw invalidCertificate(
      'the certificate contains no host name',
      'browsers require DNS names in the subjectAltName extension',
    );
  }
  // Check the limits of the control link schema now. All certificates are sent to nodes in one
  // message, so one that exceeds them would block the rest.
  if (
    hosts.length > gatewayLimits.customCertificateHostsMax ||
    hosts.some((it) => it.length > hostLengthMax)
  ) {
    throw invalidCertificate(
      `the certificate has too many or too long host names (${hosts.length} names)`,
      `the limit is ${gatewayLimits.customCertificateHostsMax} names of up to ${hostLengthMax} characters: split them across several certificates`,
    );
  }
  const issuer = /^(?:O|CN)=(.*)$/m.exec(certificate.issuer)?.[1] ?? certificate.issuer;
  return { hosts, issuer, notBefore, notAfter, certificatePem: `${chain.join('\n')}\n` };
}

function readKey(pem: string): KeyObject {
  if (pem.includes('ENCRYPTED')) {
    throw invalidCertificate(
      'the private key is protected by a passphrase',
      'remove the passphrase: openssl pkey -in key.pem -out plain.pem',
    );
  }
  return parseOrThrow('cannot parse the key: expected a private key in PEM format', () =>
    createPrivateKey(pem),
  );
}

function parseOrThrow<Read>(problem: string, read: () => Read): Read {
  try {
    return read();
  } catch {
    throw invalidCertificate(
      problem,
      'check the file; with an ACME client, use fullchain.pem and privkey.pem',
    );
  }
}

function invalidCertificate(problem: string, suggestion: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', problem, { suggestion });
}

function tooMany(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many certificates', {
    details: `the limit is ${gatewayLimits.customCertificatesMax}`,
    suggestion: 'remove a certificate, or use a wildcard certificate for *.DOMAIN',
  });
}
