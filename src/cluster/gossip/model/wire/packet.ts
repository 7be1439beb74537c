import {
  allocateBytes,
  concatBytes,
  crc32,
  equalBytes,
  readUint32,
} from '../../../../lib/bytes.ts';
import { compressMessage, decompressBody } from './compression.ts';
import { type KeyRing, type SealVersion, seal, unseal } from './key-ring.ts';
import { wireLimits } from './limits.ts';
import { messageTypes } from './messages.ts';
import { labelHeader, splitLabel } from './stream.ts';

/** What a cluster agrees on before any message is read. */
export interface WireSettings {
  /** Keeps clusters on one network apart; empty: none. */
  readonly label: Uint8Array;
  /** Null: nothing is encrypted. */
  readonly keyRing: KeyRing | null;
  readonly sealVersion: SealVersion;
  /** Send compressed what that makes shorter. Compressed messages are always read. */
  readonly compress: boolean;
  /** 12 random bytes. */
  readonly makeNonce: () => Uint8Array;
}

/** Why a packet was dropped; counted by the machine. */
export type PacketProblem = 'label' | 'key' | 'checksum' | 'malformed';

/** Shorter messages gain too little from compression to be worth the work. */
const compressBytesMin = 256;
const checksumHeaderBytes = 5;

/** The messages of a packet, each with its type byte, compounds and wrappings opened. */
export function openPacket(
  packet: Uint8Array,
  settings: WireSettings,
): readonly Uint8Array[] | PacketProblem {
  const split = splitLabel(packet);
  if (typeof split === 'string') return 'malformed';
  if (!equalBytes(split.label, settings.label)) return 'label';
  let message: Uint8Array | undefined = split.rest;
  if (settings.keyRing !== null) message = unseal(settings.keyRing, message, settings.label);
  if (message === undefined) return 'key';
  if (message[0] === messageTypes.checksummed && message.length >= checksumHeaderBytes) {
    const body = message.subarray(checksumHeaderBytes);
    if (crc32(body) !== readUint32(message, 1)) return 'checksum';
    message = body;
  }
  const messages: Uint8Array[] = [];
  return unwrap(message, messages, 0) ? messages : 'malformed';
}

/** Collects what is inside; false when it is malformed or too much. */
function unwrap(message: Uint8Array, into: Uint8Array[], depth: number): boolean {
  const type = message[0];
  if (type === undefined || depth > wireLimits.wrapDepthMax) return false;
  if (type === messageTypes.compressed) {
    const inner = decompressBody(message.subarray(1), wireLimits.packetBytesMax);
    return inner !== undefined && unwrap(inner, into, depth + 1);
  }
  if (type === messageTypes.compound) {
    const parts = splitMessages(message.subarray(1));
    return parts?.every((part) => unwrap(part, into, depth + 1)) ?? false;
  }
  if (into.length >= wireLimits.packetMessagesMax) return false;
  into.push(message);
  return true;
}

/**
 * A packet that holds the message.
 * @param checksum for a reader of protocol version 5; left out of a sealed packet, whose tag proves more
 */
export function makePacket(
  message: Uint8Array,
  settings: WireSettings,
  checksum: boolean,
): Uint8Array {
  const { label, keyRing, compress } = settings;
  let body = compress && message.length >= compressBytesMin ? compressMessage(message) : message;
  if (keyRing !== null) {
    const { sealVersion: version, makeNonce } = settings;
    body = seal(keyRing, body, { version, nonce: makeNonce(), authData: label });
  } else if (checksum) {
    body = withChecksum(body);
  }
  return label.length === 0 ? body : concatBytes(labelHeader(label), body);
}

function withChecksum(body: Uint8Array): Uint8Array {
  const result = new Uint8Array(checksumHeaderBytes + body.length);
  const sum = crc32(body);
  result[0] = messageTypes.checksummed;
  for (let i = 1; i < checksumHeaderBytes; i++) result[i] = sum >>> (8 * (4 - i));
  result.set(body, checksumHeaderBytes);
  return result;
}

/** Type and number of messages. */
export const compoundHeaderBytes = 2;
/** Length of each message. */
export const compoundEntryBytes = 2;

/** Several messages, at most 255, as one. One message stays as it is. */
export function joinMessages(messages: readonly Uint8Array[]): Uint8Array {
  const [first] = messages;
  if (messages.length === 1 && first !== undefined) return first;
  let bytes = compoundHeaderBytes + compoundEntryBytes * messages.length;
  for (const { length } of messages) bytes += length;
  const result = allocateBytes(bytes);
  result[0] = messageTypes.compound;
  result[1] = messages.length;
  let at = compoundHeaderBytes + compoundEntryBytes * messages.length;
  messages.forEach((message, index) => {
    const entry = compoundHeaderBytes + compoundEntryBytes * index;
    result[entry] = message.length >>> 8;
    result[entry + 1] = message.length;
    result.set(message, at);
    at += message.length;
  });
  return result;
}

/** The messages of a compound, given without its type byte. A truncated end is left out, as Go does. */
function splitMessages(body: Uint8Array): readonly Uint8Array[] | undefined {
  const count = body[0];
  if (count === undefined || body.length < 1 + compoundEntryBytes * count) return undefined;
  const messages: Uint8Array[] = [];
  let at = 1 + compoundEntryBytes * count;
  for (let index = 0; index < count; index++) {
    const entry = 1 + compoundEntryBytes * index;
    const end = at + (((body[entry] ?? 0) << 8) | (body[entry + 1] ?? 0));
    if (end > body.length) break;
    messages.push(body.subarray(at, end));
    at = end;
  }
  return messages;
}
