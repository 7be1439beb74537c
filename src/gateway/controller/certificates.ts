import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import type { Call } from '../../accounts/controller/audit.ts';
import type { NodeRecord } from '../../cluster/identity/model/node-record.ts';
import type { Authority, SecretBox } from '../../cluster/identity/ports.ts';
import { endsSoon, lanNames } from '../../cluster/pki/model/certificates.ts';
import { compareNames } from '../../lib/compare-names.ts';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Neighbourhood } from '../../lib/ports/network.ts';
import { isoTime } from '../../lib/wall-time.ts';
import type { Operations } from '../../platform/http/api/endpoint.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import { Collection, noSuch } from '../../platform/store/controller/collection.ts';
import type { Store } from '../../platform/store/ports.ts';
import type { CertificateView, certificates as endpoints } from '../api.ts';
import { hostLengthMax, type OwnCertificates } from '../model/custom-certificates.ts';

/** One as the store keeps it. Times are wall-clock milliseconds since 1970. */
interface CertificateRecord {
  readonly name: string;
  readonly hosts: readonly string[];
  readonly issuer: string;
  readonly notBefore: number;
  readonly notAfter: number;
  readonly changedAt: number;
  readonly certificatePem: string;
  /** Its key, by the `SecretBox`. */
  readonly sealed: string;
}

interface CertificatesDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly box: SecretBox;
  /** Tells every node. */
  tell(certificates: OwnCertificates): void;
}

/** Certificates that people bring for their own domains: every gateway shows them. */
export class Certificates {
  readonly #deps: CertificatesDeps;
  readonly #all = new Collection<CertificateRecord>('certificates');

  constructor(deps: CertificatesDeps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    await this.#all.load(this.#deps.store);
  }

  /** What gateways show. Those whose key cannot be read, after a restore without it, are left out. */
  get shown(): OwnCertificates {
    const certificates = this.#all.all().flatMap(([, { name, hosts, certificatePem, sealed }]) => {
      const keyPem = this.#deps.box.open(sealName(name), sealed);
      if (keyPem === null) return [];
      return [{ hosts: [...hosts], certificate_pem: certificatePem, key_pem: keyPem }];
    });
    return { certificates };
  }

  /** For alerts. */
  get expiries(): readonly {
    readonly name: string;
    readonly until: string;
    readonly isSoon: boolean;
  }[] {
    const now = this.#deps.clock.wallNow();
    return this.#all.all().map(([, record]) => ({
      name: record.name,
      until: isoTime(record.notAfter).slice(0, 10),
      isSoon: endsSoon(record, now),
    }));
  }

  readonly endpoints: Operations<typeof endpoints, Call> = {
    list: () =>
      this.#all
        .all()
        .map(([, record]) => viewOf(record))
        .toSorted((a, b) => compareNames(a.name, b.name)),
    set: async ({ name, certificate_pem: pem, key_pem: keyPem }, { commit }) => {
      const { store, clock, box } = this.#deps;
      if (!this.#all.get(name) && this.#all.size >= limits.ownCertificatesMax) throw tooMany();
      const changedAt = clock.wallNow();
      const read = readCertificate(pem, keyPem, changedAt);
      const record = { name, ...read, changedAt, sealed: box.seal(sealName(name), keyPem) };
      await commit.commit(store, [], [this.#all.put(name, record)]);
      this.#deps.tell(this.shown);
      return viewOf(record);
    },
    remove: async ({ id }, { commit }) => {
      const record = this.#all.get(id);
      const names = this.#all.all().map(([name]) => name);
      if (record === undefined) throw noSuch('certificate', id, names);
      await commit.commit(this.#deps.store, [], [this.#all.delete(id)]);
      this.#deps.tell(this.shown);
      return viewOf(record);
    },
  };
}

/** No secret can be opened in the place of a key, nor the other way round. */
function sealName(name: string): string {
  return `certificate/${name}`;
}

function viewOf({ name, hosts, issuer, notAfter, changedAt }: CertificateRecord): CertificateView {
  return { name, hosts, issuer, valid_until: isoTime(notAfter), changed_at: isoTime(changedAt) };
}

/** Throws INVALID_ARGUMENT when browsers could do nothing with it. */
function readCertificate(pem: string, keyPem: string, wallNow: number) {
  const chain = pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  const [certificate] = chain.map((one) =>
    readOr('the certificate cannot be read', () => new X509Certificate(one)),
  );
  if (certificate === undefined) {
    throw refused(
      'there is no certificate in that file',
      'it has to be PEM: -----BEGIN CERTIFICATE-----',
    );
  }
  const key = readKey(keyPem);
  if (!certificate.checkPrivateKey(key)) {
    throw refused('the key belongs to another certificate', 'take the two that were made together');
  }
  const [notBefore, notAfter] = [certificate.validFrom, certificate.validTo].map((it) =>
    Date.parse(it),
  );
  if (notBefore === undefined || notAfter === undefined || wallNow >= notAfter) {
    throw refused(`the certificate has ended: ${certificate.validTo}`, 'renew it first');
  }
  if (wallNow < notBefore) {
    throw refused(
      `the certificate begins later: ${certificate.validFrom}`,
      'is the clock right here?',
    );
  }
  const names = certificate.subjectAltName ?? '';
  const hosts = [...names.matchAll(/DNS:([^\s,"]+)/g)].map(([, host = '']) => host.toLowerCase());
  if (hosts.length === 0) {
    throw refused(
      'the certificate is for no host name',
      'browsers look for names in subjectAltName',
    );
  }
  // All are told to nodes together: one that no node can read would keep the others from them.
  if (
    hosts.length > limits.ownCertificateHostsMax ||
    hosts.some((it) => it.length > hostLengthMax)
  ) {
    throw refused(
      `the certificate is for ${hosts.length} host names`,
      `at most ${limits.ownCertificateHostsMax} of up to ${hostLengthMax} characters are taken: bring several certificates`,
    );
  }
  const issuer = /^(?:O|CN)=(.*)$/m.exec(certificate.issuer)?.[1] ?? certificate.issuer;
  return { hosts, issuer, notBefore, notAfter, certificatePem: `${chain.join('\n')}\n` };
}

function readKey(pem: string): KeyObject {
  if (pem.includes('ENCRYPTED')) {
    throw refused(
      'the key has a passphrase',
      'take it off: openssl pkey -in key.pem -out plain.pem',
    );
  }
  return readOr('the key cannot be read: it has to be a private key as PEM', () =>
    createPrivateKey(pem),
  );
}

function readOr<Read>(problem: string, read: () => Read): Read {
  try {
    return read();
  } catch {
    throw refused(
      problem,
      'is it the right file? fullchain.pem and privkey.pem of an ACME client are',
    );
  }
}

function refused(problem: string, suggestion: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', problem, { suggestion });
}

function tooMany(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'there are too many certificates', {
    details: `at most ${limits.ownCertificatesMax}`,
    suggestion: 'remove one, or have one for *.DOMAIN',
  });
}

/** To ask the network who has a name takes a second: for this long the answer counts for all nodes. */
const namesMs = 10 * 60_000;

interface ServiceCertificatesDeps {
  readonly authority: Authority;
  readonly clock: Clock;
  readonly neighbourhood: Neighbourhood;
  /** Members of now. */
  nodes(): readonly Pick<NodeRecord, 'name' | 'addresses'>[];
  isService(name: string): boolean;
}

/** Certifies the keys under which gateways show services. */
export class ServiceCertificates {
  readonly #deps: ServiceCertificatesDeps;
  readonly #names = new Map<string, { readonly at: number; readonly names: Promise<string[]> }>();

  constructor(deps: ServiceCertificatesDeps) {
    this.#deps = deps;
  }

  /** Rejects with NOT_FOUND, CONFLICT for the name of a machine, INVALID_ARGUMENT. */
  async certify({ name, csr_pem: request }: DataOf<'certify_service'>) {
    const { authority, nodes, isService } = this.#deps;
    if (!isService(name)) throw new MusterError('NOT_FOUND', `there is no service ${name}`);
    // Its pages would share a host with the console of that machine.
    if (nodes().some((node) => node.name === name)) {
      throw new MusterError('CONFLICT', `a machine of the cluster is called ${name}`, {
        suggestion: 'give the service another name',
      });
    }
    const names = await this.#freeNames(name);
    const issued = await authority.issue(request, { nodeId: null, name, names, addresses: [] });
    return { certificate_pem: issued.pem };
  }

  /** Those that lead to no stranger, such as a printer: browsers that trust the cluster would be deceived. */
  #freeNames(service: string): Promise<string[]> {
    const { clock, neighbourhood, nodes } = this.#deps;
    const now = clock.now();
    for (const [name, { at }] of this.#names) if (now - at > namesMs) this.#names.delete(name);
    const known = this.#names.get(service);
    if (known !== undefined) return known.names;
    const find = async (): Promise<string[]> => {
      const names = lanNames(service, neighbourhood.domain());
      const owners = await Promise.all(names.map((name) => neighbourhood.whoHas(name)));
      const own = new Set(nodes().flatMap(({ addresses }) => addresses));
      const free = names.filter((_name, at) => owners[at]?.every((owner) => own.has(owner)));
      return [...free, `${service}.localhost`];
    };
    const names = find();
    this.#names.set(service, { at: now, names });
    return names;
  }
}
