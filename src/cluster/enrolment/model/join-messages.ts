import { limits } from '../../../lib/limits.ts';
import { type Static, Type } from '../../../lib/schema.ts';
import { gossipKeyPattern } from '../../gossip/model/wire/key-ring.ts';
import { codeIdBytes, codeSecretBytes } from './join-code.ts';

/**
 * What travels when a node joins, as bodies and answers of the HTTPS door. Snake case because it is
 * wire data. Joining by code: `/ca.pem` is fetched unverified and compared with the fingerprint in the
 * code, then `JoinByCode` is answered with `JoinAnswer`. Joining by approval: `JoinByApproval` →
 * `JoinOffer`, unverified; then, on connections verified with the CA of the offer, `JoinReveal`, and
 * `JoinPoll` → `JoinProgress` until it is decided.
 */

const hex = (bytes: number, description: string) =>
  Type.String({ pattern: `^[0-9a-f]{${2 * bytes}}$`, description });
const pem = (description: string) => Type.String({ minLength: 1, maxLength: 8192, description });
const text = (max: number) => Type.String({ minLength: 1, maxLength: max });
const ServerAddress = Type.String({ maxLength: 262, description: 'host:port' });

const application = {
  name: Type.String({
    maxLength: 255,
    description: 'what the machine calls itself; the controller cleans it and makes it unique',
  }),
  identity_public_key: Type.String({
    pattern: '^[A-Za-z0-9+/]{43}=$',
    description: 'raw Ed25519 key, base64',
  }),
  certificate_request: pem('PKCS#10, signed by the TLS key of the node'),
  addresses: Type.Array(Type.String({ maxLength: 45 }), {
    maxItems: limits.nodeAddressesMax,
    description: 'IP addresses of the node',
  }),
  signature: Type.String({
    pattern: '^[A-Za-z0-9+/]{86}==$',
    description: 'by the identity key, of request digest, name and addresses; base64',
  }),
};

/** What every joining node shows of itself. */
export const JoinApplication = Type.Object(application);
export type JoinApplication = Static<typeof JoinApplication>;

/** An application with the proof that its sender was invited. */
export const JoinByCode = Type.Object({
  ...application,
  code_id: hex(codeIdBytes, 'from the join code'),
  secret: hex(codeSecretBytes, 'from the join code'),
});
export type JoinByCode = Static<typeof JoinByCode>;

/** An application that a person will decide on. */
export const JoinByApproval = Type.Object({
  ...application,
  commitment: hex(32, 'SHA-256 of the nonce that JoinReveal will show'),
});
export type JoinByApproval = Static<typeof JoinByApproval>;

const ClusterName = Type.Object({ id: text(64), name: text(64), domain: text(253) });

/** What the controller shows of itself, once the node has committed to its nonce. */
export const JoinOffer = Type.Object({
  request_id: hex(16, 'names the request from here on'),
  nonce: hex(32, 'random, of the controller'),
  ca_pem: pem('certificate of the cluster CA'),
  cluster: ClusterName,
  expires_in_ms: Type.Integer({ minimum: 0, maximum: 3_600_000 }),
  time_ms: Type.Number({ description: 'wall clock of the controller, ms since 1970' }),
});
export type JoinOffer = Static<typeof JoinOffer>;

/** Opens the commitment; from then on the nonce also proves that the request is the node's own. */
export const JoinReveal = Type.Object({
  request_id: hex(16, 'from the offer'),
  nonce: hex(32, 'random, of the node'),
});
export type JoinReveal = Static<typeof JoinReveal>;

/** Asks how it stands, and waits for a while. */
export const JoinPoll = Type.Object({
  ...JoinReveal.properties,
  wait_ms: Type.Integer({ minimum: 0, maximum: 60_000, description: 'answer after this at last' }),
});
export type JoinPoll = Static<typeof JoinPoll>;

/** How a member without a link, since its certificate does not hold, asks for the next one. */
export const MemberRenewal = Type.Object({
  node_id: text(64),
  csr_pem: pem('PKCS#10, signed by the TLS key of the node'),
  signature: Type.String({
    ...application.signature,
    description: 'by the identity key, of the request digest; base64',
  }),
});
export type MemberRenewal = Static<typeof MemberRenewal>;

export const MemberRenewed = Type.Object({ certificate_pem: pem('certificate of the node') });
export type MemberRenewed = Static<typeof MemberRenewed>;

/** Where a controller is reached, as `host:port` of its doors. */
export const ControllerAddress = Type.Object({
  node_id: text(64),
  link: ServerAddress,
  https: ServerAddress,
  gossip: Type.Optional(ServerAddress),
});
export type ControllerAddress = Static<typeof ControllerAddress>;

const Role = Type.Union([
  Type.Literal('controller'),
  Type.Literal('worker'),
  Type.Literal('gateway'),
  Type.Literal('memory'),
]);

/** A key of Serf, 16, 24 or 32 bytes in base64; empty: gossip is not encrypted. */
const GossipKey = Type.String({ pattern: gossipKeyPattern });
/** Keys of one ring; as many as a ring of Serf holds. */
const gossipKeysMax = 16;

/** A CA that signed before the one of now. */
const EarlierCa = Type.Object({
  ca_pem: pem('its certificate'),
  link_pem: Type.Union([pem('signed by it, for the key of the CA after it'), Type.Null()]),
  is_trusted: Type.Boolean({ description: 'what it signed still counts' }),
});
type EarlierCa = Static<typeof EarlierCa>;

/** What changes in the life of a cluster, and every member must know: also sent over the link. */
export const ClusterFacts = Type.Object({
  ca_pem: Type.Optional(pem('certificate of the CA that signs now')),
  former_cas: Type.Optional(Type.Array(EarlierCa, { maxItems: limits.formerCasMax })),
  controllers: Type.Array(ControllerAddress, { maxItems: 64 }),
  gossip_key: GossipKey,
  /** Understood, but not used for sending: while the key is being changed. */
  other_gossip_keys: Type.Optional(Type.Array(GossipKey, { maxItems: gossipKeysMax - 1 })),
  /** Ids of those that were members: their certificates may hold, and mean nothing. */
  removed_nodes: Type.Optional(Type.Array(text(64), { maxItems: limits.removedNodesToldMax })),
});
export type ClusterFacts = Static<typeof ClusterFacts>;

/** All that makes a machine a member. Holds the gossip key: only for verified connections. */
export const JoinAnswer = Type.Object({
  ...ClusterFacts.properties,
  certificate_pem: pem('certificate of the node, and what leads to a CA that others may know'),
  ca_pem: pem('certificate of the cluster CA'),
  cluster: ClusterName,
  node: Type.Object({
    id: text(64),
    name: text(limits.nodeNameLengthMax),
    roles: Type.Array(Role),
  }),
});
export type JoinAnswer = Static<typeof JoinAnswer>;

/** How it stands with a request. */
export const JoinProgress = Type.Union([
  Type.Object({ state: Type.Literal('waiting') }),
  Type.Object({ state: Type.Literal('denied') }),
  Type.Object({ state: Type.Literal('expired') }),
  Type.Object({ state: Type.Literal('approved'), answer: JoinAnswer }),
]);
export type JoinProgress = Static<typeof JoinProgress>;

/** How long a machine waits for its approval. */
export const joinRequestMs = 10 * 60 * 1000;
/** Ms. A machine that has not asked for so long is not shown until it does: it may be gone. */
export const joinSilenceMs = 15_000;

/** Where a request for approval stands. */
export type JoinRequestState = 'opened' | 'revealed' | 'approved' | 'denied' | 'expired';

/** From each state, the states that may follow, with what makes it happen. */
export const joinRequestTransitions: Readonly<
  Record<JoinRequestState, Readonly<Partial<Record<JoinRequestState, string>>>>
> = {
  opened: {
    revealed: 'the node showed the nonce that it had committed to',
    denied: 'a person denied it',
    expired: 'ten minutes passed, or the CA was replaced',
  },
  revealed: {
    approved: 'a person compared the six digits and approved it',
    denied: 'a person denied it',
    expired: 'ten minutes passed, or the CA was replaced',
  },
  approved: {},
  denied: {},
  expired: {},
};
