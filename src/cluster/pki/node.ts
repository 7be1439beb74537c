import { X509Certificate } from 'node:crypto';
import type { NodeContext } from '../../daemon/node/context.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { matches } from '../../lib/validate.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import { renewalStatement } from '../enrolment/model/approval.ts';
import {
  type ClusterFacts,
  type ControllerAddress,
  type JoinAnswer,
  MemberRenewed,
} from '../enrolment/model/join-messages.ts';
import { canonicalAddress } from '../gossip/model/swim/address.ts';
import { cleanNodeName } from '../identity/model/node-id.ts';
import { certificatesOf, isSignedBy, validityOf } from '../identity/node/membership.ts';
import { trustedCas } from './model/ca-rotation.ts';
import { isValidAt, lanNames, mayVouchFor, renewalDue } from './model/certificates.ts';

/** How often the certificate is looked at: a clock that was ahead when it was made may be set at any time. */
const checkMs = 10 * 60_000;
/** How soon it is tried again while the certificate does not hold, or is not of the CA that signs now. */
const retryMs = 10_000;
/** How often addresses and names are compared with those in the certificate. */
const lookMs = 10_000;

type CaFacts = Pick<ClusterFacts, 'ca_pem' | 'former_cas'>;

/** The controller on this machine certifies it like any other. */
export interface Certifier {
  certify(
    request: DataOf<'renew'>,
    addresses: readonly string[],
    names: readonly string[],
  ): Promise<string>;
}

interface Surroundings {
  /** Null: the controller is on another machine. */
  controller(): Certifier | null;
  /** The link to a controller; null: this node has none. */
  link(): {
    readonly isConnected: boolean;
    renew(request: DataOf<'renew'>): Promise<string>;
  } | null;
  /** Where controllers may be now. */
  controllers(): readonly ControllerAddress[];
  /** What this node shows or whom it trusts is different: its doors act on it. */
  changed(isNewCertificate: boolean): void;
}

/** The certificate of this node: renewed before it ends, and whenever another CA signs. */
export class OwnCertificate {
  readonly #context: NodeContext;
  readonly #around: Surroundings;
  /** What the cluster said last; null: nothing since the start. */
  #told: CaFacts | null = null;
  #isHeld = false;
  #cancelCheck: () => void = () => {};
  #cancelLook: () => void = () => {};
  /** Where this machine is, and since how many looks. */
  #place = '';
  #looks = 0;
  #isStopped = false;
  #work: Promise<void> = Promise.resolve();

  constructor(context: NodeContext, around: Surroundings) {
    this.#context = context;
    this.#around = around;
  }

  start(): void {
    this.#checkAfter(0);
    this.#look();
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelCheck();
    this.#cancelLook();
  }

  /**
   * Has the certificate name what this machine has now. What others do not grant is asked for ever more
   * rarely, until the machine is somewhere else.
   */
  #look(): void {
    if (this.#isStopped) return;
    this.#cancelLook = this.#context.clock.after(lookMs, () => this.#look());
    // Who has just moved has no link yet. While a stolen CA is replaced the certificate of now stays.
    const canAsk = this.#around.controller() !== null || this.#around.link()?.isConnected === true;
    if (!canAsk || this.#isHeld) {
      this.#place = '';
      return;
    }
    const place = [...this.#context.place.vouchable(), ...namesOf(this.#context)].join();
    this.#looks = place === this.#place ? this.#looks + 1 : 1;
    this.#place = place;
    const isTurn = (this.#looks & (this.#looks - 1)) === 0;
    if (!isTurn || this.#namesAll()) return;
    void this.#inTurn(async () => {
      // One that was asked for before may do. Another could get lost with the link that the first one renews,
      // and the controller would wait for this node to use it.
      if (this.#namesAll()) return;
      try {
        await this.#renew();
      } catch (error) {
        if (toMusterError(error).code !== 'UNAVAILABLE') throw error;
        this.#place = '';
      }
    });
  }

  /** Does the certificate say all that this machine has? Without a network there is nothing to say. */
  #namesAll(): boolean {
    const { place, membership } = this.#context;
    const addresses = place.vouchable();
    return addresses.length === 0 || namesAll(membership(), addresses, namesOf(this.#context));
  }

  /**
   * Trusts the CAs that the cluster trusts, and gets a certificate of the one that signs. Never rejects: what
   * failed is tried again.
   * @param isHeld the certificate of now stays for the moment, because others do not trust the new CA yet
   */
  follow({ ca_pem, former_cas = [] }: CaFacts, isHeld = false): Promise<void> {
    if (ca_pem === undefined) return Promise.resolve();
    return this.#inTurn(async () => {
      this.#told = { ca_pem, former_cas };
      this.#isHeld = isHeld;
      // Where the certificate of now means nothing any more, the next one comes first.
      if (this.#isSignedBy(trustedCas(this.#told))) await this.#takeOver(this.#told);
      await this.#renewIfDue();
    });
  }

  /** The node is called something else: its certificate is to say so, too. */
  renamed(): Promise<void> {
    return this.#inTurn(() => this.#renewIfDue());
  }

  /** Was this certificate signed by a CA that is trusted now? */
  readonly isTrusted = (certificate: X509Certificate): boolean =>
    isSignedBy(certificate, trustedCas(this.#context.membership()));

  #inTurn(work: () => Promise<void>): Promise<void> {
    this.#work = this.#work.then(work).catch((error: unknown) => {
      const { message: problem, details } = toMusterError(error);
      this.#context.log.warn('the certificate could not be renewed', { problem, details });
    });
    return this.#work.finally(() => this.#checkAfter(this.#isUrgent() ? retryMs : checkMs));
  }

  #checkAfter(delayMs: number): void {
    this.#cancelCheck();
    if (this.#isStopped) return;
    const check = () => void this.#inTurn(() => this.#renewIfDue());
    this.#cancelCheck = this.#context.clock.after(delayMs, check);
  }

  async #takeOver(facts: CaFacts & Partial<Pick<JoinAnswer, 'certificate_pem'>>): Promise<void> {
    const before = this.#context.credentials();
    await this.#context.changeMembership((membership) => ({ ...membership, ...facts }));
    const now = this.#context.credentials();
    const isSame = now.certificatePem === before.certificatePem && now.caPem === before.caPem;
    if (!isSame) this.#around.changed(facts.certificate_pem !== undefined);
  }

  async #renewIfDue(): Promise<void> {
    const { membership, clock } = this.#context;
    const isDue = renewalDue(validityOf(membership().certificate_pem), clock.wallNow());
    if (isDue || this.#isBehind() || this.#isMisnamed()) await this.#renew();
  }

  async #renew(): Promise<void> {
    const { identity, log } = this.#context;
    const { pem, digest } = await this.#context.makeRequest(identity.tlsKeyPem);
    const signature = Buffer.from(identity.sign(renewalStatement(digest))).toString('base64');
    const certificatePem = await this.#certify({ csr_pem: pem, signature });
    await this.#takeOver({ ...this.#told, certificate_pem: certificatePem });
    log.info('the certificate was renewed', {
      until: new X509Certificate(certificatePem).validTo,
    });
  }

  /** Resolves with the certificate in PEM. Rejects with UNAVAILABLE when nobody can be asked. */
  async #certify(request: DataOf<'renew'>): Promise<string> {
    const { place, ports, membership, clock } = this.#context;
    const controller = this.#around.controller();
    const addresses = place.vouchable();
    if (controller) return await controller.certify(request, addresses, namesOf(this.#context));
    // Without a certificate that holds there is no link.
    if (!isValidAt(validityOf(membership().certificate_pem), clock.wallNow())) {
      return await this.#certifyAtServer(request);
    }
    const link = this.#around.link();
    if (!link) throw new MusterError('UNAVAILABLE', 'there is no link yet');
    return await link.renew({ ...request, addresses: [...addresses], https_port: ports.https });
  }

  /** At the door for those who are no members. */
  async #certifyAtServer(request: DataOf<'renew'>): Promise<string> {
    const { identity, credentials, joinClient } = this.#context;
    let problem = new MusterError('UNAVAILABLE', 'no controller is known');
    for (const { https } of this.#around.controllers()) {
      try {
        const body = { node_id: identity.nodeId, ...request };
        const answer = await joinClient(https).send('renew', body, credentials().caPem);
        if (matches(MemberRenewed, answer)) return answer.certificate_pem;
        problem = new MusterError('UNAVAILABLE', 'the controller answered something else');
      } catch (error) {
        problem = toMusterError(error);
      }
    }
    throw problem;
  }

  #isUrgent(): boolean {
    const { membership, clock } = this.#context;
    const isValid = isValidAt(validityOf(membership().certificate_pem), clock.wallNow());
    return !isValid || this.#isBehind() || this.#isMisnamed();
  }

  /** Does another CA sign now than the one that signed the certificate? */
  #isBehind(): boolean {
    const { ca_pem } = this.#told ?? this.#context.membership();
    return !this.#isHeld && !this.#isSignedBy([ca_pem ?? '']);
  }

  /** Does the certificate say another name than the cluster? */
  #isMisnamed(): boolean {
    const { certificate_pem: pem, node, cluster } = this.#context.membership();
    const certificate = new X509Certificate(certificatesOf(pem).own.at(-1) ?? pem);
    return !this.#isHeld && certificate.checkHost(`${node.name}.${cluster.domain}`) === undefined;
  }

  #isSignedBy(cas: readonly string[]): boolean {
    return isSignedBy(new X509Certificate(this.#context.membership().certificate_pem), cas);
  }
}

/** What this machine is called by others around it. */
function namesOf({ place, membership }: NodeContext): readonly string[] {
  const { node } = membership();
  // A member has the name that the cluster gave it, and may not take another one.
  const isFree = node.roles.includes('controller');
  const names = new Set([node.name, ...(isFree ? [cleanNodeName(place.hostName)] : [])]);
  const domain = place.domain();
  return [...names].flatMap((name) => lanNames(name, domain));
}

/** Does the certificate name all of these, and no address that is gone? */
function namesAll(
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
    names.every((name) => !mayVouchFor(caPem, name) || certificate.checkHost(name) !== undefined)
  );
}
