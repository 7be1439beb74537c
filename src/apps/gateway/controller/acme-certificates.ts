/** Obtains and renews the certificates for the public domains of services, one at a time. */
import { createPublicKey, generateKeyPairSync, hash } from 'node:crypto';
import type { SecretBox } from '../../../cluster/membership/identity/ports.ts';
import { formatDuration } from '../../../lib/duration.ts';
import { toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { type Repeater, repeat } from '../../../lib/repeat.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import { Collection, commitWith } from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import { gatewayLimits } from '../limits.ts';
import type { CustomCertificates } from '../model/custom-certificates.ts';
import { AcmeBusyError, type AcmeIssuer } from '../ports.ts';
import { type CertificateRecord, expiryOf, readCertificate } from './certificates.ts';

const checkMs = 3600_000;
/** Delay while no gateway could respond to a challenge. */
const noGatewayMs = 1000;
/** Delays after consecutive failures. Let's Encrypt allows five failures per domain and hour. */
const retryDelaysMs = [60_000, 4 * 60_000, 16 * 60_000];
/** Bounds the CA's `Retry-After`. The longest limit of Let's Encrypt counts the orders of a week. */
const retryMsMax = 7 * 24 * 3600_000;
/** All other domains wait for an order. It includes two runs of the DNS command. */
const orderMsMax = 15 * 60_000;
const accountId = 'account';

interface AcmeRecord extends CertificateRecord {
  readonly directoryUrl: string;
}

interface Failure {
  readonly problem: string;
  readonly hint: string;
  readonly count: number;
  /** On the monotonic clock. */
  readonly retryAtMs: number;
}

export interface AcmeCertificatesDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly log: Log;
  readonly secretBox: SecretBox;
  /** Null if ACME is turned off. */
  readonly issuer: AcmeIssuer | null;
  /** The domains that need a certificate, most important first. */
  domains(): readonly string[];
  hasGateway(): boolean;
  /** Called when `forGateways` has changed. */
  onChange(): void;
}

export class AcmeCertificates {
  readonly #deps: AcmeCertificatesDeps;
  /** By domain. A certificate outlives its service, because CAs limit how often they issue the same one. */
  readonly #records = new Collection<AcmeRecord>('acme_certificates');
  readonly #accounts = new Collection<{ readonly sealed: string }>('acme_accounts');
  readonly #failures = new Map<string, Failure>();
  readonly #stopped = Promise.withResolvers<null>();
  #loop: Repeater | null = null;
  /** The domains whose certificates the gateways have. Undefined until they have been announced. */
  #announced: string | undefined;

  constructor(deps: AcmeCertificatesDeps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    const { store, clock, log, issuer } = this.#deps;
    await this.#records.load(store);
    await this.#accounts.load(store);
    if (issuer === null) return;
    this.#loop = repeat(
      clock,
      () => this.#renewNext(issuer),
      (error) => {
        const { message: problem } = toMusterError(error);
        log.error('failed to store an ACME account', { problem });
        return 60_000;
      },
    );
  }

  /** Abandons an order in progress. */
  async stop(): Promise<void> {
    this.#stopped.resolve(null);
    await this.#loop?.stop();
  }

  /** Call this when the domains may have changed. */
  refresh(): void {
    this.#loop?.wake();
    if (this.#namesInUse() !== this.#announced) this.#announce();
  }

  #announce(): void {
    this.#announced = this.#namesInUse();
    this.#deps.onChange();
  }

  #namesInUse(): string {
    return this.#inUse()
      .map(([domain]) => domain)
      .join();
  }

  /**
   * Gateways route an unknown domain by its first label. With the certificate of a released domain, any
   * user could therefore take it over by naming a service after that label.
   */
  #inUse() {
    const domains = new Set(this.#deps.domains());
    return this.#records.all().filter(([domain]) => domains.has(domain));
  }

  get forGateways(): CustomCertificates {
    const certificates = this.#inUse().flatMap(([domain, { certificatePem, sealed }]) => {
      const keyPem = this.#deps.secretBox.open(sealName(domain), sealed);
      return keyPem ? [{ hosts: [domain], certificate_pem: certificatePem, key_pem: keyPem }] : [];
    });
    const accountKeyPem = this.#accountKey();
    return { certificates, ...(accountKeyPem && { acme_thumbprint: thumbprintOf(accountKeyPem) }) };
  }

  /** Expiry dates of the certificates in use, for alerts. */
  get expiries() {
    const records = this.#deps.domains().flatMap((domain) => this.#records.get(domain) ?? []);
    return records.map((record) => expiryOf(record, this.#deps.clock.wallNow()));
  }

  /** Returns why a domain has no certificate or cannot renew it, or null. */
  problemOf(domain: string): string | null {
    const { issuer, domains } = this.#deps;
    const index = domains().indexOf(domain);
    if (issuer === null || index < 0) return null;
    if (index >= gatewayLimits.domainsMax)
      return `no certificate for ${domain}: the limit is ${gatewayLimits.domainsMax} domains; upload a wildcard certificate`;
    const failure = this.#failures.get(domain);
    if (failure === undefined)
      return this.#records.get(domain) ? null : `waiting for a certificate for ${domain}`;
    return `cannot obtain a certificate for ${domain}: ${failure.problem}${failure.hint}`;
  }

  /** Obtains the first certificate that is due. Resolves with the delay until the next one. */
  async #renewNext(issuer: AcmeIssuer): Promise<number> {
    const domains = this.#deps.domains().slice(0, gatewayLimits.domainsMax);
    for (const domain of this.#failures.keys())
      if (!domains.includes(domain)) this.#failures.delete(domain);
    const delays = domains.map((domain) => this.#dueInMs(domain, issuer));
    const domain = domains[delays.findIndex((delayMs) => delayMs <= 0)];
    if (domain === undefined) return Math.min(checkMs, ...delays);
    if (!issuer.usesDns && !this.#deps.hasGateway()) return noGatewayMs;
    const accountKeyPem = this.#accountKey() ?? (await this.#createAccountKey());
    await this.#obtain(issuer, domain, accountKeyPem).catch((error: unknown) =>
      this.#noteFailure(issuer, domain, error),
    );
    return 0;
  }

  /** A certificate is renewed after two thirds of its lifetime, as Let's Encrypt recommends. */
  #dueInMs(domain: string, { directoryUrl }: AcmeIssuer): number {
    const { clock, secretBox } = this.#deps;
    const failure = this.#failures.get(domain);
    if (failure) return failure.retryAtMs - clock.now();
    const record = this.#records.get(domain);
    if (record?.directoryUrl !== directoryUrl) return 0;
    if (secretBox.open(sealName(domain), record.sealed) === null) return 0;
    const { changedAt, notAfter } = record;
    return notAfter - (notAfter - changedAt) / 3 - clock.wallNow();
  }

  async #obtain(issuer: AcmeIssuer, domain: string, accountKeyPem: string): Promise<void> {
    const { store, clock, log, secretBox, domains } = this.#deps;
    const keyPem = newKeyPem();
    const order = issuer.issue({ domain, accountKeyPem, keyPem });
    const late = Promise.withResolvers<never>();
    const cancel = clock.after(orderMsMax, () =>
      late.reject(new AcmeBusyError(`the order took longer than ${formatDuration(orderMsMax)}`, 0)),
    );
    const pem = await Promise.race([order, late.promise, this.#stopped.promise]).finally(cancel);
    if (pem === null) return;
    if (pem.length > gatewayLimits.acmeChainBytesMax)
      throw new Error('the certificate chain is too large');
    const changedAt = clock.wallNow();
    const record = {
      ...readCertificate(pem, keyPem, changedAt, clockSkewMs),
      name: domain,
      changedAt,
      sealed: secretBox.seal(sealName(domain), keyPem),
      directoryUrl: issuer.directoryUrl,
    };
    const isFull = this.#records.size >= gatewayLimits.domainsMax;
    const used = domains().slice(0, gatewayLimits.domainsMax);
    const obsolete = this.#records
      .all()
      .filter(([name]) => name !== domain && !used.includes(name))
      .filter(([, { notAfter }]) => isFull || notAfter < changedAt)
      .map(([name]) => this.#records.delete(name));
    await commitWith().commit(store, [], [this.#records.put(domain, record), ...obsolete]);
    this.#failures.delete(domain);
    log.info('obtained a certificate by ACME', { domain, issuer: record.issuer });
    this.#announce();
  }

  #noteFailure({ usesDns }: AcmeIssuer, domain: string, error: unknown): void {
    const { clock, log } = this.#deps;
    const problem = (error instanceof Error ? error.message : String(error)).slice(0, 400);
    const count = this.#failures.get(domain)?.count ?? 0;
    const isBusy = error instanceof AcmeBusyError;
    const demandedMs = isBusy ? Math.min(error.retryAfterMs, retryMsMax) : 0;
    const retryMs = Math.max(demandedMs, retryDelaysMs[count] ?? checkMs);
    const portHint = usesDns ? '' : '; port 80 of the domain must lead to a gateway';
    const hint = isBusy
      ? `; the next attempt is at ${isoTime(clock.wallNow() + retryMs)}`
      : portHint;
    this.#failures.set(domain, {
      problem,
      hint,
      count: count + 1,
      retryAtMs: clock.now() + retryMs,
    });
    log.warn('failed to obtain a certificate by ACME', { domain, problem, retryMs });
  }

  #accountKey(): string | null {
    const account = this.#accounts.get(accountId);
    return account ? this.#deps.secretBox.open('acme-account', account.sealed) : null;
  }

  async #createAccountKey(): Promise<string> {
    const { store, secretBox, onChange } = this.#deps;
    const keyPem = newKeyPem();
    const account = { sealed: secretBox.seal('acme-account', keyPem) };
    await commitWith().commit(store, [], [this.#accounts.put(accountId, account)]);
    onChange();
    return keyPem;
  }
}

/** A new certificate is accepted even if the CA's clock is this far ahead. */
const clockSkewMs = 5 * 60_000;

function sealName(domain: string): string {
  return `acme-certificate/${domain}`;
}

function newKeyPem(): string {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
}

/** The JWK thumbprint of an elliptic curve key (RFC 7638). */
function thumbprintOf(keyPem: string): string {
  const { crv, kty, x, y } = createPublicKey(keyPem).export({ format: 'jwk' });
  return hash('sha256', JSON.stringify({ crv, kty, x, y }), 'base64url');
}
