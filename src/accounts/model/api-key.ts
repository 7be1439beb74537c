import { caFingerprintBytes } from '../../cluster/enrolment/model/join-code.ts';
import { decodeBase32, encodeBase32, equalBytes, fromHex } from '../../lib/bytes.ts';
import { type Parsed, wrong } from '../../lib/errors.ts';
import type { ApiRole, Creator, Scope } from './roles.ts';

/**
 * `mk1_<CA fingerprint>_<key id>_<secret>`, each part in base32. With the fingerprint in it, a client
 * that has nothing but a server's address and the key can fetch `/ca.pem` unverified, compare, and
 * trust that CA from then on.
 */
export interface ApiKey {
  /** First 16 bytes of the SHA-256 of the cluster CA's certificate (DER). */
  readonly caFingerprint: Uint8Array;
  /** Names the record: 8 base32 characters. */
  readonly keyId: string;
  /** 20 random bytes: too many to guess, so a plain hash of them can be stored. */
  readonly secret: Uint8Array;
}

/** One key as the store keeps it (collection `api_keys`, by id). Times are wall-clock ms. */
export interface ApiKeyRecord {
  readonly id: string;
  readonly name: string;
  readonly role: ApiRole;
  /** The parts of the API that it opens; absent: all. */
  readonly scopes?: readonly Scope[];
  /** The account that made it, with which it ends; absent: none. */
  readonly user?: string;
  /** Absent: it was made at the machine of a controller. */
  readonly maker?: Creator;
  /** SHA-256 of the secret, lower-case hex. */
  readonly hash: string;
  readonly createdAt: number;
  /** Null: it does not expire. */
  readonly expiresAt: number | null;
}

/** Random bytes that a key id is made of. */
export const apiKeyIdBytes = 5;
/** Random bytes of a secret. */
export const apiKeySecretBytes = 20;
const pattern = /^mk1_([0-9a-z]{26})_([0-9a-z]{8})_([0-9a-z]{32})$/;

/** The text that people keep; the caller vouches for the sizes of the parts. */
export function formatApiKey(key: ApiKey): string {
  return `mk1_${encodeBase32(key.caFingerprint)}_${key.keyId}_${encodeBase32(key.secret)}`;
}

/** White space around the key and letter case do not matter. Never throws, never repeats the key. */
export function parseApiKey(text: string): Parsed<ApiKey> {
  const parts = text.length > 256 ? null : pattern.exec(text.trim().toLowerCase());
  if (!parts) return wrong('this is not an API key: it has the form mk1_…_…_…');
  const [fingerprint, keyId, secret] = parts.slice(1).map(decodeBase32);
  if (fingerprint?.length !== caFingerprintBytes || !keyId || !secret) {
    return wrong('the API key has a typing mistake');
  }
  return { ok: true, value: { caFingerprint: fingerprint, keyId: encodeBase32(keyId), secret } };
}

/**
 * May the holder of this secret use the key now?
 * @param record what the store has under the key's id
 * @param secretHash SHA-256 of the secret shown
 * @param wallNow wall-clock ms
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
