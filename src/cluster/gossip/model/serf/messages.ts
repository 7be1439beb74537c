import type { Versions } from '../swim/member.ts';
import {
  boolean,
  bytes,
  dictionary,
  float,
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

/** First byte of every Serf message, inside memberlist's user messages. */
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

/** "`node` means to be in, as of this time." */
export const joinIntent = struct({ lTime: uint53, node: text });
export type JoinIntent = Infer<typeof joinIntent>;

/** "`node` means to go", or is sent away; `prune`: and shall be forgotten. */
export const leaveIntent = struct({ lTime: uint53, node: text, prune: boolean });
export type LeaveIntent = Infer<typeof leaveIntent>;

/** What Serf adds to an exchange of states. */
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

/** An event of the users' own. */
export const userEvent = struct(
  { lTime: uint53, name: text, payload: bytes, canCoalesce: boolean },
  { canCoalesce: 'CC' },
);
export type UserEventMessage = Infer<typeof userEvent>;

/** A question to many. `timeout` is in nanoseconds. */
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

/** The receipt of a query (flag `ack`), or the answer to it. */
export const queryResponse = struct(
  { lTime: uint53, id: uint32, from: text, flags: uint32, payload: bytes },
  { id: 'ID' },
);
export type QueryResponseMessage = Infer<typeof queryResponse>;

/** Comes before a message that is to be passed on to `destAddr`. */
export const relayHeader = struct({
  destAddr: struct({ ip: bytes, port: uint16, zone: text }, { ip: 'IP' }),
  destName: text,
});

/** A filter of a query: the tag must match the regular expression. */
export const tagFilter = struct({ tag: text, expr: text });

/** What a node believes of another one whose name is contested. */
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

/** Versions under Serf's names. */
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

/** Asks to install, use or remove a key. */
export const keyRequest = struct({ key: bytes });

/** How that went; `keys` (base64) only for lists. */
export const keyResponse = struct({
  result: boolean,
  message: text,
  keys: list(text),
  primaryKey: text,
});

/** A position in the network's delay space (Vivaldi), in seconds. */
export const coordinateRecord = struct({
  vec: list(float),
  error: float,
  adjustment: float,
  height: float,
});
