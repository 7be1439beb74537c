import type { ApiRole } from '../../../accounts/model/roles.ts';
import type { CaState } from '../../pki/model/ca-rotation.ts';

/** What a node can be; the first node is all of it. */
export const nodeRoles = ['controller', 'worker', 'gateway', 'memory'] as const;
export type NodeRole = (typeof nodeRoles)[number];

/** What a person at a node's own command line may do in the cluster. */
export type LocalRole = ApiRole | 'none';

/** What a node that joins becomes, unless told otherwise. */
export const defaultRoles: readonly NodeRole[] = ['worker', 'memory'];
/** What a person at a node that joins may do, unless told otherwise. */
export const defaultLocalRole: LocalRole = 'submitter';

/** One node as the store keeps it (collection `nodes`, by id). Times are wall-clock ms since 1970. */
export interface NodeRecord {
  readonly id: string;
  /** Unique among the active nodes; a DNS label. */
  readonly name: string;
  /** The newest first: tasks that ask for one of them mean this node until an admin gives it to another. */
  readonly formerNames?: readonly string[];
  /** When it got a name that it had not had before; absent: when it joined. What is older is not its own. */
  readonly namedAt?: number;
  readonly roles: readonly NodeRole[];
  /** A removed identity never comes back: its certificates are refused at every door. */
  readonly state: 'active' | 'removed';
  /** Raw Ed25519 key, base64. */
  readonly identityPublicKey: string;
  /** Of its newest certificate, as `normalSerial` writes it. */
  readonly certificateSerial: string;
  readonly certificateNotAfter: number;
  /** Fingerprint of the CA that signed it; absent: of the first one. */
  readonly certificateCa?: string;
  /** It has come with it since it was issued; absent: no. */
  readonly isCertificateUsed?: boolean;
  /** IP addresses its certificate was asked for, without port. */
  readonly addresses: readonly string[];
  readonly joinedAt: number;
  readonly removedAt: number | null;
  /** It takes no new work; what runs there goes on. */
  readonly draining: boolean;
  readonly localRole: LocalRole;
  /** What people have written on it; absent: nothing. */
  readonly labels?: Readonly<Record<string, string>>;
}

/** The cluster as the store keeps it (collection `settings`, id `cluster`). */
export interface ClusterRecord extends Partial<CaState> {
  /** 32 hex characters, random. */
  readonly id: string;
  readonly name: string;
  /** Node names end in it: `nas.muster.internal`. Fixed by the CA's name constraints. */
  readonly domain: string;
  readonly createdAt: number;
  /** SHA-256 of the certificate (DER) of the CA that signs, lower-case hex. */
  readonly caFingerprint: string;
}
