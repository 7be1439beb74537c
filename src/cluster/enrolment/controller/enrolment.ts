import { fromHex, toHex } from '../../../lib/bytes.ts';
import { MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import { Mutex } from '../../../lib/mutex.ts';
import { type AuditedCommit, commitWith } from '../../../platform/store/controller/collection.ts';
import type { Write } from '../../../platform/store/ports.ts';
import { cleanNodeName } from '../../identity/model/node-id.ts';
import {
  defaultLocalRole,
  defaultRoles,
  type NodeRecord,
} from '../../identity/model/node-record.ts';
import {
  type PeerCertificate,
  type PeerIdentity,
  type RevocationList,
  readPeerCertificate,
} from '../../pki/model/certificates.ts';
import type { JoinCodeRecord } from '../model/join-code.ts';
import {
  type JoinAnswer,
  type JoinByApproval,
  type JoinByCode,
  type JoinOffer,
  type JoinPoll,
  type JoinProgress,
  type JoinReveal,
  joinRequestMs,
  type MemberRenewal,
  type MemberRenewed,
} from '../model/join-messages.ts';
import {
  Admission,
  type Claim,
  type EnrolmentDeps,
  freeNames,
  type Grant,
  type JoinRequestInfo,
  type Named,
  proven,
  type RenewalRequest,
} from './admission.ts';
import { type CreatedJoinCode, type JoinCodeOptions, JoinCodes } from './join-codes.ts';
import { JoinRequests } from './join-requests.ts';
import { NodeRegistry } from './node-registry.ts';

/**
 * How machines become members and cease to be: the controller's side. Everything that changes is on
 * stable storage before it is answered, in one commit with its line of the audit log: `audit` where a
 * person asks, a line of its own where a machine comes with a join code.
 */
export class Enrolment {
  readonly #deps: EnrolmentDeps;
  readonly #registry: NodeRegistry;
  readonly #admission: Admission;
  readonly #codes: JoinCodes;
  readonly #requests: JoinRequests;
  readonly #exclusive = new Mutex(limits.enrolmentQueueMax);
  /** Checks what strangers show who have no code. Others do not wait for it. */
  readonly #strangers = new Mutex(limits.joinRequestsMax);
  /** Members that are given a new certificate just now. */
  readonly #renewing = new Set<string>();

  constructor(deps: EnrolmentDeps) {
    this.#deps = deps;
    this.#registry = new NodeRegistry(deps.store, deps.onChanged);
    this.#admission = new Admission(deps, this.#registry);
    this.#codes = new JoinCodes(deps, this.#admission, this.#registry);
    this.#requests = new JoinRequests(deps);
  }

  /** Loads the members and the revocations. Nothing else may be called before. */
  async start(): Promise<void> {
    await this.#registry.load();
  }

  /** Ends the long polls, waits for what is being written. Idempotent. */
  async stop(): Promise<void> {
    this.#requests.stop();
    await this.#exclusive.idle();
  }

  /** Every node on record, also the removed ones. */
  listNodes(): readonly NodeRecord[] {
    return this.#registry.all();
  }

  node(id: string): NodeRecord | undefined {
    return this.#registry.get(id);
  }

  get revocations(): RevocationList {
    return this.#registry.revocations;
  }

  /**
   * The member whose certificate this is. Throws UNAUTHENTICATED when it names no member, or a removed
   * one. That the cluster CA signed it must have been verified (`TLSSocket.authorized`).
   */
  memberOf(certificate: PeerCertificate | null | undefined): NodeRecord {
    const peer = readPeerCertificate(certificate);
    if (!peer.ok) throw new MusterError('UNAUTHENTICATED', peer.problem);
    const node = this.#registry.get(peer.value.nodeId);
    if (node?.state === 'active' && !this.revocations.isRevoked(peer.value)) return node;
    throw new MusterError('UNAUTHENTICATED', 'this node is no member of the cluster (any more)', {
      details: `node id ${peer.value.nodeId}`,
      suggestion: 'join with a new identity: muster join --new-identity',
    });
  }

  /** Throws INVALID_ARGUMENT, or RESOURCE_EXHAUSTED past `limits.joinCodesMax`. */
  createJoinCode(options: JoinCodeOptions, audit: AuditedCommit): Promise<CreatedJoinCode> {
    return this.#exclusive.run(() => this.#codes.create(options, audit));
  }

  /** Those that still let a machine in, the newest first. */
  openJoinCodes(): Promise<readonly JoinCodeRecord[]> {
    return this.#codes.open();
  }

  /** Rejects with NOT_FOUND when it is not open (any more). */
  endJoinCode(id: string, audit: AuditedCommit): Promise<JoinCodeRecord> {
    return this.#exclusive.run(() => this.#codes.end(id, audit));
  }

  /** Rejects with UNAUTHENTICATED, INVALID_ARGUMENT, PERMISSION_DENIED (a removed node). */
  async redeemJoinCode(message: JoinByCode, source: string): Promise<JoinAnswer> {
    await this.#codes.screen(message);
    return await this.#exclusive.run(() => this.#codes.redeem(message, source));
  }

  /** First step of joining by approval. Rejects like `redeemJoinCode`, and with RESOURCE_EXHAUSTED. */
  async openRequest(message: JoinByApproval, source: string): Promise<JoinOffer> {
    const application = await this.#strangers.run(() => this.#admission.check(message, source));
    const commitment = fromHex(message.commitment) ?? new Uint8Array();
    const { id, controllerNonce } = this.#requests.open(application, commitment, source);
    const { cluster, authority, clock } = this.#deps;
    return {
      request_id: id,
      nonce: toHex(controllerNonce),
      ca_pem: authority.certificatePem,
      cluster: { id: cluster.id, name: cluster.name, domain: cluster.domain },
      expires_in_ms: joinRequestMs,
      time_ms: clock.wallNow(),
    };
  }

  /** Second step. Throws NOT_FOUND, PERMISSION_DENIED (not its nonce), CONFLICT (decided). */
  reveal(message: JoinReveal): void {
    this.#requests.reveal(message);
  }

  /** Third step, repeated. Long poll; the answer may be fetched again until it is forgotten. */
  poll(message: JoinPoll): Promise<JoinProgress> {
    return this.#requests.poll(message);
  }

  /** The requests that wait for a decision, oldest first. */
  listRequests(): readonly JoinRequestInfo[] {
    return this.#requests.list();
  }

  /** Rejects with NOT_FOUND, or CONFLICT when the digits are not known yet or it is decided. */
  approve(
    requestId: string,
    audit: AuditedCommit,
    grant: Partial<Grant> = {},
  ): Promise<NodeRecord> {
    return this.#exclusive.run(async () => {
      const application = this.#requests.approvable(requestId);
      const whole = { roles: defaultRoles, localRole: defaultLocalRole, ...grant };
      const answer = await this.#admission.admit(application, whole, audit);
      this.#requests.approve(requestId, answer);
      return this.#member(application.nodeId);
    });
  }

  /** Rejects with NOT_FOUND, or CONFLICT when it is decided. */
  async deny(requestId: string, audit: AuditedCommit): Promise<void> {
    this.#requests.deny(requestId);
    await audit.commit(this.#deps.store, []);
  }

  /** Does the member use a certificate of the CA that signs now? */
  hasMoved(nodeId: string): boolean {
    const node = this.#registry.get(nodeId);
    if (node?.isCertificateUsed !== true) return false;
    return node.certificateCa === this.#deps.authority.fingerprint;
  }

  /**
   * A new certificate for a member, with addresses and names that are known to be its own. Rejects with
   * UNAUTHENTICATED when somebody else asks for it, and with RESOURCE_EXHAUSTED while it is given one: who
   * asks without end would keep all others waiting.
   */
  renew(
    nodeId: string,
    request: RenewalRequest,
    addresses: readonly string[],
    names: readonly string[] = [],
  ): Promise<JoinAnswer> {
    return this.#renew(nodeId, request, () => ({ addresses, names }));
  }

  /**
   * The same for what a member says of itself; null: nothing, and it keeps what it had. Rejects like `renew`.
   */
  async renewClaimed(
    nodeId: string,
    request: RenewalRequest,
    claim: Claim | null,
  ): Promise<JoinAnswer> {
    const { neighbourhood } = this.#deps;
    const node = this.#member(nodeId);
    const { addresses } = node;
    return await this.#renew(nodeId, request, async () => {
      if (!neighbourhood) return { addresses, names: [] };
      if (claim) return await proven(node, claim, neighbourhood);
      return { addresses, names: await freeNames(node, addresses, neighbourhood) };
    });
  }

  async #renew(
    nodeId: string,
    request: RenewalRequest,
    find: () => Named | Promise<Named>,
  ): Promise<JoinAnswer> {
    if (this.#renewing.has(nodeId)) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'this certificate is being renewed already');
    }
    this.#renewing.add(nodeId);
    try {
      const found = find();
      // Others do not wait for what has to be found out.
      const named = found instanceof Promise ? await found : found;
      return await this.#exclusive.run(() => this.#admission.renew(nodeId, request, named));
    } finally {
      this.#renewing.delete(nodeId);
    }
  }

  /** The same for a member that has no link, since its certificate does not hold. */
  async renewWithoutLink({ node_id: nodeId, ...request }: MemberRenewal): Promise<MemberRenewed> {
    // Anybody may ask: who is no member does not wait in line with the others.
    await this.#strangers.run(() => this.#admission.checkRenewal(nodeId, request));
    const { certificate_pem } = await this.renewClaimed(nodeId, request, null);
    return { certificate_pem };
  }

  /**
   * May this peer open a link, whose certificate was verified? That a member comes with its newest one is
   * remembered: only then the one before is not needed any more.
   */
  mayLink({ nodeId, serial }: PeerIdentity): boolean {
    const node = this.#registry.get(nodeId);
    if (node?.state !== 'active' || this.revocations.isRevoked({ nodeId, serial })) return false;
    if (node.certificateSerial === serial && node.isCertificateUsed !== true) {
      // What could not be written down is found out again with the next link.
      void this.#exclusive.run(() => this.#certificateUsed(nodeId, serial)).catch(() => {});
    }
    return true;
  }

  async #certificateUsed(nodeId: string, serial: string): Promise<void> {
    const node = this.#registry.get(nodeId);
    if (node?.state !== 'active' || node.certificateSerial !== serial) return;
    await this.#registry.commit({ ...node, isCertificateUsed: true }, commitWith());
  }

  /**
   * Lets `replace` put another CA in the place of this one, while nobody is let in or renewed. Join codes
   * and requests that were made for the one before end: the writes given belong to the same change.
   */
  replaceAuthority(replace: (alongside: readonly Write[]) => Promise<void>): Promise<void> {
    return this.#exclusive.run(async () => {
      await replace(await this.#codes.ending());
      this.#requests.expire();
    });
  }

  /** @param change gives what is different of it from now on. Rejects with NOT_FOUND. */
  updateNode(
    nodeId: string,
    change: (node: NodeRecord) => Partial<NodeRecord>,
    audit: AuditedCommit,
  ): Promise<NodeRecord> {
    return this.#exclusive.run(async () => {
      const node = this.#member(nodeId);
      await this.#registry.commit({ ...node, ...change(node) }, audit);
      return this.#member(nodeId);
    });
  }

  /** Rejects with NOT_FOUND, INVALID_ARGUMENT, or CONFLICT for the name of a machine or a service. */
  renameNode(nodeId: string, name: string, audit: AuditedCommit): Promise<NodeRecord> {
    const possible = cleanNodeName(name);
    const rename = (node: NodeRecord) => {
      if (possible !== name) {
        throw new MusterError('INVALID_ARGUMENT', 'no machine can be called this', {
          details: 'a name is lower-case letters, digits and hyphens: it is part of addresses',
          suggestion: `how about ${possible}?`,
        });
      }
      const isNode = this.#registry.active().some((each) => each !== node && each.name === name);
      if (!isNode && !this.#deps.isService?.(name)) return this.#renamed(node, name);
      throw new MusterError('CONFLICT', `a ${isNode ? 'node' : 'service'} has this name already`, {
        suggestion: 'choose another one, or rename that first',
      });
    };
    return this.updateNode(nodeId, rename, audit);
  }

  /**
   * Calls a node as its own settings say, or the same with a number when that is taken, also by what another
   * one was called: tasks may still be meant for that.
   */
  async nodeNamesItself(nodeId: string, wanted: string): Promise<void> {
    const name = cleanNodeName(wanted);
    await this.#exclusive.run(async () => {
      const node = this.#member(nodeId);
      const free = this.#admission.freeName(name, nodeId);
      const isNumbered =
        node.name.startsWith(`${name}-`) && /^\d+$/.test(node.name.slice(name.length + 1));
      if (free === node.name || (free !== name && isNumbered)) return;
      await this.#registry.commit({ ...node, ...this.#renamed(node, free) }, commitWith());
    });
  }

  /** Rejects with NOT_FOUND, or CONFLICT for the only controller. */
  removeNode(nodeId: string, audit: AuditedCommit): Promise<void> {
    return this.#exclusive.run(async () => {
      const node = this.#member(nodeId);
      // What it is, not what its record says: an invitation may have promised more than there can be.
      if (this.#deps.facts().controllers.some(({ node_id: id }) => id === nodeId)) {
        throw new MusterError('CONFLICT', 'the controller cannot be removed', {
          details: 'the state of the cluster is on it, and there is no other one',
          suggestion: 'to move it to another machine: muster backup there, muster restore here',
        });
      }
      await this.#registry.revoke(node, this.#deps.clock.wallNow(), audit);
    });
  }

  #renamed(node: NodeRecord, name: string): Partial<NodeRecord> {
    const own = [node.name, ...(node.formerNames ?? [])];
    const former = own.filter((each) => each !== name).slice(0, limits.formerNodeNamesMax);
    const isNew = !own.includes(name);
    return { name, formerNames: former, ...(isNew && { namedAt: this.#deps.clock.wallNow() }) };
  }

  #member(nodeId: string): NodeRecord {
    const node = this.#registry.get(nodeId);
    if (node?.state === 'active') return node;
    throw new MusterError('NOT_FOUND', 'there is no such node', {
      details: `node id ${nodeId}`,
      suggestion: 'see the nodes: muster nodes list',
    });
  }
}
