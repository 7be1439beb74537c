/** Keeps a node's certificate and trusted CAs up to date. */
import { X509Certificate } from 'node:crypto';
import { trustedCas } from '../../../domain/cluster/ca-rotation.ts';
import {
  caPermitsName,
  hasControllerMark,
  hasOpaqueUri,
  isValidAt,
  lanNames,
  renewalDue,
} from '../../../domain/cluster/certificates.ts';
import { httpsAddressesOf } from '../../../domain/cluster/controller-set.ts';
import {
  type ClusterFacts,
  type ControllerAddress,
  type JoinAnswer,
  NodeRenewed,
} from '../../../domain/cluster/join-messages.ts';
import { stableNameOf } from '../../../domain/cluster/stable-name.ts';
import { cleanNodeName } from '../../../domain/nodes/node-id.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { canonicalAddress } from '../../../lib/ip-address.ts';
import { matches } from '../../../lib/validate.ts';
import { isEphemeral } from '../../../platform/config/model/config.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import { renewalStatement } from '../enrolment/model.ts';
import {
  certificatesOf,
  isClientOnly,
  isSignedBy,
  validityOf,
} from '../identity/node/membership.ts';

/**
 * Interval for checking the certificate's validity. The check is periodic, because the system clock
 * may be corrected at any time after the certificate is issued.
 */
const checkMs = 10 * 60_000;
/** Retry interval while the certificate is invalid or not from the current CA. */
const retryMs = 10_000;
/** Interval for comparing the local addresses and names with those in the certificate. */
const addressCheckMs = 10_000;

type CaFacts = Pick<ClusterFacts, 'ca_pem' | 'former_cas'>;

/** Issues certificates in process, when the controller runs on this machine. */
export interface Certifier {
  certify(
    request: DataOf<'renew'>,
    addresses: readonly string[],
    names: readonly string[],
  ): Promise<string>;
}

interface CertificateCallbacks {
  /** Returns the local controller, or null if it runs on another machine. */
  controller(): Certifier | null;
  /** See `issueProvisional`. Resolves with null on a node that is not a controller. */
  certifyProvisionally(requestPem: string): Promise<string | null>;
  /** Returns the control link, or null if this node has none. */
  link(): {
    readonly isConnected: boolean;
    renew(request: DataOf<'renew'>): Promise<string>;
  } | null;
  /** Returns the candidate controller addresses. */
  controllers(): readonly ControllerAddress[];
  /** Called when the certificate or the trusted CAs change, so that the servers can reload them. */
  changed(isNewCertificate: boolean): void;
}

/**
 * This node's certificate. It is renewed before it expires, and when the CA, name, addresses or
 * trust change.
 */
export class NodeCertificate {
  readonly #context: NodeContext;
  readonly #callbacks: CertificateCallbacks;
  /** The latest CA information from the controller, or null if none has arrived since startup. */
  #clusterCas: CaFacts | null = null;
  #isHeld = false;
  #cancelCheck: () => void = () => {};
  #cancelAddressCheck: () => void = () => {};
  /** The current addresses and names, and the number of consecutive checks that have seen them. */
  #addressKey = '';
  #checkCount = 0;
  #period: 'fresh' | 'due' | 'invalid' | null = null;
  #isStopped = false;
  #work: Promise<void> = Promise.resolve();

  constructor(context: NodeContext, callbacks: CertificateCallbacks) {
    this.#context = context;
    this.#callbacks = callbacks;
  }

  start(): void {
    this.#checkAfter(0);
    this.#checkAddresses();
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelCheck();
    this.#cancelAddressCheck();
  }

  /**
   * Renews the certificate if it does not list the current addresses and names. If the controller
   * does not grant them, retries with exponential backoff until they change again.
   */
  #checkAddresses(): void {
    if (this.#isStopped) return;
    this.#cancelAddressCheck = this.#context.clock.after(addressCheckMs, () =>
      this.#checkAddresses(),
    );
    this.#checkPeriod();
    // Skip the check if no controller is reachable, as just after a network change. Also skip it
    // while a CA rotation requires keeping the current certificate (see `follow`).
    const canRenew =
      this.#callbacks.controller() !== null || this.#callbacks.link()?.isConnected === true;
    // The controller cannot verify the addresses of an untrusted or outbound-only node.
    const isOutbound = this.#context.membership().outbound !== undefined;
    if (!canRenew || this.#isHeld || this.#isUntrusted() || isOutbound) {
      this.#addressKey = '';
      return;
    }
    const addressKey = [
      ...this.#context.localAddresses.certifiable(),
      ...this.#expectedNames(),
    ].join();
    this.#checkCount = addressKey === this.#addressKey ? this.#checkCount + 1 : 1;
    this.#addressKey = addressKey;
    const isBackoffOver = (this.#checkCount & (this.#checkCount - 1)) === 0;
    if (!isBackoffOver || this.#coversAllNames()) return;
    void this.#serialise(async () => {
      // Check again, because a renewal earlier in the queue may have been sufficient. A needless
      // second certificate could be lost when the first one restarts the control link, and the
      // controller would then keep waiting for this node to use the lost one.
      if (this.#coversAllNames()) return;
      try {
        await this.#renew();
      } catch (error) {
        if (toMusterError(error).code !== 'UNAVAILABLE') throw error;
        this.#addressKey = '';
      }
    });
  }

  /** Renews as soon as the certificate becomes due or invalid, as after a suspend or a step of the clock. */
  #checkPeriod(): void {
    const { membership, clock } = this.#context;
    const validity = validityOf(membership().certificate_pem);
    const before = this.#period;
    if (!isValidAt(validity, clock.wallNow())) this.#period = 'invalid';
    else this.#period = renewalDue(validity, clock.wallNow()) ? 'due' : 'fresh';
    if (before !== null && before !== this.#period) this.#checkAfter(0);
  }

  /**
   * Returns true if the certificate lists all local addresses and names, or if there is no network.
   */
  #coversAllNames(): boolean {
    const { localAddresses, membership } = this.#context;
    const addresses = localAddresses.certifiable();
    return addresses.length === 0 || coversAllNames(membership(), addresses, this.#expectedNames());
  }

  #expectedNames(): readonly string[] {
    return expectedNamesOf(this.#context, this.#callbacks.controller() !== null);
  }

  /**
   * Adopts the cluster's trusted CAs, and obtains a certificate from the current one. Never
   * rejects; failures are retried.
   * @param isHeld Keeps the current certificate for now, because other nodes do not trust the new
   *   CA yet.
   */
  follow({ ca_pem, former_cas = [] }: CaFacts, isHeld = false): Promise<void> {
    if (ca_pem === undefined) return Promise.resolve();
    return this.#serialise(async () => {
      this.#clusterCas = { ca_pem, former_cas };
      this.#isHeld = isHeld;
      // If the current certificate would become untrusted, renew it before adopting the new CAs.
      if (this.#isSignedBy(trustedCas(this.#clusterCas))) await this.#adopt(this.#clusterCas);
      await this.#renewIfDue();
    });
  }

  /** Renews the certificate after the node has been renamed. */
  renamed(): Promise<void> {
    return this.#serialise(() => this.#renewIfDue());
  }

  /** Returns true if the certificate was signed by a currently trusted CA. */
  readonly isTrusted = (certificate: X509Certificate): boolean =>
    isSignedBy(certificate, trustedCas(this.#context.membership()));

  #serialise(work: () => Promise<void>): Promise<void> {
    this.#work = this.#work.then(work).catch((error: unknown) => {
      const { message: problem, details } = toMusterError(error);
      this.#context.log.warn('certificate renewal failed', { problem, details });
    });
    return this.#work.finally(() => this.#checkAfter(this.#isUrgent() ? retryMs : checkMs));
  }

  #checkAfter(delayMs: number): void {
    this.#cancelCheck();
    if (this.#isStopped) return;
    const check = () => void this.#serialise(() => this.#renewIfDue());
    this.#cancelCheck = this.#context.clock.after(delayMs, check);
  }

  async #adopt(facts: CaFacts & Partial<Pick<JoinAnswer, 'certificate_pem'>>): Promise<void> {
    const before = this.#context.credentials();
    await this.#context.changeMembership((membership) => ({ ...membership, ...facts }));
    const now = this.#context.credentials();
    const isSame = now.certificatePem === before.certificatePem && now.caPem === before.caPem;
    if (!isSame) this.#callbacks.changed(facts.certificate_pem !== undefined);
  }

  async #renewIfDue(): Promise<void> {
    const { membership, clock } = this.#context;
    const isDue = renewalDue(validityOf(membership().certificate_pem), clock.wallNow());
    if (isDue || this.#isOutdated()) await this.#renew();
  }

  async #renew(): Promise<void> {
    const { identity, log } = this.#context;
    const { pem, digest } = await this.#context.makeRequest(identity.tlsKeys);
    const signature = Buffer.from(identity.sign(renewalStatement(digest))).toString('base64');
    const certificatePem = await this.#certify({ csr_pem: pem, signature });
    await this.#adopt({ ...this.#clusterCas, certificate_pem: certificatePem });
    log.info('certificate renewed', {
      until: new X509Certificate(certificatePem).validTo,
    });
  }

  /** Returns the new certificate as PEM. Rejects with UNAVAILABLE if no controller is reachable. */
  async #certify(request: DataOf<'renew'>): Promise<string> {
    const { localAddresses, ports, membership, clock } = this.#context;
    const controller = this.#callbacks.controller();
    const addresses = localAddresses.certifiable();
    if (controller)
      return await controller.certify(request, addresses, namesOf(this.#context, true));
    // A control link requires a valid certificate, so renew over HTTPS if this one is not valid.
    const { certificate_pem: pem } = membership();
    const link = this.#callbacks.link();
    const isValid = isValidAt(validityOf(pem), clock.wallNow());
    const provisional = !isValid && (await this.#callbacks.certifyProvisionally(request.csr_pem));
    if (provisional) return provisional;
    if (!isValid) return await this.#certifyAtServer(request);
    if (!link)
      throw new MusterError('UNAVAILABLE', 'this node is not connected to a controller yet');
    return await link.renew({ ...request, addresses: [...addresses], https_port: ports.https });
  }

  /** Renews through the controller's unauthenticated join endpoint. */
  async #certifyAtServer(request: DataOf<'renew'>): Promise<string> {
    const { identity, credentials, joinClient, membership } = this.#context;
    let problem = new MusterError('UNAVAILABLE', 'no controller is known');
    const addresses = this.#callbacks
      .controllers()
      .flatMap(({ node_id: id, https }) => [https, ...httpsAddressesOf(membership(), id)]);
    for (const https of new Set(addresses)) {
      try {
        const body = { node_id: identity.nodeId, ...request };
        const response = await joinClient(https).send('renew', body, credentials().caPem);
        if (matches(NodeRenewed, response)) return response.certificate_pem;
        problem = new MusterError('UNAVAILABLE', 'unexpected response from the controller');
      } catch (error) {
        problem = toMusterError(error);
      }
    }
    throw problem;
  }

  #isUrgent(): boolean {
    const { membership, clock } = this.#context;
    const isValid = isValidAt(validityOf(membership().certificate_pem), clock.wallNow());
    // At startup, the first check usually precedes the control link, so it cannot renew.
    const isDue = renewalDue(validityOf(membership().certificate_pem), clock.wallNow());
    const isController = membership().node.roles.includes('controller');
    return !isValid || (isDue && isController) || this.#isOutdated();
  }

  /** Returns true if the certificate does not match the CA, name, role, trust or form of URI. */
  #isOutdated(): boolean {
    const { certificate_pem: pem } = this.#context.membership();
    const certificate = new X509Certificate(pem);
    const needsClientOnly = this.#isUntrusted() || isEphemeral(this.#context.config);
    const hasOutdatedTrust = isClientOnly(certificate) !== needsClientOnly;
    const { controllers, node } = this.#context.membership();
    const isController = controllers.some(({ node_id: id }) => id === node.id);
    const hasOutdatedMark =
      !this.#isHeld && hasControllerMark(certificate.toLegacyObject()) !== isController;
    const hasOutdatedUri = !this.#isHeld && hasOpaqueUri(certificate.toLegacyObject());
    return (
      hasOutdatedUri ||
      hasOutdatedTrust ||
      hasOutdatedMark ||
      this.#isSignedByOldCa() ||
      this.#hasOutdatedName()
    );
  }

  #isUntrusted(): boolean {
    const { untrusted_nodes: ids = [], node } = this.#context.membership();
    return ids.includes(node.id);
  }

  /** Returns true if the certificate was not signed by the current CA. */
  #isSignedByOldCa(): boolean {
    const { ca_pem } = this.#clusterCas ?? this.#context.membership();
    return !this.#isHeld && !this.#isSignedBy([ca_pem ?? '']);
  }

  /** Returns true if the certificate does not list the node's current name. */
  #hasOutdatedName(): boolean {
    const { certificate_pem: pem, node, cluster } = this.#context.membership();
    const certificate = new X509Certificate(certificatesOf(pem).own.at(-1) ?? pem);
    return !this.#isHeld && certificate.checkHost(`${node.name}.${cluster.domain}`) === undefined;
  }

  #isSignedBy(cas: readonly string[]): boolean {
    return isSignedBy(new X509Certificate(this.#context.membership().certificate_pem), cas);
  }
}

/** Returns the node's DNS names on the local network. */
function namesOf(
  { localAddresses, membership }: NodeContext,
  isLeader: boolean,
): readonly string[] {
  const { node } = membership();
  // Only the leader, which certifies itself, can add its host name. It grants other nodes only their
  // cluster-assigned name.
  const names = new Set([node.name, ...(isLeader ? [cleanNodeName(localAddresses.hostName)] : [])]);
  const domain = localAddresses.domain();
  return [...names].flatMap((name) => lanNames(name, domain));
}

/** Like `namesOf`, plus the name that the leader adds to the certificates of all controllers. */
function expectedNamesOf(context: NodeContext, isLeader: boolean): readonly string[] {
  const membership = context.membership();
  const shared =
    membership.node.roles.includes('controller') &&
    stableNameOf(membership.cluster.name, membership);
  return [...namesOf(context, isLeader), ...(shared ? [`${shared}.local`] : [])];
}

/** Returns true if the certificate lists all these addresses and names, and no stale address. */
function coversAllNames(
  { certificate_pem: pem, ca_pem: caPem }: JoinAnswer,
  addresses: readonly string[],
  names: readonly string[],
): boolean {
  const certificate = new X509Certificate(certificatesOf(pem).own.at(-1) ?? pem);
  const named = [...(certificate.subjectAltName ?? '').matchAll(/IP Address:([^,]+)/g)]
    .map(([, address = '']) => canonicalAddress(address))
    .filter((address) => address !== '127.0.0.1' && address !== '::1');
  return (
    named.every((address) => address !== undefined && addresses.includes(address)) &&
    addresses.every((address) => certificate.checkIP(address) !== undefined) &&
    names.every((name) => !caPermitsName(caPem, name) || certificate.checkHost(name) !== undefined)
  );
}
