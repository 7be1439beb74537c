/** The format, parsing and validation of API keys. */
import { caFingerprintBytes } from '../../../domain/cluster/join-code.ts';
import { cleanNodeName } from '../../../domain/nodes/node-id.ts';
import { type ApiRole, type Creator, lesserRole, type Scope } from '../../../domain/roles.ts';
import { decodeBase32, encodeBase32 } from '../../../lib/base32.ts';
import { equalBytes, fromHex, type Sha256 } from '../../../lib/bytes.ts';
import { type Parsed, parseFailure } from '../../../lib/errors.ts';

/**
 * An API key has the form `mk1_<CA fingerprint>_<key id>_<secret>`, with each part in base32. The
 * fingerprint lets a client that has only a server address and the key download `/ca.pem` over an
 * unverified connection, check it, and trust that CA from then on.
 *
 * A key without the second half of its secret is its *memory ticket*. A client that cannot request tickets
 * over HTTPS sends this one to the memory server on its own machine. For another machine, it derives a *node
 * ticket*, `mk1_<CA fingerprint>_<key id>_<node id>_<proof in hex>`, which is valid only while that node is
 * trusted. See `unmaskTicket`.
 */
export interface ApiKey {
  /** First 16 bytes of the SHA-256 of the cluster CA's certificate (DER). */
  readonly caFingerprint: Uint8Array;
  /** Identifies the stored record: 8 base32 characters. */
  readonly keyId: string;
  /** 40 random bytes, or 20 in a ticket. That is too much to guess, so an unsalted hash is safe to store. */
  readonly secret: Uint8Array;
  /** Present in a node ticket, whose `secret` is the proof. */
  readonly nodeId?: string;
}

/** A stored API key (collection `api_keys`, keyed by id). Times are wall-clock milliseconds. */
export interface ApiKeyRecord {
  readonly id: string;
  readonly name: string;
  readonly role: ApiRole;
  /** The parts of the API that the key can use. Absent: the whole API. */
  readonly scopes?: readonly Scope[];
  /**
   * The account that a login acts as, or else the account that created the key. It limits the key's
   * role, and removing it revokes the key.
   */
  readonly user?: string;
  /**
   * The key or user that created the key. Absent if it was created locally on a controller.
   */
  readonly maker?: Creator;
  /** A login acts as its `user`, who owns the work that it creates. */
  readonly isLogin?: boolean;
  /** The node that a login is saved on. Removing the node revokes the login. */
  readonly nodeId?: string;
  /** An earlier key had the same name. */
  readonly isSuccessor?: boolean;
  /** Request rate limit. Absent or null: no limit. */
  readonly requestsPerMinute?: number | null;
  /** SHA-256 of the secret, lower-case hex. */
  readonly hash: string;
  /** The same for the 32 characters of the memory ticket's secret. */
  readonly ticketHash?: string;
  readonly createdAt: number;
  /** Null if the key never expires. */
  readonly expiresAt: number | null;
}

/** The name of a login, to which a number is added if it is taken. Other keys have no `@` in their names. */
export function loginNameOf(user: string, device: string): string {
  return `${user}@${cleanNodeName(device).slice(0, 24)}`;
}

/** Returns the principal that a login acts as, or undefined if the key is its own principal. */
export function principalOfKey({ user, isLogin }: ApiKeyRecord): string | undefined {
  return isLogin ? `user:${user}` : undefined;
}

/**
 * Returns what a key's memory ticket may do: the commands of the memory protocol, as a submitter. A login's
 * ticket starts no processes, because a task could read the user's secrets and files.
 */
export function ticketOf(key: ApiKeyRecord): ApiKeyRecord {
  const needed: readonly Scope[] = key.isLogin ? ['memory', 'nodes'] : ['memory', 'nodes', 'tasks'];
  const scopes = needed.filter((scope) => key.scopes?.includes(scope) ?? true);
  return { ...key, role: lesserRole(key.role, 'submitter'), scopes, hash: key.ticketHash ?? '' };
}

/**
 * Recovers the characters of a memory ticket's secret from the proof in a node ticket. As in SCRAM
 * (RFC 5802), the proof is `secret XOR SHA-256(SHA-256(secret) + node id)`, so that neither the node nor a
 * reader of the store can derive a ticket for another node.
 */
export function unmaskTicket(
  sha256: Sha256,
  proof: Uint8Array,
  nodeId: string,
  ticketHash: string,
): Uint8Array {
  const mask = sha256(
    Uint8Array.of(...(fromHex(ticketHash) ?? []), ...new TextEncoder().encode(nodeId)),
  );
  return proof.map((byte, index) => byte ^ (mask[index] ?? 0));
}

/** Number of random bytes in a key id. */
export const apiKeyIdBytes = 5;
/** Number of random bytes in a secret. */
export const apiKeySecretBytes = 40;
export const ticketSecretBytes = 20;
const pattern =
  /^mk1_([0-9a-z]{26})_([0-9a-z]{8})_(?:([0-9a-f]{32})_)?([0-9a-z]{32}|[0-9a-z]{64})$/;

/** Formats a key as a string. Does not check the sizes of the parts. */
export function formatApiKey(key: ApiKey): string {
  return `mk1_${encodeBase32(key.caFingerprint)}_${key.keyId}_${encodeBase32(key.secret)}`;
}

/**
 * Parses a key, ignoring case and surrounding white space. Never throws. Errors never quote the
 * key.
 */
export function parseApiKey(text: string): Parsed<ApiKey> {
  const parts = text.length > 256 ? null : pattern.exec(text.trim().toLowerCase());
  if (!parts) return parseFailure('invalid API key: expected the form mk1_…_…_…');
  const [fingerprint, keyId] = parts.slice(1, 3).map(decodeBase32);
  const [nodeId, secretText = ''] = parts.slice(3);
  const secret = nodeId ? fromHex(secretText) : decodeBase32(secretText);
  if (fingerprint?.length !== caFingerprintBytes || !keyId || !secret) {
    return parseFailure('invalid API key: check it for typing mistakes');
  }
  const key = { caFingerprint: fingerprint, keyId: encodeBase32(keyId), secret };
  return { ok: true, value: { ...key, ...(nodeId && { nodeId }) } };
}

/**
 * Checks a presented secret against a stored key, including its expiry.
 * @param record The record stored under the key's id, if any.
 * @param secretHash SHA-256 of the presented secret.
 * @param wallNow The current time in wall-clock milliseconds.
 */
export function apiKeyVerdict(
  record: ApiKeyRecord | undefined,
  secretHash: Uint8Array,
  wallNow: number,
): 'valid' | 'unknown' | 'expired' {
  const stored = record && fromHex(record.hash);
  if (!stored || !equalBytes(stored, secretHash)) return 'unknown';
  return record.expiresAt === null || wallNow < record.expiresAt ? 'valid' : 'expired';
}
