/** Wire formats of Serf's messages. */
import type { Versions } from '../swim/member.ts';
import {
  boolean,
  bytes,
  dictionary,
  type Infer,
  int53,
  list,
  sparseList,
  struct,
  text,
  uint8,
  uint16,
  uint32,
  uint53,
} from '../wire/struct.ts';

/** The type byte that starts each Serf message inside a memberlist user message. */
export const serfTypes = {
  leave: 0,
  join: 1,
  pushPull: 2,
  userEvent: 3,
  query: 4,
  queryResponse: 5,
  conflictResponse: 6,
  keyRequest: 7,
  keyResponse: 8,
  relay: 9,
} as const;

/** Flags of queries and responses. */
export const queryFlags = { ack: 1, noBroadcast: 2 } as const;

/**
 * Announces that `node` is deliberately joining the cluster. `lTime` is a logical timestamp
 * (Lamport time).
 */
export const joinIntent = struct({ lTime: uint53, node: text });
export type JoinIntent = Infer<typeof joinIntent>;

/**
 * Announces that `node` is leaving, or that an operator has marked it as having left. With `prune`,
 * the node is also removed from the member list.
 */
export const leaveIntent = struct({ lTime: uint53, node: text, prune: boolean });
export type LeaveIntent = Infer<typeof leaveIntent>;

/** Serf's part of the state that two nodes swap in a push/pull (a full state sync over TCP). */
export const serfState = struct({
  lTime: uint53,
  statusLTimes: dictionary(uint53),
  leftMembers: list(text),
  eventLTime: uint53,
  events: sparseList(
    struct({ lTime: uint53, events: list(struct({ name: text, payload: bytes })) }),
  ),
  queryLTime: uint53,
});

/** An application-defined event. */
export const userEvent = struct(
  { lTime: uint53, name: text, payload: bytes, canCoalesce: boolean },
  { canCoalesce: 'CC' },
);
export type UserEventMessage = Infer<typeof userEvent>;

/** A request broadcast to the cluster. `timeout` is in nanoseconds. */
export const query = struct(
  {
    lTime: uint53,
    id: uint32,
    addr: bytes,
    port: uint16,
    sourceNode: text,
    filters: list(bytes),
    flags: uint32,
    relayFactor: uint8,
    timeout: int53,
    name: text,
    payload: bytes,
  },
  { id: 'ID' },
);
export type QueryMessage = Infer<typeof query>;

/** A response to a query, or an acknowledgement if the `ack` flag is set. */
export const queryResponse = struct(
  { lTime: uint53, id: uint32, from: text, flags: uint32, payload: bytes },
  { id: 'ID' },
);
export type QueryResponseMessage = Infer<typeof queryResponse>;

/** Precedes a message that the recipient should forward to `destAddr`. */
export const relayHeader = struct({
  destAddr: struct({ ip: bytes, port: uint16, zone: text }, { ip: 'IP' }),
  destName: text,
});

/** A query filter: the tag's value must match the regular expression. */
export const tagFilter = struct({ tag: text, expr: text });

/**
 * A member record. A node sends it in response to a query that asks which address owns a disputed
 * name.
 */
export const memberRecord = struct({
  name: text,
  addr: bytes,
  port: uint16,
  tags: dictionary(text),
  status: uint8,
  protocolMin: uint8,
  protocolMax: uint8,
  protocolCur: uint8,
  delegateMin: uint8,
  delegateMax: uint8,
  delegateCur: uint8,
});

/** Converts protocol versions to Serf's field names. */
export function versionFields({ pMin, pMax, pCur, dMin, dMax, dCur }: Versions) {
  return {
    protocolMin: pMin,
    protocolMax: pMax,
    protocolCur: pCur,
    delegateMin: dMin,
    delegateMax: dMax,
    delegateCur: dCur,
  };
}

/** A request to install, use or remove a key. */
export const keyRequest = struct({ key: bytes });

/** The response to a key request. `keys` (base64) is set only for `list-keys`. */
export const keyResponse = struct({
  result: boolean,
  message: text,
  keys: list(text),
  primaryKey: text,
});
