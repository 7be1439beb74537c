/**
 * Request and response bodies of the HTTPS join protocol. Fields use snake case, like all wire
 * data.
 *
 * Joining by code: the node fetches `/ca.pem` without verification and compares it with the
 * fingerprint in the code. It then sends `JoinByCode` and receives `JoinAnswer`.
 *
 * Joining by approval: the node sends `JoinByApproval` and receives `JoinOffer` without
 * verification. On connections verified with the offered CA, it then sends `JoinReveal`, and
 * repeats `JoinPoll` (which returns `JoinProgress`) until the request is decided.
 */

import { type OutboundCause, outboundCauses } from '../../lib/reach.ts';
import { type Static, Type } from '../../lib/schema.ts';
import { gossipKeyPattern } from './gossip-key.ts';
import { codeAddressesMax, codeIdBytes, codeSecretBytes } from './join-code.ts';
import { clusterLimits } from './limits.ts';

const hex = (bytes: number, description: string) =>
  Type.String({ pattern: `^[0-9a-f]{${2 * bytes}}$`, description });
const pem = (description: string) => Type.String({ minLength: 1, maxLength: 8192, description });
/** The certificates of all of a node's processes. A CA rotation can double them, and adds the chain. */
const nodeCertificates = (description: string) => ({ ...pem(description), maxLength: 32_768 });
const text = (max: number) => Type.String({ minLength: 1, maxLength: max });
const ServerAddress = Type.String({ maxLength: 262, description: 'host:port' });

const Outbound = Type.Enum([...outboundCauses], { description: 'why the node is outbound-only' });

const application = {
  // Optional, so that its absence is reported as a version mismatch instead of a malformed request.
  link_version: Type.Optional(
    Type.Integer({
      minimum: 1,
      description: 'version of the control link; must be one that the controller accepts',
    }),
  ),
  outbound: Type.Optional(Outbound),
  ephemeral: Type.Optional(
    Type.Boolean({ description: 'whether the cluster forgets the node when it stops' }),
  ),
  dial_back: Type.Optional(
    Type.Object(
      {
        port: Type.Integer({ minimum: 1, maximum: 65_535 }),
        token: hex(16, 'random value with which the listener on that port replies'),
      },
      { description: 'requests a test of whether the node accepts connections' },
    ),
  ),
  name: Type.String({
    maxLength: 255,
    description: 'requested node name; the controller sanitises it and makes it unique',
  }),
  identity_public_key: Type.String({
    pattern: '^[A-Za-z0-9+/]{43}=$',
    description: 'raw Ed25519 key, base64',
  }),
  certificate_request: pem('PKCS#10 request, signed with the TLS key of the node'),
  addresses: Type.Array(Type.String({ maxLength: 45 }), {
    maxItems: clusterLimits.nodeAddressesMax,
    description: 'IP addresses of the node',
  }),
  signature: Type.String({
    pattern: '^[A-Za-z0-9+/]{86}==$',
    description:
      'base64 signature of the request digest, name and addresses, made with the identity key',
  }),
};

/** Fields that every joining node sends. */
export const JoinApplication = Type.Object(application);
export type JoinApplication = Static<typeof JoinApplication>;

/** An application with the credentials from a join code. */
export const JoinByCode = Type.Object({
  ...application,
  code_id: hex(codeIdBytes, 'from the join code'),
  secret: hex(codeSecretBytes, 'from the join code'),
});
export type JoinByCode = Static<typeof JoinByCode>;

/** An application that needs admin approval. */
export const JoinByApproval = Type.Object({
  ...application,
  commitment: hex(32, 'SHA-256 of the nonce that `POST /join/requests/{id}/reveal` will reveal'),
});
export type JoinByApproval = Static<typeof JoinByApproval>;

const ClusterName = Type.Object({ id: text(64), name: text(64), domain: text(253) });

/** The controller's response to `JoinByApproval`. */
export const JoinOffer = Type.Object({
  request_id: hex(16, 'id of the join request'),
  nonce: hex(32, 'random nonce of the controller'),
  ca_pem: pem('certificate of the cluster CA'),
  cluster: ClusterName,
  expires_in_ms: Type.Integer({ minimum: 0, maximum: 3_600_000 }),
  time_ms: Type.Number({ description: 'wall clock of the controller, ms since 1970' }),
});
export type JoinOffer = Static<typeof JoinOffer>;

/**
 * Reveals the nonce whose hash the node sent in `JoinByApproval`. From then on, the nonce also
 * authenticates the node's polls.
 */
export const JoinReveal = Type.Object({
  request_id: hex(16, 'from the offer'),
  nonce: hex(32, 'random nonce of the node'),
});
export type JoinReveal = Static<typeof JoinReveal>;

/** A long poll for the state of a request. */
export const JoinPoll = Type.Object({
  ...JoinReveal.properties,
  wait_ms: Type.Integer({ minimum: 0, maximum: 60_000, description: 'maximum time to wait' }),
});
export type JoinPoll = Static<typeof JoinPoll>;

/**
 * Renewal request from a node that cannot open a control link because its certificate is not
 * valid.
 */
export const NodeRenewal = Type.Object({
  node_id: text(64),
  csr_pem: pem('PKCS#10 request, signed with the TLS key of the node'),
  signature: Type.String({
    ...application.signature,
    description: 'base64 signature of the request digest, made with the identity key',
  }),
});
export type NodeRenewal = Static<typeof NodeRenewal>;

export const NodeRenewed = Type.Object({
  certificate_pem: nodeCertificates('certificates of the node’s processes'),
});
export type NodeRenewed = Static<typeof NodeRenewed>;

/** The listening addresses of a controller, as `host:port`. */
export const ControllerAddress = Type.Object({
  node_id: text(64),
  link: ServerAddress,
  https: ServerAddress,
  gossip: Type.Optional(ServerAddress),
  /** Further addresses of the HTTPS port: those in `advertise`, then those of other interfaces. */
  other_https: Type.Optional(Type.Array(ServerAddress, { maxItems: codeAddressesMax - 1 })),
  /** The node's name, for error messages. */
  name: Type.Optional(text(64)),
});
export type ControllerAddress = Static<typeof ControllerAddress>;

const Role = Type.Union([
  Type.Literal('controller'),
  Type.Literal('worker'),
  Type.Literal('gateway'),
  Type.Literal('memory'),
]);

/** A Serf key of 16, 24 or 32 bytes in base64. Empty if gossip is not encrypted. */
const GossipKey = Type.String({ pattern: gossipKeyPattern });
/** Capacity of a Serf keyring. */
const gossipKeysMax = 16;

/** A previous CA of the cluster. */
const EarlierCa = Type.Object({
  ca_pem: pem('certificate of the previous CA'),
  link_pem: Type.Union([
    pem('cross-certificate that the previous CA signed for its successor'),
    Type.Null(),
  ]),
  is_trusted: Type.Boolean({
    description: 'whether certificates from the previous CA are still trusted',
  }),
});
type EarlierCa = Static<typeof EarlierCa>;

/**
 * Cluster settings that can change and that every node needs. Also sent over the control link.
 */
export const ClusterFacts = Type.Object({
  ca_pem: Type.Optional(pem('certificate of the current CA')),
  former_cas: Type.Optional(Type.Array(EarlierCa, { maxItems: clusterLimits.formerCasMax })),
  controllers: Type.Array(ControllerAddress, { maxItems: 64 }),
  /** Orders the versions of `controllers`. See `ControllerSet`. Absent means 0 and 0. */
  controllers_version: Type.Optional(
    Type.Object({
      generation: Type.Integer({ minimum: 0 }),
      revision: Type.Integer({ minimum: 0 }),
    }),
  ),
  /** Empty for an outbound-only node. */
  gossip_key: GossipKey,
  /** Present if the receiving node is outbound-only. */
  outbound: Type.Optional(Outbound),
  /** Present if the receiving node is lent. Its absence never makes a machine managed. */
  lent: Type.Optional(Type.Boolean()),
  /** Keys that are accepted but not used for sending, during a key rotation. */
  other_gossip_keys: Type.Optional(Type.Array(GossipKey, { maxItems: gossipKeysMax - 1 })),
  /** Ids of removed nodes. Their certificates must be rejected even if they have not expired. */
  removed_nodes: Type.Optional(
    Type.Array(text(64), { maxItems: clusterLimits.removedNodesSentMax }),
  ),
  /** Ids of untrusted nodes, which get no tunnels to replicas and no copies of memory regions. */
  untrusted_nodes: Type.Optional(Type.Array(text(64), { maxItems: clusterLimits.nodesMax })),
});
export type ClusterFacts = Static<typeof ClusterFacts>;

/** The facts that one node may have. An outbound-only node gets no gossip key. */
export function factsFor(
  {
    outbound,
    isLent,
  }: { readonly outbound?: OutboundCause | undefined; readonly isLent?: boolean },
  common: ClusterFacts,
): ClusterFacts {
  const facts = isLent ? { ...common, lent: true } : common;
  return outbound ? { ...facts, gossip_key: '', other_gossip_keys: [], outbound } : facts;
}

/**
 * The response to a successful join, which the node stores as its membership. It contains the
 * gossip key, so send it only on verified connections.
 */
export const JoinAnswer = Type.Object({
  ...ClusterFacts.properties,
  certificate_pem: nodeCertificates(
    'certificates of the node’s processes, followed by the chain to previous CAs that peers may trust',
  ),
  ca_pem: pem('certificate of the cluster CA'),
  /** The local address from which the node joined. Gossip prefers it to the node's other addresses. */
  joined_from: Type.Optional(Type.String({ maxLength: 45 })),
  /** The address through which the node joined. The node itself adds it. */
  joined_through: Type.Optional(ServerAddress),
  cluster: ClusterName,
  node: Type.Object({
    id: text(64),
    name: text(clusterLimits.nodeNameLengthMax),
    roles: Type.Array(Role),
  }),
});
export type JoinAnswer = Static<typeof JoinAnswer>;

/** The response to `JoinPoll`. */
export const JoinProgress = Type.Union([
  Type.Object({ state: Type.Literal('waiting') }),
  Type.Object({ state: Type.Literal('denied') }),
  Type.Object({ state: Type.Literal('expired') }),
  Type.Object({ state: Type.Literal('approved'), answer: JoinAnswer }),
]);
export type JoinProgress = Static<typeof JoinProgress>;

/** How long a join request waits for approval. */
export const joinRequestMs = 10 * 60 * 1000;
/**
 * A request is hidden while its node has not polled for this many ms, because the node may be gone.
 */
export const joinSilenceMs = 15_000;

/** State of a request to join by approval. */
export type JoinRequestState = 'opened' | 'revealed' | 'approved' | 'denied' | 'expired';

/** The allowed transitions from each state, with the cause of each. */
export const joinRequestTransitions: Readonly<
  Record<JoinRequestState, Readonly<Partial<Record<JoinRequestState, string>>>>
> = {
  opened: {
    revealed: 'the node revealed the nonce that it had committed to',
    denied: 'an admin denied the request',
    expired: 'ten minutes passed, or the CA was rotated',
  },
  revealed: {
    approved: 'an admin compared the six digits and approved the request',
    denied: 'an admin denied the request',
    expired: 'ten minutes passed, or the CA was rotated',
  },
  approved: {},
  denied: {},
  expired: {},
};
