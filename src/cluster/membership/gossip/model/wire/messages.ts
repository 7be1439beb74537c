/** Wire formats of memberlist's messages. */
import {
  boolean,
  bytes,
  type Infer,
  list,
  optional,
  struct,
  text,
  uint8,
  uint16,
  uint32,
  uint53,
} from './struct.ts';

/**
 * The reply address of a ping. Older nodes omit it, and the ack then goes to the packet's source.
 */
const source = {
  sourceAddr: optional(bytes),
  sourcePort: optional(uint16),
  sourceNode: optional(text),
};

/** A ping that checks whether `node` is alive. */
export const ping = struct({ seqNo: uint32, node: text, ...source });
export type Ping = Infer<typeof ping>;

/**
 * Asks the recipient to ping `node` on the sender's behalf, after the sender's own ping has timed
 * out.
 */
export const indirectPing = struct({
  seqNo: uint32,
  target: bytes,
  port: uint16,
  node: text,
  nack: boolean,
  ...source,
});
export type IndirectPing = Infer<typeof indirectPing>;

/**
 * The response to a ping. Serf agents send their network coordinate as the payload. Muster ignores
 * it and sends an empty payload, as an agent with `disable_coordinates` does.
 */
export const ack = struct({ seqNo: uint32, payload: bytes });
export type Ack = Infer<typeof ack>;

/**
 * Sent to the requester of an indirect ping when the target did not respond. Receiving it shows the
 * requester that its own connectivity works.
 */
export const nack = struct({ seqNo: uint32 });

/**
 * The body of suspect and dead messages, in which the node `from` reports that `node` may have
 * failed or is dead. A dead message with `from` equal to `node` means that the node is leaving
 * gracefully.
 */
export const accusation = struct({ incarnation: uint32, node: text, from: text });
export type Accusation = Infer<typeof accusation>;

/**
 * Announces that `node` is alive at an address. `vsn` holds the minimum, maximum and current
 * versions of the memberlist protocol, followed by those of the Serf protocol.
 */
export const alive = struct({
  incarnation: uint32,
  node: text,
  addr: bytes,
  port: uint16,
  meta: bytes,
  vsn: bytes,
});
export type Alive = Infer<typeof alive>;

/** The header of the message in which a node sends its full state to a peer (push/pull). */
export const pushPullHeader = struct({ nodes: uint53, userStateLen: uint53, join: boolean });
export type PushPullHeader = Infer<typeof pushPullHeader>;

/** One member's state in a full state sync (push/pull). */
export const nodeState = struct({
  name: text,
  addr: bytes,
  port: uint16,
  meta: bytes,
  incarnation: uint32,
  state: uint8,
  vsn: bytes,
});
export type NodeState = Infer<typeof nodeState>;

/** The header of a message from the layer above (Serf) that is sent over TCP. */
export const userMessageHeader = struct({ userMsgLen: uint53 });

/** The reason for rejecting a stream. */
export const errorMessage = struct({ error: text });

/** A compressed message. The only algorithm is 0 (LZW). */
export const compressed = struct({ algo: uint8, buf: bytes });

/** The node names in a query filter. */
export const texts = list(text);

/** The type byte that starts each memberlist message. */
export const messageTypes = {
  ping: 0,
  indirectPing: 1,
  ack: 2,
  suspect: 3,
  alive: 4,
  dead: 5,
  pushPull: 6,
  compound: 7,
  user: 8,
  compressed: 9,
  encrypted: 10,
  nack: 11,
  checksummed: 12,
  error: 13,
  /** Marks the label header at the start of a packet or stream. It is not a message type. */
  labelled: 244,
} as const;
