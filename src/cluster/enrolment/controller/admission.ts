import { createHash, createPublicKey, type KeyObject, verify } from 'node:crypto';
import type { Creator } from '../../../accounts/model/roles.ts';
import { MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Neighbourhood } from '../../../lib/ports/network.ts';
import type { RandomSource } from '../../../lib/ports/random.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import { type AuditedCommit, commitWith } from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import { canonicalAddress } from '../../gossip/model/swim/address.ts';
import {
  cleanNodeName,
  nodeIdOfKey,
  publicKeyBytes,
  uniqueNodeName,
} from '../../identity/model/node-id.ts';
import type {
  ClusterRecord,
  LocalRole,
  NodeRecord,
  NodeRole,
} from '../../identity/model/node-record.ts';
import type { Authority } from '../../identity/ports.ts';
import { lanNames } from '../../pki/model/certificates.ts';
import { joinStatement, renewalStatement } from '../model/approval.ts';
import type {
  ClusterFacts,
  JoinAnswer,
  JoinApplication,
  JoinRequestState,
} from '../model/join-messages.ts';
import type { NodeRegistry } from './node-registry.ts';

/** One machine that waits for approval, as people see it. Times are wall-clock ms. */
export interface JoinRequestInfo {
  readonly id: string;
  readonly nodeId: string;
  /** Cleaned; it may get a number when it is approved. */
  readonly name: string;
  /** Address the request came from. */
  readonly source: string;
  readonly state: JoinRequestState;
  /** Null until the node has shown its nonce. */
  readonly digits: string | null;
  readonly requestedAt: number;
  readonly expiresAt: number;
}

/** What enrolment is made of. */
export interface EnrolmentDeps {
  readonly store: Store;
  readonly authority: Authority;
  readonly clock: Clock;
  readonly random: RandomSource;
  readonly cluster: ClusterRecord;
  /** Where a new member finds the controllers now, and how gossip is encrypted. */
  facts(): ClusterFacts;
  /** By which claims of members are checked; absent: they keep the addresses that they came with. */
  readonly neighbourhood?: Neighbourhood;
  /** May who made a join code by a key or an account still make one? Absent: yes. */
  mayInvite?(maker: Creator): boolean;
  /** Is a service called so? Then no machine may be. Absent: there are none. */
  isService?(name: string): boolean;
  /** A machine asks for approval, and has shown what its six digits are made of. */
  onRequest?(request: JoinRequestInfo): void;
  /** A member's record, or its removal, is durable: the queue and the doors act on it. */
  onChanged?(node: NodeRecord): void;
}

export function sha256(data: Uint8Array): Uint8Array {
  return createHash('sha256').update(data).digest();
}

/** What a node becomes when it is new here; one that comes again keeps what it is. */
export interface Grant {
  readonly roles: readonly NodeRole[];
  readonly localRole: LocalRole;
}

/** A certificate request, signed by the identity key of the member that makes it. */
export type RenewalRequest = DataOf<'renew'>;

/** An application found to be made by the holder of its keys. */
export interface CheckedApplication {
  readonly nodeId: string;
  readonly publicKey: Uint8Array;
  /** SHA-256 of the certificate request (DER). */
  readonly requestDigest: Uint8Array;
  /** Cleaned, not yet unique. */
  readonly name: string;
  readonly addresses: readonly string[];
  readonly certificateRequest: string;
}

/** Lets nodes in: checks what they show, names them, certifies them, writes it down. */
export class Admission {
  readonly #deps: EnrolmentDeps;
  readonly #registry: NodeRegistry;

  constructor(deps: EnrolmentDeps, registry: NodeRegistry) {
    this.#deps = deps;
    this.#registry = registry;
  }

  /**
   * Rejects with INVALID_ARGUMENT for a forgery, PERMISSION_DENIED for a removed node.
   * @param source address that it came from
   */
  async check(application: JoinApplication, source: string): Promise<CheckedApplication> {
    const publicKey = Buffer.from(application.identity_public_key, 'base64');
    const key = ed25519Key(publicKey);
    const requestDigest = await this.#deps.authority.checkRequest(application.certificate_request);
    const statement = joinStatement(requestDigest, application.name, application.addresses);
    const signature = Buffer.from(application.signature, 'base64');
    if (!key || !verify(null, statement, key, signature)) {
      throw new MusterError(
        'INVALID_ARGUMENT',
        'the application is not signed by its identity key',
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
    };
  }

  /**
   * Issues the certificate and makes the node a member, in one commit. Callers run it
   * exclusively, so that no two nodes get one name.
   */
  async admit(
    application: CheckedApplication,
    grant: Grant,
    audit: AuditedCommit,
  ): Promise<JoinAnswer> {
    const { nodeId } = application;
    if (this.#registry.revocations.hasNode(nodeId)) throw removedNode(nodeId);
    const known = this.#registry.get(nodeId);
    if (!known && this.#registry.active().length >= limits.nodesMax) throw clusterFull();
    const now = this.#deps.clock.wallNow();
    const others = this.#registry.active().filter((node) => node.id !== nodeId);
    const name = known?.name ?? this.freeName(application.name, nodeId);
    const addresses = ownAddresses(application.addresses, others);
    const subject = { nodeId, name, addresses };
    const issued = await this.#deps.authority.issue(application.certificateRequest, subject);
    const node: NodeRecord = {
      ...known,
      id: nodeId,
      name,
      roles: known?.roles ?? grant.roles,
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
      localRole: known?.localRole ?? grant.localRole,
    };
    await this.#registry.commit(node, audit);
    return this.#answer(node, issued.pem);
  }

  /** What a machine can be called that wants this name: it, or the same with a number. */
  freeName(wanted: string, nodeId: string): string {
    const { isService = () => false } = this.#deps;
    return uniqueNodeName(
      wanted,
      (name) => isService(name) || this.#registry.isKnown(name, nodeId),
    );
  }

  /** Resolves to the member that asks. Rejects with UNAUTHENTICATED when it is somebody else. */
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
      throw new MusterError('UNAUTHENTICATED', 'the request is not signed by the node it is for', {
        details: `node id ${nodeId}`,
      });
    }
    return node;
  }

  /** A new certificate for a member. Rejects like `checkRenewal`. */
  async renew(
    nodeId: string,
    request: RenewalRequest,
    { addresses, names }: Named,
  ): Promise<JoinAnswer> {
    const node = await this.checkRenewal(nodeId, request);
    const others = this.#registry.active().filter((other) => other.id !== nodeId);
    const own = ownAddresses(addresses, others);
    const subject = { nodeId, name: node.name, addresses: own, names };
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
    return this.#answer(renewed, issued.pem);
  }

  #answer(node: NodeRecord, certificatePem: string): JoinAnswer {
    const { id, name, domain } = this.#deps.cluster;
    return {
      ...this.#deps.facts(),
      certificate_pem: certificatePem,
      ca_pem: this.#deps.authority.certificatePem,
      cluster: { id, name, domain },
      node: { id: node.id, name: node.name, roles: [...node.roles] },
    };
  }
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

function clusterFull(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'the cluster is full', {
    details: `it has ${limits.nodesMax} nodes`,
    suggestion: 'remove nodes that are gone: muster nodes remove NAME',
  });
}

/** Where a member says that it is reached. */
export interface Claim {
  readonly addresses: readonly string[];
  readonly httpsPort: number;
}

/** What a certificate names besides the node. */
export interface Named {
  readonly addresses: readonly string[];
  readonly names: readonly string[];
}

/**
 * What of a claim is true, since browsers that trust the cluster would take a liar for the router or the
 * printer. An address is a member's where the member itself answers, or where it was before. A name it does
 * not choose: it is that of the node, which is nobody else's in the cluster, and must not lead to another
 * machine of the network.
 */
export async function proven(
  node: NodeRecord,
  { addresses: claimed, httpsPort: port }: Claim,
  around: Neighbourhood,
): Promise<Named> {
  const addresses = [...new Set(claimed.map((text) => canonicalAddress(text) ?? ''))];
  const isOwn = await Promise.all(
    addresses.map(
      async (host) => node.addresses.includes(host) || (await around.isAt(node.id, { host, port })),
    ),
  );
  const own = addresses.filter((_address, at) => isOwn[at]);
  return { addresses: own, names: await freeNames(node, own, around) };
}

/** The names of a member in its network, but for those that lead to somebody else. */
export async function freeNames(
  { name, addresses: before }: NodeRecord,
  addresses: readonly string[],
  around: Neighbourhood,
): Promise<readonly string[]> {
  const names = lanNames(name, around.domain());
  const owners = await Promise.all(names.map((each) => around.whoHas(each)));
  // Who keeps names may not have heard yet that the machine has moved.
  const own = new Set([...addresses, ...before]);
  return names.filter((_name, at) => owners[at]?.every((owner) => own.has(owner)));
}

/**
 * The addresses a node may have in its certificate: those that no other member has. Else one node could
 * pass for another before people's browsers, which know machines by address.
 */
export function ownAddresses(
  claimed: readonly string[],
  others: readonly NodeRecord[],
): readonly string[] {
  const taken = new Set(others.flatMap((node) => node.addresses));
  const own = claimed.map(canonicalAddress).filter((address) => address !== undefined);
  return [...new Set(own)]
    .filter((address) => !taken.has(address))
    .slice(0, limits.nodeAddressesMax);
}

/**
 * Of the addresses that a machine says it has, the one that it came from: browsers that trust the cluster
 * would take it for whoever has the others, the router for instance. All addresses of the loopback are the
 * same machine's.
 * @param source as the door saw it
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
