/**
 * Framing of memberlist's UDP packets: the cluster label, encryption, checksum, compression and
 * compound messages (several messages in one packet).
 */

import { crc32 } from 'node:zlib';
import { allocateBytes, concatBytes, equalBytes, readUint32 } from '../../../../../lib/bytes.ts';
import { compressMessage, decompressBody } from './compression.ts';
import { decryptPayload, encryptPayload } from './key-ring.ts';
import { wireLimits } from './limits.ts';
import { messageTypes } from './messages.ts';
import type { WireSettings } from './settings.ts';
import { labelHeader, splitLabel } from './stream.ts';

/** The reason for dropping a packet. The SWIM layer has a counter for each. */
export type PacketDropReason = 'label' | 'key' | 'checksum' | 'malformed';

/** Shorter messages are not worth compressing. */
const compressBytesMin = 256;
const checksumHeaderBytes = 5;

/**
 * Unwraps a packet into its messages, each with its type byte, or returns the reason for dropping
 * it.
 */
export function openPacket(
  packet: Uint8Array,
  settings: WireSettings,
): readonly Uint8Array[] | PacketDropReason {
  const split = splitLabel(packet);
  if (typeof split === 'string') return 'malformed';
  if (!equalBytes(split.label, settings.label)) return 'label';
  let message: Uint8Array | undefined = split.rest;
  if (settings.keyRing !== null)
    message = decryptPayload(settings.keyRing, message, settings.label);
  if (message === undefined) return 'key';
  if (message[0] === messageTypes.checksummed && message.length >= checksumHeaderBytes) {
    const body = message.subarray(checksumHeaderBytes);
    if (crc32(body) !== readUint32(message, 1)) return 'checksum';
    message = body;
  }
  const messages: Uint8Array[] = [];
  return unwrap(message, messages, 0) ? messages : 'malformed';
}

/**
 * Recursively collects the inner messages. Returns false if they are malformed or exceed a limit.
 */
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
 * Frames a message as a packet.
 * @param checksum Adds a CRC (protocol version 5). Ignored with encryption, because the GCM tag
 *   already detects corruption.
 */
export function makePacket(
  message: Uint8Array,
  settings: WireSettings,
  checksum: boolean,
): Uint8Array {
  const { label, keyRing, compress } = settings;
  let body = compress && message.length >= compressBytesMin ? compressMessage(message) : message;
  if (keyRing !== null) {
    const { encryptionVersion: version, makeNonce } = settings;
    body = encryptPayload(keyRing, body, { version, nonce: makeNonce(), authData: label });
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

/** Size of a compound message's header: the type and the message count. */
export const compoundHeaderBytes = 2;
/** Size of each length field in a compound message. */
export const compoundEntryBytes = 2;

/** Combines up to 255 messages into a compound message. A single message is returned unchanged. */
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

/**
 * Splits a compound body (without the type byte). Drops truncated trailing messages, as memberlist
 * does.
 */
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
