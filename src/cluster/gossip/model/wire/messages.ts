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

/** Where the answer to a ping goes; older nodes send none and are answered where they sent from. */
const source = {
  sourceAddr: optional(bytes),
  sourcePort: optional(uint16),
  sourceNode: optional(text),
};

/** "Are you there, `node`?" */
export const ping = struct({ seqNo: uint32, node: text, ...source });
export type Ping = Infer<typeof ping>;

/** "Ask `node` for me." */
export const indirectPing = struct({
  seqNo: uint32,
  target: bytes,
  port: uint16,
  node: text,
  nack: boolean,
  ...source,
});
export type IndirectPing = Infer<typeof indirectPing>;

/** The answer to a ping. Serf sends its network coordinate as payload. */
export const ack = struct({ seqNo: uint32, payload: bytes });
export type Ack = Infer<typeof ack>;

/** "I asked for you and heard nothing": the one who asked is well connected. */
export const nack = struct({ seqNo: uint32 });

/** "`from` suspects `node`" or "`from` calls `node` dead"; a node that calls itself dead has left. */
export const accusation = struct({ incarnation: uint32, node: text, from: text });
export type Accusation = Infer<typeof accusation>;

/**
 * "`node` is alive at this address." `vsn`: least, greatest and current version of the protocol, then
 * of the layer above.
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

/** What comes first in an exchange of states. */
export const pushPullHeader = struct({ nodes: uint53, userStateLen: uint53, join: boolean });
export type PushPullHeader = Infer<typeof pushPullHeader>;

/** One node in an exchange of states. */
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

/** What comes first in a message of the layer above that travels on a stream. */
export const userMessageHeader = struct({ userMsgLen: uint53 });

/** Why a stream was refused. */
export const errorMessage = struct({ error: text });

/** Compressed bytes; the only algorithm is 0, LZW. */
export const compressed = struct({ algo: uint8, buf: bytes });

/** Node names, as filters of queries carry them. */
export const texts = list(text);

/** First byte of every memberlist message. */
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
  /** Not a message of its own: a label comes first in its packet or stream. */
  labelled: 244,
} as const;
