/** The controller's entry point for enrolling, renewing, renaming and removing nodes. */

import {
  type PeerCertificate,
  type PeerIdentity,
  type RevocationList,
  readPeerCertificate,
} from '../../../../domain/cluster/certificates.ts';
import type { KeyPurpose } from '../../../../domain/cluster/credentials.ts';
import type { JoinCodeRecord } from '../../../../domain/cluster/join-code.ts';
import {
  type JoinAnswer,
  type JoinByApproval,
  type JoinByCode,
  type JoinOffer,
  type JoinPoll,
  type JoinProgress,
  type JoinReveal,
  joinRequestMs,
  type NodeRenewal,
  type NodeRenewed,
} from '../../../../domain/cluster/join-messages.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { cleanNodeName } from '../../../../domain/nodes/node-id.ts';
import { defaultRoles, type NodeRecord } from '../../../../domain/nodes/node-record.ts';
import { fromHex, toHex } from '../../../../lib/bytes.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { Mutex } from '../../../../lib/mutex.ts';
import type { Consent } from '../../../../platform/removals/controller.ts';
import {
  type AuditedCommit,
  commitWith,
} from '../../../../platform/store/controller/collection.ts';
import type { Write } from '../../../../platform/store/ports.ts';
import { checkTrustAllows } from '../../identity/model/trust.ts';
import type { LoginByCode } from '../api.ts';
import {
  Admission,
  type CertificateAltNames,
  type Claim,
  type EnrolmentDeps,
  freeNames,
  type Grant,
  type JoinRequestInfo,
  type RenewalRequest,
  verifyClaim,
} from './admission.ts';
import {
  type CreatedJoinCode,
  type IssueLogin,
  type JoinCodeOptions,
  JoinCodes,
} from './join-codes.ts';
import { JoinRequests } from './join-requests.ts';
import { NodeRegistry } from './node-registry.ts';

/**
 * Manages cluster membership on the controller. Every change is committed together with its audit
 * log entry before the response is sent. For user requests, the `audit` parameter supplies that
 * entry. A join with a join code creates its own entry.
 */
export class Enrolment {
  readonly #deps: EnrolmentDeps;
  readonly #registry: NodeRegistry;
  readonly #admission: Admission;
  readonly #codes: JoinCodes;
  readonly #requests: JoinRequests;
  readonly #exclusive = new Mutex(clusterLimits.enrolmentQueueMax, enrolmentQueueFull);
  /**
   * Serialises signature checks for unauthenticated clients, so that they cannot block other work.
   */
  readonly #unauthenticated = new Mutex(clusterLimits.joinRequestsMax, enrolmentQueueFull);
  /** Ids of the nodes whose certificate renewal is in progress. */
  readonly #renewing = new Set<string>();

  constructor(deps: EnrolmentDeps) {
    this.#deps = deps;
    this.#registry = new NodeRegistry(deps.store, deps.onChanged);
    this.#admission = new Admission(deps, this.#registry);
    this.#codes = new JoinCodes(deps, this.#admission, this.#registry);
    this.#requests = new JoinRequests(deps);
  }

  /** Loads the nodes and revocations. Must be called before any other method. */
  async start(): Promise<void> {
    await this.#registry.load();
  }

  /** Ends the long polls and waits for pending writes. Idempotent. */
  async stop(): Promise<void> {
    this.#requests.stop();
    await this.#exclusive.idle();
  }

  /** Returns every node record, including removed nodes. */
  listNodes(): readonly NodeRecord[] {
    return this.#registry.all();
  }

  node(id: string | null | undefined): NodeRecord | undefined {
    return this.#registry.get(id);
  }

  get revocations(): RevocationList {
    return this.#registry.revocations;
  }

  /** Identifies the CA that new join codes pin. A rotation invalidates all earlier codes. */
  get caFingerprint(): string {
    return this.#deps.authority.fingerprint;
  }

  /**
   * Returns the node that a certificate belongs to. Throws UNAUTHENTICATED if the node is unknown
   * or removed. The caller must have verified that the cluster CA signed it
   * (`TLSSocket.authorized`).
   * @param purposes The processes to accept. Default: only the daemon.
   */
  authenticateNode(
    certificate: PeerCertificate | null | undefined,
    purposes?: readonly KeyPurpose[],
  ): NodeRecord {
    const peer = readPeerCertificate(certificate, purposes);
    if (!peer.ok) throw new MusterError('UNAUTHENTICATED', peer.problem);
    const node = this.#registry.get(peer.value.nodeId);
    if (node?.state === 'active' && !this.revocations.isRevoked(peer.value)) return node;
    throw new MusterError('UNAUTHENTICATED', 'this node is not a member of the cluster', {
      details: `node id ${peer.value.nodeId}`,
      suggestion: 'join with a new identity: muster join --new-identity',
    });
  }

  /** Rejects with INVALID_ARGUMENT, or with RESOURCE_EXHAUSTED above `clusterLimits.joinCodesMax`. */
  createJoinCode(options: JoinCodeOptions, audit: AuditedCommit): Promise<CreatedJoinCode> {
    return this.#exclusive.run(() => this.#codes.create(options, audit));
  }

  /** Returns the open and the used join codes, newest first. */
  listJoinCodes(): Promise<readonly JoinCodeRecord[]> {
    return this.#codes.list();
  }

  /** Returns a code, and why it cannot be used. Rejects with UNAUTHENTICATED if the id is unknown. */
  inspectJoinCode(id: string) {
    return this.#codes.inspect(id);
  }

  /** Issues the login of an invitation, at most once. Rejects with UNAUTHENTICATED. */
  async redeemLogin<Login extends { readonly id: string }>(
    message: LoginByCode,
    source: string,
    issue: IssueLogin<Login>,
  ): Promise<Login> {
    await this.#codes.screenLogin(message);
    return await this.#exclusive.run(() => this.#codes.redeemLogin(message, source, issue));
  }

  /** Checks an invitation like `redeemLogin`, without using it. */
  screenLogin(message: LoginByCode, options: { readonly mayBeUsed?: boolean } = {}) {
    return this.#codes.screenLogin(message, options);
  }

  /** Deletes a join code in any state. */
  discardJoinCode(id: string): Promise<void> {
    return this.#exclusive.run(() => this.#codes.discard(id));
  }

  /** Revokes a join code. Rejects with CONFLICT if it was used since the caller read it. */
  endJoinCode(record: JoinCodeRecord, audit: AuditedCommit): Promise<void> {
    return this.#exclusive.run(() => this.#codes.end(record, audit));
  }

  /**
   * Admits a node that presents a join code. Rejects with UNAUTHENTICATED, INVALID_ARGUMENT, or
   * PERMISSION_DENIED for a removed node.
   */
  async redeemJoinCode(message: JoinByCode, source: string): Promise<JoinAnswer> {
    const isValid = await this.#codes.screen(message);
    const outbound = isValid ? await this.#admission.detectOutbound(message, source) : undefined;
    return await this.#exclusive.run(() => this.#codes.redeem(message, source, outbound));
  }

  /**
   * Step 1 of joining by approval: opens a join request. Rejects like `redeemJoinCode`, or with
   * RESOURCE_EXHAUSTED.
   */
  async openRequest(message: JoinByApproval, source: string): Promise<JoinOffer> {
    const application = await this.#unauthenticated.run(() =>
      this.#admission.check(message, source),
    );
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

  /**
   * Step 2 of joining by approval: the node reveals its nonce. Throws NOT_FOUND, PERMISSION_DENIED
   * (wrong nonce) or CONFLICT (already decided).
   */
  reveal(message: JoinReveal): void {
    this.#requests.reveal(message);
  }

  /**
   * Step 3 of joining by approval: the node long-polls for the decision. It can fetch the result
   * again until the request is discarded.
   */
  poll(message: JoinPoll): Promise<JoinProgress> {
    return this.#requests.poll(message);
  }

  /** Returns the pending requests, oldest first. */
  listRequests(): readonly JoinRequestInfo[] {
    return this.#requests.list();
  }

  /**
   * Approves a join request. Rejects with NOT_FOUND, or with CONFLICT if the request is already
   * decided or the node has not yet revealed its nonce.
   */
  async approve(
    requestId: string,
    audit: AuditedCommit,
    grant: Partial<Grant> = {},
  ): Promise<NodeRecord> {
    const { reach, source } = this.#requests.approvable(requestId);
    const outbound = await this.#admission.detectOutbound(reach, source);
    return await this.#exclusive.run(async () => {
      const application = this.#requests.approvable(requestId);
      const fullGrant = { roles: defaultRoles, ...grant };
      checkTrustAllows(grant.isUntrusted, fullGrant);
      const membership = await this.#admission.admit(application, fullGrant, audit, outbound);
      this.#requests.approve(requestId, membership);
      return this.#activeNode(application.nodeId);
    });
  }

  /** Rejects with NOT_FOUND, or CONFLICT if the request is already decided. */
  async deny(requestId: string, audit: AuditedCommit): Promise<void> {
    this.#requests.deny(requestId);
    await audit.commit(this.#deps.store, []);
  }

  /** Returns true if the node has connected with a certificate from the current CA. */
  usesCurrentCa(nodeId: string): boolean {
    const node = this.#registry.get(nodeId);
    if (node?.isCertificateUsed !== true) return false;
    return node.certificateCa === this.#deps.authority.fingerprint;
  }

  /**
   * Issues a new certificate for addresses and names that the caller has already verified. Rejects
   * with UNAUTHENTICATED if the request is not signed by the node. Rejects with RESOURCE_EXHAUSTED
   * if a renewal for this node is in progress, so that one node cannot fill the queue.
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
   * Like `renew`, but verifies the addresses that the node claims. With a null claim, the node
   * keeps its current addresses.
   */
  async renewClaimed(
    nodeId: string,
    request: RenewalRequest,
    claim: Claim | null,
  ): Promise<JoinAnswer> {
    const { lanProbe } = this.#deps;
    const node = this.#activeNode(nodeId);
    const { addresses } = node;
    return await this.#renew(nodeId, request, async () => {
      if (!lanProbe) return { addresses, names: [] };
      if (claim && !node.outbound) return await verifyClaim(node, claim, lanProbe);
      return { addresses, names: await freeNames(node, addresses, lanProbe) };
    });
  }

  async #renew(
    nodeId: string,
    request: RenewalRequest,
    find: () => CertificateAltNames | Promise<CertificateAltNames>,
  ): Promise<JoinAnswer> {
    if (this.#renewing.has(nodeId)) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'a certificate renewal is already in progress');
    }
    this.#renewing.add(nodeId);
    try {
      const found = find();
      // Verify the claims outside the mutex, so that network probes do not block other operations.
      const own = found instanceof Promise ? await found : found;
      const isController = this.#registry.get(nodeId)?.roles.includes('controller');
      const shared = isController && this.#deps.stableName?.();
      const named = shared ? await this.#withStableName(own, shared) : own;
      return await this.#exclusive.run(() => this.#admission.renew(nodeId, request, named));
    } finally {
      this.#renewing.delete(nodeId);
    }
  }

  /** Adds the name that all controllers share, unless it resolves to a machine outside the cluster. */
  async #withStableName(
    own: CertificateAltNames,
    stableName: string,
  ): Promise<CertificateAltNames> {
    const name = `${stableName}.local`;
    const owners = (await this.#deps.lanProbe?.resolveName(name)) ?? [];
    const active = new Set([
      ...own.addresses,
      ...this.#registry.active().flatMap(({ addresses }) => addresses),
    ]);
    const isFree = owners.every((owner) => active.has(owner));
    return isFree ? { ...own, names: [...new Set([...own.names, name])] } : own;
  }

  /**
   * Like `renew`, for a node that cannot open a control link because its certificate is not
   * valid.
   */
  async renewWithoutLink({ node_id: nodeId, ...request }: NodeRenewal): Promise<NodeRenewed> {
    // This endpoint is unauthenticated, so check the signature first. Otherwise any client could
    // fill the queue that all other enrolment operations wait in.
    await this.#unauthenticated.run(() => this.#admission.checkRenewal(nodeId, request));
    const { certificate_pem } = await this.renewClaimed(nodeId, request, null);
    return { certificate_pem };
  }

  /**
   * Returns whether a peer with a verified certificate may open a control link. Also records the
   * first use of a node's newest certificate, because the previous certificate must stay valid
   * until then.
   */
  authoriseLink({ nodeId, serial }: PeerIdentity): boolean {
    const node = this.#registry.get(nodeId);
    if (node?.state !== 'active' || this.revocations.isRevoked({ nodeId, serial })) return false;
    if (node.certificateSerial === serial && !node.isCertificateUsed) {
      // If the write fails, the next control link retries it.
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
   * Runs `replace` to rotate the CA while joins and renewals are blocked. Join codes and requests
   * for the previous CA become invalid. `replace` receives the writes that delete the join codes,
   * and must commit them in the same transaction as the new CA.
   */
  replaceAuthority(replace: (alongside: readonly Write[]) => Promise<void>): Promise<void> {
    return this.#exclusive.run(async () => {
      await replace(await this.#codes.revokeAllWrites());
      this.#requests.expire();
    });
  }

  /**
   * Updates a node record. Rejects with NOT_FOUND.
   * @param change Returns the fields to change.
   */
  updateNode(
    nodeId: string,
    change: (node: NodeRecord) => Partial<NodeRecord>,
    audit: AuditedCommit,
  ): Promise<NodeRecord> {
    return this.#exclusive.run(async () => {
      const node = this.#activeNode(nodeId);
      await this.#registry.commit({ ...node, ...change(node) }, audit);
      return this.#activeNode(nodeId);
    });
  }

  /** Rejects with NOT_FOUND, INVALID_ARGUMENT, or CONFLICT if a node or service has the name. */
  renameNode(nodeId: string, name: string, audit: AuditedCommit): Promise<NodeRecord> {
    const sanitised = cleanNodeName(name);
    const rename = (node: NodeRecord) => {
      if (sanitised !== name) {
        throw new MusterError('INVALID_ARGUMENT', 'invalid node name', {
          details:
            'a node name is used in DNS names, so it may contain only lower-case letters, digits and hyphens',
          suggestion: `try ${sanitised}`,
        });
      }
      if (name !== node.name && name === this.#deps.stableName?.()) {
        throw new MusterError('CONFLICT', 'the cluster already has this name', {
          details: `${name}.local resolves to the leader`,
          suggestion: 'choose a different name',
        });
      }
      const isNode = this.#registry.active().some((each) => each !== node && each.name === name);
      if (!isNode && !this.#deps.isService?.(name)) return this.#renamed(node, name);
      throw new MusterError('CONFLICT', `a ${isNode ? 'node' : 'service'} already has this name`, {
        suggestion: 'choose a different name, or rename the other one first',
      });
    };
    return this.updateNode(nodeId, rename, audit);
  }

  /**
   * Applies the name from the node's own configuration, with a numeric suffix if it is taken.
   * Previous names of other nodes count as taken, because tasks may still refer to them.
   * A lent node cannot choose a name, because selectors and ownership refer to names.
   */
  async applyConfiguredName(nodeId: string, requestedName: string): Promise<void> {
    const name = cleanNodeName(requestedName);
    await this.#exclusive.run(async () => {
      const node = this.#activeNode(nodeId);
      if (node.isLent) return;
      const free = this.#admission.freeName(name, nodeId);
      const isNumbered =
        node.name.startsWith(`${name}-`) && /^\d+$/.test(node.name.slice(name.length + 1));
      if (free === node.name || (free !== name && isNumbered)) return;
      await this.#registry.commit({ ...node, ...this.#renamed(node, free) }, commitWith());
    });
  }

  /** Applies the `reach` setting of a node. A controller with the setting `outbound` does not start. */
  applyConfiguredReach(nodeId: string, reach: 'direct' | 'outbound'): Promise<void> {
    return this.#exclusive.run(async () => {
      const node = this.#activeNode(nodeId);
      const isOutbound = reach === 'outbound' || node.isEphemeral === true;
      if (isOutbound === (node.outbound !== undefined) || this.#isController(nodeId)) return;
      const outbound = isOutbound ? 'setting' : undefined;
      await this.#registry.commit({ ...node, outbound, hasNoGossipKey: false }, commitWith());
    });
  }

  /** Rejects with NOT_FOUND, or CONFLICT for a controller. */
  removeNode(nodeId: string, consent: Consent, commit: AuditedCommit): Promise<void> {
    const audit = consent.audited('node', nodeId, commit);
    return this.#exclusive.run(async () => {
      const node = this.#activeNode(nodeId);
      if (this.#isController(nodeId)) {
        throw new MusterError('CONFLICT', 'a controller cannot be removed from the cluster', {
          details: 'this node holds the cluster state',
          suggestion: giveUpRoleHint(node),
        });
      }
      const now = this.#deps.clock.wallNow();
      if (node.isEphemeral) await this.#registry.retire(node, now, audit);
      else await this.#registry.revoke(node, now, audit);
    });
  }

  /**
   * Changes the trust in a node. Rejects with
   * NOT_FOUND, or with CONFLICT for a controller that would lose trust or a pool worker that would gain it.
   */
  setTrust(nodeId: string, isTrusted: boolean, audit: AuditedCommit): Promise<NodeRecord> {
    const change = (node: NodeRecord): Partial<NodeRecord> => {
      if (isTrusted && node.isUntrusted && node.poolWorker !== undefined) {
        throw new MusterError('CONFLICT', `the pool worker ${node.name} cannot become trusted`, {
          details: 'an untrusted worker of a pool stays untrusted until it ends',
          suggestion:
            'run tasks with --allow-untrusted, or remove the pool and add it again without --untrusted',
        });
      }
      if (isTrusted) return { isUntrusted: false };
      if (!this.#isController(nodeId)) return { isLent: true, isUntrusted: true };
      throw new MusterError('CONFLICT', 'a controller cannot be untrusted', {
        details: 'this node holds the cluster state, the secrets and the CA key',
        suggestion: giveUpRoleHint(node),
      });
    };
    return this.updateNode(nodeId, change, audit);
  }

  /** Records that a machine reports itself as lent. It keeps the trust that an admin has given it. */
  async markLent(nodeId: string): Promise<void> {
    if (this.node(nodeId)?.isLent || this.#isController(nodeId)) return;
    await this.updateNode(nodeId, () => ({ isLent: true }), commitWith());
  }

  /** Returns the ids of the nodes that are untrusted. */
  untrustedNodeIds(): string[] {
    return this.#registry.active().flatMap(({ id, isUntrusted }) => (isUntrusted ? [id] : []));
  }

  /** Checks the actual controllers. A join code may have granted a role that the node does not run. */
  #isController(nodeId: string): boolean {
    return this.#deps.facts().controllers.some(({ node_id: id }) => id === nodeId);
  }

  #renamed(node: NodeRecord, name: string): Partial<NodeRecord> {
    const knownNames = [node.name, ...(node.formerNames ?? [])];
    const previous = knownNames
      .filter((each) => each !== name)
      .slice(0, clusterLimits.formerNodeNamesMax);
    return { name, formerNames: previous };
  }

  #activeNode(nodeId: string): NodeRecord {
    const node = this.#registry.get(nodeId);
    if (node?.state === 'active') return node;
    throw new MusterError('NOT_FOUND', 'node not found', {
      details: `node id ${nodeId}`,
      suggestion: 'list the nodes: muster nodes list',
    });
  }
}

function giveUpRoleHint({ name }: NodeRecord): string {
  return `first make another node the leader (muster controllers add, then transfer), then run: muster controllers remove ${name}`;
}

function enrolmentQueueFull(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many machines are joining or leaving at once', {
    suggestion: 'try again in a few seconds',
  });
}
