/** Derivation and validation of node ids and node names. */

import { type Sha256, toHex } from '../../lib/bytes.ts';
import { clusterLimits } from '../cluster/limits.ts';

/** A node id is the first 32 hex characters of the SHA-256 of the node's raw Ed25519 public key. */
const nodeIdLength = 32;
/** Length of a raw Ed25519 public key. */
export const publicKeyBytes = 32;

/** Go rejects a URI without a host in any certificate of a CA that has name constraints. */
const uriPrefix = 'muster://node/';
const opaqueUriPrefix = 'muster:node:';

/** Derives a node id from a raw Ed25519 public key. */
export function nodeIdOfKey(sha256: Sha256, publicKey: Uint8Array): string {
  return toHex(sha256(publicKey)).slice(0, nodeIdLength);
}

/** Whether the text is a full node id, as opposed to a prefix or a name. */
export function isNodeId(text: string): boolean {
  return /^[0-9a-f]{32}$/.test(text);
}

/** The URI that identifies a node in its certificate. */
export function nodeUri(nodeId: string): string {
  return uriPrefix + nodeId;
}

/** The URI without a host. It identifies a node in its receipts, and in some stored certificates. */
export function opaqueNodeUri(nodeId: string): string {
  return opaqueUriPrefix + nodeId;
}

/** Extracts the node id from a `nodeUri` or an `opaqueNodeUri`. Returns undefined for any other text. */
export function nodeIdOfUri(uri: string): string | undefined {
  const id = uri.slice(-nodeIdLength);
  return isNodeId(id) && (uri === nodeUri(id) || uri === opaqueNodeUri(id)) ? id : undefined;
}

/** Used if the host name does not yield a usable node name. */
const fallbackName = 'node';
/** Characters reserved for the numeric suffix that makes a name unique. */
const suffixLengthMax = 5;

/**
 * Converts a host name to a node name: its first label, normalised to a lower-case DNS label. Empty
 * and ambiguous results (`localhost`, or one that looks like a node id) become `node`.
 */
export function cleanNodeName(text: string): string {
  const label = text
    .slice(0, 256)
    .normalize('NFKD')
    .toLowerCase()
    .replace(/\p{M}/gu, '')
    .replace(/\..*$/s, '')
    .replace(/[^a-z0-9]+/g, '-')
    .slice(0, clusterLimits.nodeNameLengthMax - suffixLengthMax)
    .replace(/^-+|-+$/g, '');
  return label === '' || label === 'localhost' || isNodeId(label) ? fallbackName : label;
}

/**
 * Returns the requested name if it is free, or else the first free one of `name-2`, `name-3` and so
 * on.
 */
export function uniqueNodeName(requested: string, isTaken: (name: string) => boolean): string {
  let name = requested;
  for (let number = 2; isTaken(name); number++) name = `${requested}-${number}`;
  return name;
}
