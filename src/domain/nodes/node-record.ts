/** The stored records of nodes and of the cluster. */

import type { OutboundCause } from '../../lib/reach.ts';
import type { CaState } from '../cluster/ca-rotation.ts';
import type { NodeRole } from './node-roles.ts';

/** Default roles of a joining node. */
export const defaultRoles: readonly NodeRole[] = ['worker', 'memory'];

/** A node in the store (collection `nodes`, keyed by id). Times are in Unix ms. */
export interface NodeRecord {
  readonly id: string;
  /** A DNS label that is unique among active nodes. */
  readonly name: string;
  /**
   * Previous names, newest first. Tasks can still select this node by a previous name, until an
   * admin gives that name to another node.
   */
  readonly formerNames?: readonly string[];
  readonly roles: readonly NodeRole[];
  /** Removal is permanent: every endpoint rejects a removed node's certificates. */
  readonly state: 'active' | 'removed';
  /** Raw Ed25519 public key, in base64. */
  readonly identityPublicKey: string;
  /** Serial number of the node's newest certificate, in the format of `normalSerial`. */
  readonly certificateSerial: string;
  readonly certificateNotAfter: number;
  /** Fingerprint of the CA that signed the certificate. Absent means the cluster's first CA. */
  readonly certificateCa?: string;
  /** Whether the node has presented that certificate since it was issued. Absent means false. */
  readonly isCertificateUsed?: boolean;
  /** The IP addresses requested for the certificate, without ports. */
  readonly addresses: readonly string[];
  readonly joinedAt: number;
  readonly removedAt: number | null;
  /** A draining node accepts no new work, but its running work continues. */
  readonly draining: boolean;
  /** Set only by an admin, never from a node's own reports. Absent means that the node is trusted. */
  readonly isUntrusted?: boolean;
  /** Absent for a managed node. It is never cleared, and every untrusted node and pool worker has it. */
  readonly isLent?: boolean;
  /** Why the node is outbound-only. Absent if it accepts connections. */
  readonly outbound?: OutboundCause | undefined;
  /** True if the node has always been outbound-only, so that its removal needs no key rotation. */
  readonly hasNoGossipKey?: boolean;
  /**
   * True for an ephemeral worker. Its certificate is valid only for clients, which other nodes grant
   * nothing, so its removal needs no revocation.
   */
  readonly isEphemeral?: boolean;
  /** The id of the pool worker that this node is. It comes from the join code. */
  readonly poolWorker?: string;
  /** User-assigned labels. Absent if there are none. */
  readonly labels?: Readonly<Record<string, string>>;
  /** Set by an admin for policies, in a unit of the admin's choice. Absent if there is none. */
  readonly price?: number | undefined;
}

/**
 * Whether a node may hold the keys of custom certificates and assert a signed-in user. A controller always
 * may, because it has all of the cluster's keys.
 */
export function isGateway({ roles, isLent }: Pick<NodeRecord, 'roles' | 'isLent'>): boolean {
  return !isLent && (roles.includes('gateway') || roles.includes('controller'));
}

/** The cluster in the store (collection `settings`, id `cluster`). */
export interface ClusterRecord extends Partial<CaState> {
  /** 32 hex characters, random. */
  readonly id: string;
  readonly name: string;
  /** DNS suffix of node names, as in `nas.muster.internal`. Fixed by the CA's name constraints. */
  readonly domain: string;
  readonly createdAt: number;
  /** SHA-256 of the active CA's certificate (DER), in lower-case hex. */
  readonly caFingerprint: string;
}
