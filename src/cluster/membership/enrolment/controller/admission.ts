/**
 * Verifies join and renewal requests, and decides which names and addresses a node certificate may
 * list.
 */

import { createHash, createPublicKey, type KeyObject, verify } from 'node:crypto';
import { lanNames } from '../../../../domain/cluster/certificates.ts';
import type { PoolWorkerGrant } from '../../../../domain/cluster/join-code.ts';
import {
  type ClusterFacts,
  factsFor,
  type JoinAnswer,
  type JoinApplication,
  type JoinRequestState,
} from '../../../../domain/cluster/join-messages.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import {
  cleanNodeName,
  nodeIdOfKey,
  publicKeyBytes,
  uniqueNodeName,
} from '../../../../domain/nodes/node-id.ts';
import { type ClusterRecord, type NodeRecord } from '../../../../domain/nodes/node-record.ts';
import type { NodeRole } from '../../../../domain/nodes/node-roles.ts';
import type { Creator } from '../../../../domain/roles.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { canonicalAddress } from '../../../../lib/ip-address.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { Endpoint, LanProbe } from '../../../../lib/ports/network.ts';
import type { RandomSource } from '../../../../lib/ports/random.ts';
import { dialBackPlan, type OutboundCause, outboundCauseTexts } from '../../../../lib/reach.ts';
import type { DataOf } from '../../../../platform/link/model/messages.ts';
import { acceptsLinkVersion } from '../../../../platform/link/model/messages.ts';
import {
  type AuditedCommit,
  commitWith,
} from '../../../../platform/store/controller/collection.ts';
import type { Store } from '../../../../platform/store/ports.ts';
import type { Authority } from '../../identity/ports.ts';
import { joinStatement, renewalStatement } from '../model.ts';
import type { NodeRegistry } from './node-registry.ts';

/** A pending join request, as shown to admins. Times are wall-clock ms. */
export interface JoinRequestInfo {
  readonly id: string;
  readonly nodeId: string;
  /** Sanitised name. It may get a numeric suffix on approval. */
  readonly name: string;
  /** Source address of the request. */
  readonly source: string;
  readonly state: JoinRequestState;
  /**
   * The six verification digits for the admin to compare. Null until the node reveals its nonce.
   */
  readonly digits: string | null;
  readonly requestedAt: number;
  readonly expiresAt: number;
}

/** The controller's side of the test in `../dial-back.ts`. */
export interface DialBack {
  /** The address at which the controller takes part in gossip. */
  ownAddress(): string;
  /** Never rejects. */
  succeeds(to: Endpoint, token: string): Promise<boolean>;
}

/** The parts of a join request that decide whether the node is outbound-only. */
export type ReachClaim = Pick<
  JoinApplication,
  'addresses' | 'outbound' | 'ephemeral' | 'dial_back'
>;

/** Dependencies of `Enrolment` and its components. */
export interface EnrolmentDeps {
  readonly store: Store;
  readonly authority: Authority;
  readonly clock: Clock;
  readonly random: RandomSource;
  readonly cluster: ClusterRecord;
  /** Returns the current controller addresses and gossip keys for a new node. */
  facts(): ClusterFacts;
  /**
   * Verifies the addresses that nodes claim. Without a probe, nodes keep the addresses that
   * they joined with.
   */
  readonly lanProbe?: LanProbe;
  /** The setting `controllers.nodes_max`. */
  readonly nodesMax?: number | undefined;
  /** Without it, a node is outbound-only only if it requests that. */
  readonly dialBack?: DialBack | undefined;
  /** Whether the API key or account that created a join code may still invite. Defaults to true. */
  mayInvite?(maker: Creator, invitedUser?: string): boolean;
  /** Whether a service has this name, in which case no node may use it. Defaults to false. */
  isService?(name: string): boolean;
  /** The name that resolves to the leader. No node may take it. Defaults to null. */
  stableName?(): string | null;
  /**
   * Called when a joining node has revealed its nonce, after which an admin can compare the
   * verification digits.
   */
  onRequest?(request: JoinRequestInfo): void;
  /** Called once a change to a node record, or its removal, is durable. */
  onChanged?(node: NodeRecord): void;
}

export function sha256(data: Uint8Array): Uint8Array {
  return createHash('sha256').update(data).digest();
}

/** Roles granted to a new node. A node that rejoins keeps its existing roles. */
export interface Grant {
  readonly roles: readonly NodeRole[];
  /** Also applies to a node that rejoins, so that joining again can lower trust but never raise it. */
  readonly isUntrusted?: boolean;
  /** Overrides the name that a new node requests. */
  readonly name?: string;
  /** Admits the node only as an ephemeral worker, with the worker's id as its name. */
  readonly poolWorker?: PoolWorkerGrant;
}

/** A certificate signing request, signed with the requesting node's identity key. */
export type RenewalRequest = DataOf<'renew'>;

/** A join application whose signatures have been verified. */
export interface CheckedApplication {
  readonly nodeId: string;
  readonly publicKey: Uint8Array;
  /** SHA-256 of the certificate request (DER). */
  readonly requestDigest: Uint8Array;
  /** The requested node name, sanitised. Another node may already have it. */
  readonly name: string;
  readonly addresses: readonly string[];
  readonly certificateRequest: string;
  readonly reach: ReachClaim;
  /** Source address of the request. */
  readonly source: string;
}

/**
 * Admits nodes: verifies the application, assigns a name, issues a certificate and stores the
 * record.
 */
export class Admission {
  readonly #deps: EnrolmentDeps;
  readonly #registry: NodeRegistry;

  constructor(deps: EnrolmentDeps, registry: NodeRegistry) {
    this.#deps = deps;
    this.#registry = registry;
  }

  /**
   * Verifies an application. Rejects with INVALID_ARGUMENT for a bad signature, or
   * PERMISSION_DENIED for a removed node.
   * @param source Source address of the request.
   */
  async check(application: JoinApplication, source: string): Promise<CheckedApplication> {
    if (!acceptsLinkVersion(application.link_version)) {
      throw new MusterError(
        'INVALID_ARGUMENT',
        'the node and the cluster run incompatible versions of Muster',
        {
          suggestion:
            'install the version of the cluster with the command that `muster nodes invite` prints',
        },
      );
    }
    const publicKey = Buffer.from(application.identity_public_key, 'base64');
    const key = ed25519Key(publicKey);
    const requestDigest = await this.#deps.authority.checkRequest(application.certificate_request);
    const statement = joinStatement(requestDigest, application.name, application.addresses);
    const signature = Buffer.from(application.signature, 'base64');
    if (!key || !verify(null, statement, key, signature)) {
      throw new MusterError(
        'INVALID_ARGUMENT',
        'the join request is not signed by the identity key of the node',
      );
    }
    const nodeId = nodeIdOfKey(sha256, publicKey);
    if (this.#registry.revocations.hasNode(nodeId)) throw removedNode(nodeId);
    return {
      nodeId,
      publicKey,
      requestDigest,
      name: cleanNodeName(application.name),
      addresses: seenAddresses(application.addresses, source),
      certificateRequest: application.certificate_request,
      reach: application,
      source,
    };
  }

  /**
   * Returns why a joining node is outbound-only, or undefined if it is not. This can take seconds. Call it
   * only for a valid join code or an approved request, because it opens a connection.
   */
  async detectOutbound(
    { addresses, outbound, dial_back: test }: ReachClaim,
    source: string,
  ): Promise<OutboundCause | undefined> {
    const { dialBack } = this.#deps;
    if (outbound !== undefined || test === undefined || dialBack === undefined) return outbound;
    const plan = dialBackPlan(addresses, this.#originOf(source), dialBack.ownAddress());
    if (typeof plan === 'string') return plan === 'nat' ? plan : undefined;
    const isReached = await dialBack.succeeds({ ...plan, port: test.port }, test.token);
    return isReached ? undefined : 'unreachable';
  }

  /**
   * A machine can join through any node, which makes the source `ADDRESS via NODE`. Returns that address
   * if the node is trusted to report it.
   */
  #originOf(source: string): string {
    const [address = '', name] = source.split(' via ');
    if (name === undefined) return source;
    const forwarder = this.#registry.active().find((node) => node.name === name);
    return forwarder && !forwarder.isUntrusted && !forwarder.isEphemeral ? address : source;
  }

  /**
   * Issues the certificate and registers the node in one commit. The caller must serialise calls,
   * so that two nodes cannot get the same name.
   */
  async admit(
    application: CheckedApplication,
    grant: Grant,
    audit: AuditedCommit,
    outbound: OutboundCause | undefined,
  ): Promise<JoinAnswer> {
    const { nodeId } = application;
    this.#assertAdmissible(application, grant, outbound);
    const known = this.#registry.get(nodeId);
    const { poolWorker } = grant;
    const isEphemeral = application.reach.ephemeral === true;
    const roles = known?.roles ?? grant.roles.filter((role) => !isEphemeral || role === 'worker');
    if (outbound) checkOutboundRoles(roles, outbound);
    const now = this.#deps.clock.wallNow();
    const others = this.#registry.active().filter((node) => node.id !== nodeId);
    const name =
      known?.name ?? this.freeName(poolWorker?.id ?? grant.name ?? application.name, nodeId);
    const addresses = isEphemeral ? [] : unclaimedAddresses(application.addresses, others);
    const isUntrusted = known?.isUntrusted === true || grant.isUntrusted === true;
    const subject = { nodeId, name, addresses, isClientOnly: isUntrusted || isEphemeral };
    const issued = await this.#deps.authority.issue(application.certificateRequest, subject);
    const node: NodeRecord = {
      ...known,
      id: nodeId,
      name,
      roles,
      state: 'active',
      identityPublicKey: Buffer.from(application.publicKey).toString('base64'),
      certificateSerial: issued.serial,
      certificateNotAfter: issued.notAfter,
      certificateCa: this.#deps.authority.fingerprint,
      isCertificateUsed: false,
      addresses,
      joinedAt: known?.joinedAt ?? now,
      removedAt: null,
      draining: known?.draining ?? false,
      ...(isUntrusted && { isUntrusted }),
      ...(isEphemeral && { isEphemeral }),
      ...(poolWorker && { poolWorker: poolWorker.id, labels: { pool: poolWorker.pool } }),
      ...((isUntrusted || poolWorker) && { isLent: true }),
      ...((outbound ?? known?.outbound) && {
        outbound,
        hasNoGossipKey: outbound !== undefined && (!known || known.hasNoGossipKey === true),
      }),
    };
    await this.#registry.commit(node, audit);
    const from = canonicalAddress(application.source) ?? '';
    const isOwn = application.addresses.includes(from);
    return { ...this.#membership(node, issued.pem), ...(isOwn && { joined_from: from }) };
  }

  #assertAdmissible(
    { nodeId, reach }: CheckedApplication,
    { poolWorker }: Grant,
    outbound: OutboundCause | undefined,
  ): void {
    if (this.#registry.revocations.hasNode(nodeId)) throw removedNode(nodeId);
    const known = this.#registry.get(nodeId);
    if (known?.state === 'removed') throw removedNode(nodeId);
    const isEphemeral = reach.ephemeral === true;
    const isConsistent = known === undefined || isEphemeral === (known.isEphemeral === true);
    if (!isConsistent || (isEphemeral ? !outbound : poolWorker)) throw wrongKindOfNode();
    const { nodesMax = clusterLimits.nodesMax } = this.#deps;
    if (!known && this.#registry.active().length >= nodesMax) throw clusterFull(nodesMax);
  }

  /** Returns the requested name, with a numeric suffix if it is taken. */
  freeName(requestedName: string, nodeId: string): string {
    const { isService = () => false, stableName } = this.#deps;
    return uniqueNodeName(
      requestedName,
      (name) => isService(name) || name === stableName?.() || this.#registry.isKnown(name, nodeId),
    );
  }

  /** Returns the requesting node. Rejects with UNAUTHENTICATED if it did not sign the request. */
  async checkRenewal(
    nodeId: string,
    { csr_pem: certificateRequest, signature }: RenewalRequest,
  ): Promise<NodeRecord> {
    const node = this.#registry.get(nodeId);
    if (!node || node.state === 'removed') throw removedNode(nodeId);
    const digest = await this.#deps.authority.checkRequest(certificateRequest);
    const key = ed25519Key(Buffer.from(node.identityPublicKey, 'base64'));
    const proof = Buffer.from(signature, 'base64');
    if (!key || !verify(null, renewalStatement(digest), key, proof)) {
      throw new MusterError('UNAUTHENTICATED', 'the renewal request is not signed by the node', {
        details: `node id ${nodeId}`,
      });
    }
    return node;
  }

  /** Issues a new certificate to a node. Rejects like `checkRenewal`. */
  async renew(
    nodeId: string,
    request: RenewalRequest,
    { addresses, names }: CertificateAltNames,
  ): Promise<JoinAnswer> {
    const node = await this.checkRenewal(nodeId, request);
    const others = this.#registry.active().filter((other) => other.id !== nodeId);
    const accepted = unclaimedAddresses(addresses, others);
    const isClientOnly = node.isUntrusted === true || node.isEphemeral === true;
    const isController = this.#deps.facts().controllers.some(({ node_id: id }) => id === nodeId);
    const subject = {
      nodeId,
      name: node.name,
      addresses: accepted,
      names,
      isClientOnly,
      isController,
    };
    const issued = await this.#deps.authority.issue(request.csr_pem, subject);
    const renewed: NodeRecord = {
      ...node,
      certificateSerial: issued.serial,
      certificateNotAfter: issued.notAfter,
      certificateCa: this.#deps.authority.fingerprint,
      isCertificateUsed: false,
      addresses: subject.addresses,
    };
    await this.#registry.commit(renewed, commitWith());
    return this.#membership(renewed, issued.pem);
  }

  #membership(node: NodeRecord, certificatePem: string): JoinAnswer {
    const { id, name, domain } = this.#deps.cluster;
    return {
      ...factsFor(node, this.#deps.facts()),
      certificate_pem: certificatePem,
      ca_pem: this.#deps.authority.certificatePem,
      cluster: { id, name, domain },
      node: { id: node.id, name: node.name, roles: [...node.roles] },
    };
  }
}

function checkOutboundRoles(roles: readonly NodeRole[], cause: OutboundCause): void {
  if (roles.includes('worker') && !roles.includes('controller')) return;
  throw new MusterError(
    'CONFLICT',
    'an outbound-only node must be a worker, and not a controller',
    {
      details: `this node has the roles ${roles.join(', ')}, and ${outboundCauseTexts[cause]}`,
      suggestion:
        'create a code with: muster nodes invite --role worker; or join with --reach direct',
    },
  );
}

function ed25519Key(publicKey: Buffer): KeyObject | undefined {
  if (publicKey.length !== publicKeyBytes) return undefined;
  const jwk = { kty: 'OKP', crv: 'Ed25519', x: publicKey.toString('base64url') };
  return createPublicKey({ key: jwk, format: 'jwk' });
}

function removedNode(nodeId: string): MusterError {
  return new MusterError('PERMISSION_DENIED', 'this node was removed from the cluster', {
    details: `node id ${nodeId}`,
    suggestion: 'join with a new identity: muster join --new-identity',
  });
}

function wrongKindOfNode(): MusterError {
  return new MusterError('CONFLICT', 'the node cannot join in this mode', {
    details:
      'the code of a pool admits only an ephemeral worker, which needs a new identity and is outbound-only',
    suggestion: 'run: muster join --ephemeral',
  });
}

function clusterFull(nodesMax: number): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'the cluster is full', {
    details: `the setting controllers.nodes_max limits it to ${nodesMax} nodes`,
    suggestion: 'remove unused nodes: muster nodes remove NAME',
  });
}

/** The addresses at which a node claims to be reachable. */
export interface Claim {
  readonly addresses: readonly string[];
  readonly httpsPort: number;
}

/** The addresses and DNS names that a certificate lists in addition to the node's identity. */
export interface CertificateAltNames {
  readonly addresses: readonly string[];
  readonly names: readonly string[];
}

/**
 * Returns the claimed addresses and DNS names that a node's certificate may list. Without this
 * check, a node could impersonate a router or printer to browsers that trust the cluster CA. An
 * address is accepted if the node responds at that address or was already registered with it. DNS
 * names derive from the unique node name, and must not resolve to another machine.
 */
export async function verifyClaim(
  node: NodeRecord,
  { addresses: claimed, httpsPort: port }: Claim,
  lan: LanProbe,
): Promise<CertificateAltNames> {
  const addresses = [...new Set(claimed.map((text) => canonicalAddress(text) ?? ''))];
  const isVerified = await Promise.all(
    addresses.map(
      async (host) =>
        node.addresses.includes(host) || (await lan.isNodeAt(node.id, { host, port })),
    ),
  );
  const accepted = addresses.filter((_address, at) => isVerified[at]);
  return { addresses: accepted, names: await freeNames(node, accepted, lan) };
}

/** Returns the node's LAN names, excluding those that resolve to another machine. */
export async function freeNames(
  { name, addresses: before }: NodeRecord,
  addresses: readonly string[],
  lan: LanProbe,
): Promise<readonly string[]> {
  const names = lanNames(name, lan.domain());
  const owners = await Promise.all(names.map((each) => lan.resolveName(each)));
  // Also accept the node's previous addresses, because DNS may still return them.
  const accepted = new Set([...addresses, ...before]);
  return names.filter((_name, at) => owners[at]?.every((owner) => accepted.has(owner)));
}

/**
 * Returns the claimed addresses that no other node has. Otherwise one node could impersonate
 * another to a browser that connects by IP address.
 */
export function unclaimedAddresses(
  claimed: readonly string[],
  others: readonly NodeRecord[],
): readonly string[] {
  const taken = new Set(others.flatMap((node) => node.addresses));
  const accepted = claimed.map(canonicalAddress).filter((address) => address !== undefined);
  return [...new Set(accepted)]
    .filter((address) => !taken.has(address))
    .slice(0, clusterLimits.nodeAddressesMax);
}

/**
 * Keeps only the claimed address that the request came from. Other addresses could belong to
 * another host, such as the router, which the node could then impersonate. All loopback addresses
 * are treated as equal.
 * @param source The peer address that the server observed.
 */
function seenAddresses(claimed: readonly string[], source: string): readonly string[] {
  const seen = canonicalAddress(source);
  if (seen === undefined) return [];
  return claimed.filter((text) => {
    const address = canonicalAddress(text) ?? '';
    return address === seen || (isLoopback(address) && isLoopback(seen));
  });
}

function isLoopback(address: string): boolean {
  return address.startsWith('127.') || address === '::1';
}
