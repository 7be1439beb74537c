import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { credentialsOf, validityOf } from '../cluster/identity/node/membership.ts';
import type { TlsCredentials } from '../cluster/identity/ports.ts';
import { renewalDue } from '../cluster/pki/model/certificates.ts';
import type { NodeContext } from '../daemon/node/context.ts';
import { toMusterError } from '../lib/errors.ts';
import type { Clock } from '../lib/ports/clock.ts';
import type { Log } from '../lib/ports/log.ts';
import type { GatewayReport } from './model/access-log.ts';
import type { OwnCertificates } from './model/custom-certificates.ts';
import type { ServiceRoutes } from './model/routes.ts';
import type {
  FromGateway,
  GatewayPlace,
  GatewayProcess,
  GatewayProcesses,
  ServiceCertificate,
  ServiceKeys,
} from './ports.ts';

/** Between two attempts to start a gateway. */
const retryMs = 5000;
/** What a gateway may take to say what it has counted. */
const reportMs = 1000;
/** What one may take to say anything: one that hangs must not hold up the node. */
const answerMs = 10_000;

export interface NodeGatewayDeps {
  readonly processes: GatewayProcesses;
  readonly clock: Clock;
  readonly log: Log;
  readonly nodeId: string;
  readonly version: string;
  readonly place: GatewayPlace;
  credentials(): TlsCredentials;
  /** Rejects when there is none now. */
  certify(service: string): Promise<ServiceCertificate>;
  /** Others find it at another port than before. */
  portChanged(): void;
}

type Hello = Extract<FromGateway, { kind: 'here' }>;

/**
 * The gateway of this node, which goes on without the daemon. It is started when the cluster has its first
 * service, and another version takes its place without a connection being cut.
 */
export class NodeGateway {
  readonly #deps: NodeGatewayDeps;
  #routes: ServiceRoutes | null = null;
  #own: OwnCertificates | null = null;
  #current: GatewayProcess | null = null;
  /** All that this daemon can talk to: also those that only wait for their last connection. */
  readonly #all = new Set<GatewayProcess>();
  #port = 0;
  #isStopped = false;
  #cancelRetry: () => void = () => {};
  #reports: ((report: GatewayReport) => void)[] = [];
  /** One change of the process after the other. */
  #work: Promise<void> = Promise.resolve();

  constructor(deps: NodeGatewayDeps) {
    this.#deps = deps;
  }

  /** 0: there is none. */
  get port(): number {
    return this.#port;
  }

  /** Takes up what an earlier daemon has left. Never rejects. */
  start(): Promise<void> {
    return this.#inTurn(async () => {
      for (const gateway of await this.#deps.processes.find()) {
        const hello = await this.#attend(gateway);
        // One that hangs is to leave the port when it comes to itself.
        if (hello === null) gateway.tell({ kind: 'retire', isReplaced: false });
        gateway.tell({ kind: 'credentials', credentials: this.#deps.credentials() });
        if (hello === null || hello.isRetired) continue;
        this.#routes ??= hello.routes;
        this.#own ??= hello.own;
        if (this.#current === null && hello.port > 0)
          [this.#current, this.#port] = [gateway, hello.port];
        else gateway.tell({ kind: 'retire', isReplaced: true });
        if (this.#current === gateway && !this.#isOurs(hello)) await this.#replace(gateway, hello);
      }
    });
  }

  /** Resolves when everything that was told has been done. */
  idle(): Promise<void> {
    return this.#work;
  }

  /** Lets go of it: it goes on with what it knows. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelRetry();
    for (const gateway of this.#all) gateway.release();
  }

  /** Ends it and all connections through it, for a node that leaves its cluster or ends all work. */
  end(): void {
    this.#isStopped = true;
    for (const gateway of this.#all) gateway.end({ kind: 'end' });
  }

  /** Where the services are now. */
  follow(routes: ServiceRoutes): void {
    this.#routes = routes;
    void this.#inTurn(async () => {
      if (this.#current !== null) this.#current.tell({ kind: 'routes', routes });
      if (routes.services.length === 0 && !routes.links?.length) this.#retire();
      else if (this.#current === null) await this.#begin(null);
    });
  }

  /** What people have brought to be shown for their own names. */
  show(own: OwnCertificates): void {
    this.#own = own;
    void this.#inTurn(async () => this.#current?.tell({ kind: 'own_certificates', own }));
  }

  credentialsChanged(): void {
    const credentials = this.#deps.credentials();
    // Also those that only wait for their last connection: it may be that of a removed node.
    for (const gateway of this.#all) gateway.tell({ kind: 'credentials', credentials });
  }

  /** Null: there is no gateway, or it does not answer. */
  async report(): Promise<GatewayReport | null> {
    if (this.#current === null) return null;
    const { promise, resolve } = Promise.withResolvers<GatewayReport | null>();
    const cancel = this.#deps.clock.after(reportMs, () => resolve(null));
    this.#reports.push(resolve);
    this.#current.tell({ kind: 'report' });
    const report = await promise;
    cancel();
    return report;
  }

  #isOurs({ version, place }: Hello): boolean {
    const { version: ownVersion, place: own } = this.#deps;
    return version === ownVersion && place?.host === own.host && place.port === own.port;
  }

  /** A node without services pays nothing for them. */
  #retire(): void {
    this.#current?.tell({ kind: 'retire', isReplaced: false });
    this.#current = null;
    this.#port = 0;
  }

  async #replace(old: GatewayProcess, hello: Hello): Promise<void> {
    const { host, port: wanted } = this.#deps.place;
    const isSamePlace = hello.place?.host === host && hello.place.port === wanted;
    await this.#begin(isSamePlace ? hello : null);
    if (this.#current !== old) old.tell({ kind: 'retire', isReplaced: true });
  }

  /** @param old the one whose place it takes, with its ports */
  async #begin(old: Hello | null): Promise<void> {
    if (this.#isStopped) return;
    const { processes, clock, log, nodeId, place, credentials } = this.#deps;
    try {
      const gateway = await processes.start();
      if (this.#isTooLate(gateway)) return;
      const { promise, resolve, reject } = Promise.withResolvers<number>();
      // It may end before it is asked anything.
      promise.catch(() => gateway.end({ kind: 'end' }));
      await this.#attend(gateway, (message) => {
        if (message.kind === 'listening') resolve(message.port);
        if (message.kind === 'failed') reject(new Error(`${message.problem} ${message.details}`));
      });
      const routes = this.#routes ?? { services: [] };
      gateway.tell({
        kind: 'listen',
        nodeId,
        place,
        takesOver: old?.port ?? null,
        published: old?.published ?? [],
        credentials: credentials(),
        routes,
      });
      const cancel = clock.after(answerMs, () => reject(new Error('it does not answer')));
      const port = await promise.finally(cancel);
      this.#current = gateway;
      if (this.#own !== null) gateway.tell({ kind: 'own_certificates', own: this.#own });
      log.info('services are opened here', { port });
      if (port === this.#port) return;
      this.#port = port;
      this.#deps.portChanged();
    } catch (error) {
      log.warn('the gateway of this node could not start', {
        problem: toMusterError(error).message,
      });
      this.#retryLater();
    }
  }

  /** Ends one that neither `end` nor the next daemon has seen. */
  #isTooLate(gateway: GatewayProcess): boolean {
    if (this.#isStopped) gateway.end({ kind: 'end' });
    return this.#isStopped;
  }

  #retryLater(): void {
    this.#cancelRetry();
    this.#cancelRetry = this.#deps.clock.after(retryMs, () => {
      if (this.#routes !== null && !this.#isStopped) this.follow(this.#routes);
    });
  }

  /** Listens to it. Resolves with its first word; null: it has gone. */
  async #attend(
    gateway: GatewayProcess,
    also: (message: FromGateway) => void = () => {},
  ): Promise<Hello | null> {
    const { promise, resolve } = Promise.withResolvers<Hello | null>();
    this.#all.add(gateway);
    gateway.listen(
      (message) => {
        if (message.kind === 'here') resolve(message);
        else if (message.kind === 'uncaught_error') {
          this.#deps.log.error('uncaught exception in the gateway process', {
            error: message.error,
          });
        } else if (message.kind === 'port_taken') {
          const { port, problem } = message;
          this.#deps.log.warn('a published port cannot be had here', { port, problem });
        } else if (message.kind === 'certificate_wanted')
          void this.#certify(gateway, message.service);
        else if (message.kind === 'report') {
          for (const told of this.#reports.splice(0)) told(message.report);
        }
        also(message);
      },
      () => {
        this.#all.delete(gateway);
        resolve(null);
        also({ kind: 'failed', problem: 'it ended', details: '' });
        if (this.#current !== gateway || this.#isStopped) return;
        this.#deps.log.warn('the gateway of this node ended: another one is started');
        this.#current = null;
        if (this.#routes !== null) this.follow(this.#routes);
      },
    );
    const cancel = this.#deps.clock.after(answerMs, () => resolve(null));
    return await promise.finally(cancel);
  }

  /** Never rejects. */
  async #certify(gateway: GatewayProcess, service: string): Promise<void> {
    try {
      const certificate = await this.#deps.certify(service);
      gateway.tell({ kind: 'certificate', service, certificate });
    } catch (error) {
      const { message: problem, details } = toMusterError(error);
      this.#deps.log.warn('a service has no certificate', { service, problem, details });
      gateway.tell({ kind: 'certificate', service, certificate: null });
    }
  }

  /** Never rejects. */
  #inTurn(work: () => Promise<void>): Promise<void> {
    this.#work = this.#work.then(work).catch((error: unknown) => {
      const { message: problem, details } = toMusterError(error);
      this.#deps.log.warn('the gateway of this node does not follow', { problem, details });
    });
    return this.#work;
  }
}

/**
 * What a gateway shows of a service: the certificate that is kept, while it is good; else a new one with a
 * key of its own.
 * @param certify has the controller certify a key; resolves with the certificate in PEM
 */
export async function serviceCertificate(
  context: NodeContext,
  kept: ServiceKeys,
  service: string,
  certify: (request: { name: string; csr_pem: string }) => Promise<string>,
): Promise<ServiceCertificate> {
  const text = await kept.read(service);
  const [keyPem = '', pem = ''] = text?.split(/(?<=-----END PRIVATE KEY-----\n)/) ?? [];
  if (isGood(context, pem)) return shown(context, keyPem, pem);
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const newKeyPem = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
  const request = await context.makeRequest(newKeyPem);
  const newPem = await certify({ name: service, csr_pem: request.pem });
  await kept.write(service, newKeyPem + newPem);
  return shown(context, newKeyPem, newPem);
}

/** Does it hold for long enough, and is it of the CA that signs now? */
function isGood({ membership, clock }: NodeContext, pem: string): boolean {
  const { ca_pem: caPem } = membership();
  if (pem === '' || renewalDue(validityOf(pem), clock.wallNow())) return false;
  return new X509Certificate(pem).verify(new X509Certificate(caPem).publicKey);
}

/** What of it those accept who know only an earlier CA, as with the certificate of the node itself. */
function shown({ membership }: NodeContext, keyPem: string, pem: string): ServiceCertificate {
  const credentials = credentialsOf(
    { tlsKeyPem: keyPem },
    { ...membership(), certificate_pem: pem },
  );
  const { named, certificatePem } = credentials;
  return { keyPem, certificatePem: named?.certificatePem ?? certificatePem };
}
