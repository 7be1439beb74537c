import { type Sha256, toHex } from '../../../lib/bytes.ts';
import { limits } from '../../../lib/limits.ts';

/** A node id is the first 32 hex characters of the SHA-256 of the node's raw Ed25519 public key. */
const nodeIdLength = 32;
/** Bytes of a raw Ed25519 public key. */
export const publicKeyBytes = 32;

const uriPrefix = 'muster:node:';

/** The id of the node with this raw Ed25519 public key. */
export function nodeIdOfKey(sha256: Sha256, publicKey: Uint8Array): string {
  return toHex(sha256(publicKey)).slice(0, nodeIdLength);
}

/** Is this text a whole node id? */
export function isNodeId(text: string): boolean {
  return /^[0-9a-f]{32}$/.test(text);
}

/** The name of a node in its certificate. */
export function nodeUri(nodeId: string): string {
  return uriPrefix + nodeId;
}

/** The node id in a name made by `nodeUri`; undefined for any other text. */
export function nodeIdOfUri(uri: string): string | undefined {
  if (!uri.startsWith(uriPrefix)) return undefined;
  const id = uri.slice(uriPrefix.length);
  return isNodeId(id) ? id : undefined;
}

/** For hosts whose own name says nothing. */
const fallbackName = 'node';
/** Room kept for the number that a taken name gets. */
const suffixLengthMax = 5;

/**
 * A node name out of whatever a machine calls itself: its first label, in lower case, made a DNS label.
 * Names that would be mistaken for something else (`localhost`, a node id) become `node`.
 */
export function cleanNodeName(text: string): string {
  const label = text
    .slice(0, 256)
    .normalize('NFKD')
    .toLowerCase()
    .replace(/\p{M}/gu, '')
    .replace(/\..*$/s, '')
    .replace(/[^a-z0-9]+/g, '-')
    .slice(0, limits.nodeNameLengthMax - suffixLengthMax)
    .replace(/^-+|-+$/g, '');
  return label === '' || label === 'localhost' || isNodeId(label) ? fallbackName : label;
}

/** The wanted name, or the first of `name-2`, `name-3` … that nobody has. */
export function uniqueNodeName(wanted: string, isTaken: (name: string) => boolean): string {
  let name = wanted;
  for (let number = 2; isTaken(name); number++) name = `${wanted}-${number}`;
  return name;
}
