/** Encodes, signs, decodes and verifies beacon datagrams. */

import { announcedMsMax, announcedMsMin } from '../../../../domain/cluster/beacon-timing.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { nodeIdOfKey } from '../../../../domain/nodes/node-id.ts';
import { concatBytes, equalBytes, fromHex, toHex } from '../../../../lib/bytes.ts';
import { ipToBytes } from '../../../../lib/ip-address.ts';
import {
  canonicalJson,
  hexField,
  integerField,
  isList,
  isObject,
  type Json,
  type JsonObject,
  listField,
  numberField,
  parseJson,
  textField,
} from './canonical-json.ts';
import {
  type BeaconGpu,
  type BeaconMessage,
  type BeaconPorts,
  type BeaconRecord,
  type BeaconSender,
  beaconVersion,
  bootBytes,
  clusterIdBytes,
  type DescriptorPart,
  descriptorDigestBytes,
  nonceBytes,
  proofBytes,
  signatureBytes,
} from './messages.ts';

/** Cryptographic primitives, injected by the caller. */
export interface BeaconCrypto {
  readonly sha256: (data: Uint8Array) => Uint8Array;
  readonly hmacSha256: (key: Uint8Array, data: Uint8Array) => Uint8Array;
  /** @param publicKey Raw Ed25519 public key. */
  readonly verify: (publicKey: Uint8Array, data: Uint8Array, signature: Uint8Array) => boolean;
}

/** A node's signing function and the keys that prove its membership. */
export interface BeaconSigner {
  readonly crypto: BeaconCrypto;
  /** Signs with the node's Ed25519 identity key. */
  readonly sign: (data: Uint8Array) => Uint8Array;
  /**
   * Keys for the HMAC with which a beacon proves cluster membership (see `proofKey`). The first is
   * used for sending, and all are accepted on receipt. Empty if the node is not in a cluster.
   */
  readonly proofKeys: readonly Uint8Array[];
}

const encoder = new TextEncoder();
const signatureDomain = encoder.encode('muster beacon 2\0');
const proofDomain = encoder.encode('muster beacon proof 2');

/**
 * Derives the key for the HMAC with which a beacon proves cluster membership. It is derived from
 * the gossip encryption key, so anyone who has that key counts as a member.
 */
export function proofKey({ hmacSha256 }: BeaconCrypto, gossipKey: Uint8Array): Uint8Array {
  return hmacSha256(gossipKey, proofDomain);
}

/**
 * Returns the bytes that the membership HMAC (`proof`) and the signature (`sig`) cover: the message
 * as canonical JSON, without those two fields.
 */
function signedBytes(message: JsonObject): Uint8Array {
  const { proof: _proof, sig: _sig, ...body } = message;
  return encoder.encode(canonicalJson(body));
}

function proofOf({ hmacSha256 }: BeaconCrypto, key: Uint8Array, body: Uint8Array): string {
  return toHex(hmacSha256(key, body).subarray(0, proofBytes));
}

function signatureInput(body: Uint8Array): Uint8Array {
  return concatBytes(signatureDomain, body);
}

/**
 * Encodes a message as a datagram. It includes the node's signature, and an HMAC that proves
 * cluster membership.
 */
export function encodeBeacon(
  beacon: BeaconMessage,
  { crypto, sign, proofKeys }: BeaconSigner,
): Uint8Array {
  const message = wireForm(beacon);
  const body = signedBytes(message);
  const [key] = proofKeys;
  const proof = key === undefined ? {} : { proof: proofOf(crypto, key, body) };
  const sig = toHex(sign(signatureInput(body)));
  return encoder.encode(canonicalJson({ ...message, ...proof, sig }));
}

function wireForm(beacon: BeaconMessage): JsonObject {
  const header = { type: beacon.type, v: beaconVersion, ...beacon.from };
  switch (beacon.type) {
    case 'heartbeat': {
      // CoreLink displays `node_id`, so a heartbeat carries the name there, and the id in `id`.
      const { name = '', ...record } = recordForm(beacon.record);
      return { ...header, ...record, id: beacon.from.node_id, node_id: name };
    }
    case 'digest_req': {
      const { target, seq, nonce, card } = beacon;
      return { ...header, target, digest: { [target]: seq }, nonce, card };
    }
    case 'digest_resp': {
      const { nonce, record, part } = beacon;
      const updates = record === null ? [] : [recordForm(record)];
      return { ...header, nonce, updates, ...(part === null ? {} : { card_part: { ...part } }) };
    }
  }
}

/**
 * Converts a record to JSON. Nested objects are copied with spread syntax, because an interface
 * type has no index signature and so is not assignable to `Json`.
 */
function recordForm(record: BeaconRecord): JsonObject {
  const { gpus, ports, ...rest } = record;
  return { ...rest, gpus: gpus.map((gpu) => ({ ...gpu })), ports: { ...ports } };
}

const seqMax = Number.MAX_SAFE_INTEGER;
const kbpsMax = 1e12;
const addressLengthMax = 64;
const roleLengthMax = 32;
const versionLengthMax = 64;
const modelLengthMax = 128;
const pcieLengthMax = 32;
/**
 * A node's hardware profile is sent in parts of at most this many characters. A part then fits in
 * one datagram even if JSON escapes every character.
 */
export const descriptorPartLengthMax = 384;
const descriptorPartsMax = Math.ceil(
  clusterLimits.beaconDescriptorBytesMax / descriptorPartLengthMax,
);

/** A hex string that encodes `bytes` bytes, or the empty string. */
function optionalHex(value: Json | undefined, bytes: number): string | undefined {
  return value === '' ? '' : hexField(value, bytes);
}

/** Validates a message. Returns undefined if a field is invalid. Does not check the signature. */
export function decodeBeacon(wire: JsonObject): BeaconMessage | undefined {
  const { id, node_id: name = null } = wire;
  const message = id === undefined ? wire : { ...wire, node_id: id, name };
  const from = senderOf(message);
  if (from === undefined) return undefined;
  switch (message['type']) {
    case 'heartbeat': {
      const record = recordOf(message);
      return record && { type: 'heartbeat', from, record };
    }
    case 'digest_req':
      return requestOf(message, from);
    case 'digest_resp':
      return responseOf(message, from);
    default:
      return undefined;
  }
}

function senderOf(message: JsonObject): BeaconSender | undefined {
  const node_id = hexField(message['node_id'], 16);
  const cluster = optionalHex(message['cluster'], clusterIdBytes);
  const boot = hexField(message['boot'], bootBytes);
  const pub = hexField(message['pub'], 32);
  if (node_id === undefined || cluster === undefined) return undefined;
  if (boot === undefined || pub === undefined) return undefined;
  return { node_id, cluster, boot, pub };
}

function recordOf(body: JsonObject): BeaconRecord | undefined {
  return allOf({
    seq: integerField(body['seq'], 0, seqMax),
    timestamp: textField(body['timestamp'], 32),
    epoch: numberField(body['epoch'], 0, seqMax),
    every_ms: integerField(body['every_ms'], announcedMsMin, announcedMsMax),
    gpus: listField(body['gpus'], clusterLimits.beaconGpusMax, gpuOf),
    net_kbps: numberField(body['net_kbps'], 0, kbpsMax),
    link_speed: numberField(body['link_speed'], 0, kbpsMax),
    link_speed_max: numberField(body['link_speed_max'], 0, kbpsMax),
    ntp_drift: body['ntp_drift'] === null ? null : numberField(body['ntp_drift'], -1e12, 1e12),
    name: textField(body['name'], clusterLimits.nodeNameLengthMax),
    cluster_name: textField(body['cluster_name'], clusterLimits.nodeNameLengthMax),
    roles: listField(body['roles'], 8, (role) => textField(role, roleLengthMax)),
    ver: textField(body['ver'], versionLengthMax),
    addr: listField(body['addr'], clusterLimits.beaconAddressesMax, addressOf),
    ports: portsOf(body['ports']),
    card: optionalHex(body['card'], descriptorDigestBytes),
  });
}

function requestOf(message: JsonObject, from: BeaconSender): BeaconMessage | undefined {
  const { digest } = message;
  const target = optionalHex(message['target'], 16);
  const nonce = hexField(message['nonce'], nonceBytes);
  const card = optionalHex(message['card'], descriptorDigestBytes);
  if (target === undefined || nonce === undefined || card === undefined) return undefined;
  if (!isObject(digest)) return undefined;
  const seq = integerField(digest[target] ?? 0, 0, seqMax);
  return seq === undefined ? undefined : { type: 'digest_req', from, target, seq, nonce, card };
}

function responseOf(message: JsonObject, from: BeaconSender): BeaconMessage | undefined {
  const nonce = hexField(message['nonce'], nonceBytes);
  const updates = listField(message['updates'], 1, (item) =>
    isObject(item) ? recordOf(item) : undefined,
  );
  if (nonce === undefined || updates === undefined) return undefined;
  const record = updates[0] ?? null;
  if (message['card_part'] === undefined) {
    return { type: 'digest_resp', from, nonce, record, part: null };
  }
  const part = partOf(message['card_part']);
  return part && { type: 'digest_resp', from, nonce, record, part };
}

function partOf(value: Json | undefined): DescriptorPart | undefined {
  if (!isObject(value)) return undefined;
  const parts = integerField(value['parts'], 1, descriptorPartsMax);
  return allOf({
    digest: hexField(value['digest'], descriptorDigestBytes),
    part: integerField(value['part'], 0, (parts ?? 1) - 1),
    parts,
    text: textField(value['text'], descriptorPartLengthMax),
  });
}

function gpuOf(value: Json): BeaconGpu | undefined {
  if (!isObject(value)) return undefined;
  return allOf({
    id: integerField(value['id'], 0, 0xffff),
    model: textField(value['model'], modelLengthMax),
    limit: textField(value['limit'], pcieLengthMax),
  });
}

function addressOf(value: Json): string | undefined {
  const text = textField(value, addressLengthMax);
  return text !== undefined && ipToBytes(text) !== undefined ? text : undefined;
}

function portsOf(value: Json | undefined): BeaconPorts | undefined {
  if (!isObject(value)) return undefined;
  const port = (name: string) => integerField(value[name], 0, 0xffff);
  return allOf({ https: port('https'), link: port('link'), gossip: port('gossip') });
}

type Complete<Fields> = { [Key in keyof Fields]: Exclude<Fields[Key], undefined> };

/** Returns the object if all of its fields are defined. */
function allOf<Fields extends object>(fields: Fields): Complete<Fields> | undefined {
  if (Object.values(fields).includes(undefined)) return undefined;
  // The check above ruled out undefined values.
  return fields as Complete<Fields>;
}

/** Maximum nesting depth of a message. */
const depthMax = 6;

/**
 * How the sender of a signed beacon relates to the local cluster.
 * - `member`: belongs to this cluster and has a valid proof.
 * - `unproven`: claims this cluster, but the proof is missing or uses another key.
 * - `foreign`: belongs to another cluster.
 * - `joining`: belongs to no cluster.
 */
export type SenderStatus = 'member' | 'unproven' | 'foreign' | 'joining';

/** Why a datagram was dropped. */
export type BeaconDropReason =
  /** Longer than `clusterLimits.beaconReceivedBytesMax`. */
  | 'oversized'
  /** Not JSON, or a field is invalid. */
  | 'malformed'
  /** The signature is invalid, or the node id does not match the public key. */
  | 'forged'
  /** The rate limit for verifying signatures of non-members was exceeded. */
  | 'unchecked';

type OpenedBeacon =
  | { readonly kind: 'signed'; readonly senderStatus: SenderStatus; readonly beacon: BeaconMessage }
  /**
   * A heartbeat in the format of the CoreLink project. It is unauthenticated, so anyone can send
   * one.
   */
  | { readonly kind: 'unsigned'; readonly name: string; readonly gpus: readonly BeaconGpu[] }
  | { readonly kind: 'dropped'; readonly problem: BeaconDropReason };

interface OpenOptions {
  readonly crypto: BeaconCrypto;
  /** The local cluster id, or empty if there is none. */
  readonly cluster: string;
  readonly proofKeys: readonly Uint8Array[];
  /**
   * Returns whether the rate limit allows verifying a non-member's signature now. A signature check
   * costs about 100 times as much as checking a membership proof (an HMAC).
   */
  readonly mayVerifyUnknownPeer: () => boolean;
}

const decoder = new TextDecoder('utf-8', { fatal: true });

/**
 * Decodes and authenticates one datagram. Never throws. The cheap membership proof (an HMAC) is
 * checked before the expensive signature, so that signature checks for non-members can be rate
 * limited.
 */
export function openBeacon(bytes: Uint8Array, options: OpenOptions): OpenedBeacon {
  if (bytes.length > clusterLimits.beaconReceivedBytesMax) return dropped('oversized');
  const message = parseJson(decodeText(bytes), depthMax);
  if (!isObject(message)) return dropped('malformed');
  if (message['v'] !== beaconVersion) return openUnsigned(message);
  const beacon = decodeBeacon(message);
  const signature = bytesOf(message['sig'], signatureBytes);
  if (beacon === undefined || signature === undefined) return dropped('malformed');
  const { crypto } = options;
  const publicKey = fromHex(beacon.from.pub) ?? new Uint8Array();
  if (nodeIdOfKey(crypto.sha256, publicKey) !== beacon.from.node_id) return dropped('forged');
  const body = signedBytes(message);
  const senderStatus = senderStatusOf(beacon, message, body, options);
  if (senderStatus !== 'member' && !options.mayVerifyUnknownPeer()) return dropped('unchecked');
  if (!crypto.verify(publicKey, signatureInput(body), signature)) return dropped('forged');
  return { kind: 'signed', senderStatus, beacon };
}

function senderStatusOf(
  { from }: BeaconMessage,
  message: JsonObject,
  body: Uint8Array,
  { crypto, cluster, proofKeys }: OpenOptions,
): SenderStatus {
  if (from.cluster === '') return 'joining';
  if (from.cluster !== cluster) return 'foreign';
  const given = bytesOf(message['proof'], proofBytes);
  if (given === undefined) return 'unproven';
  const matches = (key: Uint8Array): boolean =>
    equalBytes(given, fromHex(proofOf(crypto, key, body)) ?? new Uint8Array());
  return proofKeys.some(matches) ? 'member' : 'unproven';
}

function openUnsigned(message: JsonObject): OpenedBeacon {
  const name = textField(message['node_id'], 255);
  const { gpus } = message;
  if (message['type'] !== 'heartbeat' || name === undefined) return dropped('malformed');
  const listed = isList(gpus) ? gpus.slice(0, clusterLimits.beaconGpusMax) : [];
  // Older versions of CoreLink omit `limit`.
  const known = listed.map((gpu, id) => gpuOf({ id, limit: '', ...(isObject(gpu) && gpu) }));
  return { kind: 'unsigned', name, gpus: known.filter((gpu) => gpu !== undefined) };
}

function bytesOf(value: unknown, length: number): Uint8Array | undefined {
  if (typeof value !== 'string' || value.length !== 2 * length) return undefined;
  return fromHex(value);
}

/** Decodes UTF-8. Invalid input gives an empty string, which then fails to parse as JSON. */
function decodeText(bytes: Uint8Array): string {
  try {
    return decoder.decode(bytes);
  } catch {
    return '';
  }
}

function dropped(problem: BeaconDropReason): OpenedBeacon {
  return { kind: 'dropped', problem };
}
