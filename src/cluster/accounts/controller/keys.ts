/** API keys: storage and verification. */
import { hash } from 'node:crypto';
import { caFingerprintBytes } from '../../../domain/cluster/join-code.ts';
import type { ApiRole, Creator, Scope } from '../../../domain/roles.ts';
import { encodeBase32 } from '../../../lib/base32.ts';
import { fromHex } from '../../../lib/bytes.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { RandomSource } from '../../../lib/ports/random.ts';
import type { Consent } from '../../../platform/removals/controller.ts';
import {
  type AuditedCommit,
  Collection,
  noSuch,
  type Step,
} from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import { accountLimits } from '../limits.ts';
import {
  type ApiKey,
  type ApiKeyRecord,
  apiKeyIdBytes,
  apiKeySecretBytes,
  apiKeyVerdict,
  formatApiKey,
  parseApiKey,
  ticketOf,
  ticketSecretBytes,
  unmaskTicket,
} from '../model/api-key.ts';

/**
 * Maximum number of entries in the cache of verified key strings. The cache needs its own limit,
 * because one key has many valid spellings (case, white space).
 */
const verifiedKeysMax = 4096;

export interface KeysDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: RandomSource;
  /** The cluster CA, whose fingerprint is part of every key. */
  readonly authority: { readonly fingerprint: string };
  /** Whether the node is a member, and trusted. */
  isTrustedNode(id: string): boolean;
  /** Called when a record has changed. */
  readonly onChange?: () => void;
}

export interface NewKey {
  readonly name: string;
  readonly role: ApiRole;
  /** The parts of the API that the key can use. Absent: the whole API. */
  readonly scopes?: readonly Scope[];
  /** Null if the key never expires. */
  readonly expiresInMs: number | null;
  /** Request rate limit. Null or absent: no limit. */
  readonly requestsPerMinute?: number | null;
  /** The account that creates the key. Null or absent if there is none. */
  readonly user?: string | null;
  /** Whether the key acts as `user`, who need not be its creator. */
  readonly isLogin?: boolean;
  /** The node that a login is saved on. */
  readonly nodeId?: string | undefined;
  /** The key or user that creates the key. Null or absent for root on a controller. */
  readonly maker?: Creator | null;
}

interface VerifiedKey {
  readonly id: string;
  readonly isTicket: boolean;
  /** The node that a node ticket names. */
  readonly nodeId: string | undefined;
}

type RemovedKey = Pick<ApiKeyRecord, 'role' | 'user' | 'createdAt'>;

/** The cluster's API keys. Only hashes of the secrets are stored. */
export class Keys {
  readonly #deps: KeysDeps;
  readonly #records = new Collection<ApiKeyRecord>('api_keys', () => this.#deps.onChange?.());
  /** The last removed key of each name. */
  readonly #formerNames = new Collection<RemovedKey>('former_keys');
  readonly #byName = this.#records.index(({ name }) => name);
  /**
   * Maps the SHA-256 of a verified key string to the key id, which avoids parsing on every request.
   */
  readonly #verifiedKeys = new Map<string, VerifiedKey>();

  constructor(deps: KeysDeps) {
    this.#deps = deps;
  }

  /** Loads the keys from the store. */
  async start(): Promise<void> {
    await this.#records.load(this.#deps.store);
    await this.#formerNames.load(this.#deps.store);
  }

  /** Returns the record of a key string, or undefined if the key is invalid or has expired. */
  find(text: string): ApiKeyRecord | undefined {
    // Look up the hash instead of the secret string, so that timing reveals nothing about the
    // secret.
    const textHash = hash('sha256', text, 'base64');
    const verified = this.#verifiedKeys.get(textHash) ?? this.#verify(text, textHash);
    const record = verified && this.#recordOf(verified);
    return record && !hasExpired(record, this.#deps.clock.wallNow()) ? record : undefined;
  }

  /** Newest first. */
  list(): readonly ApiKeyRecord[] {
    return this.#records
      .all()
      .map(([, record]) => record)
      .toSorted((a, b) => b.createdAt - a.createdAt);
  }

  findByName(name: string): ApiKeyRecord | undefined {
    return this.#byName(name);
  }

  findRemoved(name: string): RemovedKey | undefined {
    return this.#formerNames.get(name);
  }

  /** Returns the names of a user's removed keys, apart from names that are in use again. */
  removedOf({ name: user, createdAt }: { name: string; createdAt: number }): readonly string[] {
    return this.#formerNames
      .all()
      .filter(
        ([name, key]) => key.user === user && key.createdAt >= createdAt && !this.#byName(name),
      )
      .map(([name]) => name);
  }

  /** Rejects with CONFLICT (the name is taken), RESOURCE_EXHAUSTED. */
  async create(
    request: NewKey,
    audit: AuditedCommit,
  ): Promise<{ record: ApiKeyRecord; key: string }> {
    const { store, clock, random, authority } = this.#deps;
    if (this.findByName(request.name) !== undefined) {
      throw new MusterError('CONFLICT', 'an API key with this name already exists', {
        details: request.name,
        suggestion: 'choose another name, or remove the old key first',
      });
    }
    if (this.#records.size >= accountLimits.apiKeysMax) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'too many API keys', {
        details: `the limit is ${accountLimits.apiKeysMax}`,
        suggestion: 'remove unused keys; list them with: muster keys list',
      });
    }
    const keyId = encodeBase32(random.bytes(apiKeyIdBytes));
    const secret = random.bytes(apiKeySecretBytes);
    const createdAt = clock.wallNow();
    const record: ApiKeyRecord = {
      id: keyId,
      name: request.name,
      role: request.role,
      ...(request.scopes !== undefined && { scopes: request.scopes }),
      ...(typeof request.user === 'string' && { user: request.user }),
      ...(request.isLogin && { isLogin: true }),
      ...(request.nodeId && { nodeId: request.nodeId }),
      ...(this.#formerNames.get(request.name) && { isSuccessor: true }),
      ...(request.maker && { maker: request.maker }),
      ...(request.requestsPerMinute && { requestsPerMinute: request.requestsPerMinute }),
      hash: hash('sha256', secret, 'hex'),
      ticketHash: hash('sha256', encodeBase32(secret.subarray(0, ticketSecretBytes)), 'hex'),
      createdAt,
      expiresAt: request.expiresInMs === null ? null : createdAt + request.expiresInMs,
    };
    // The in-memory record reserves the name immediately. Wait for the commit, so that the secret
    // is returned only once the key is on disk.
    await audit.commit(store, [], [this.#records.put(keyId, record)]);
    const fingerprint = fromHex(authority.fingerprint)?.subarray(0, caFingerprintBytes);
    if (fingerprint === undefined) throw new Error('the CA fingerprint is not valid hex');
    return { record, key: formatApiKey({ caFingerprint: fingerprint, keyId, secret }) };
  }

  /** Looks up a key by id, even if the key has expired. */
  byId(id: string): ApiKeyRecord | undefined {
    return this.#records.get(id);
  }

  /** Looks up a key by id or name. Throws NOT_FOUND. */
  get(idOrName: string): ApiKeyRecord {
    const record = this.#records.get(idOrName) ?? this.findByName(idOrName);
    if (record !== undefined) return record;
    const names = this.list().map(({ name }) => name);
    throw noSuch('key', idOrName, names);
  }

  /** Sets or, with null, removes the request rate limit of a key. Rejects with NOT_FOUND. */
  async setRateLimit(
    idOrName: string,
    requestsPerMinute: number | null,
    audit: AuditedCommit,
  ): Promise<ApiKeyRecord> {
    const record = { ...this.get(idOrName), requestsPerMinute };
    await audit.commit(this.#deps.store, [], [this.#records.put(record.id, record)]);
    return record;
  }

  /** Ends a key, but keeps its record, so that removing its node still finds the keys that it created. */
  async expire(record: ApiKeyRecord, audit: AuditedCommit): Promise<void> {
    const expired = { ...record, expiresAt: this.#deps.clock.wallNow() };
    await audit.commit(this.#deps.store, [], [this.#records.put(record.id, expired)]);
  }

  /** Looks up a key by id, unless it has expired. */
  valid(id: string): ApiKeyRecord | undefined {
    const record = this.#records.get(id);
    return record && !hasExpired(record, this.#deps.clock.wallNow()) ? record : undefined;
  }

  /** Revokes a key, by id or name, with immediate effect. Rejects with NOT_FOUND. */
  async remove(idOrName: string, consent: Consent, audit: AuditedCommit): Promise<ApiKeyRecord> {
    const record = this.get(idOrName);
    await consent.audited('key', record.id, audit).commit(this.#deps.store, [], this.end(record));
    return record;
  }

  end({ id, name, role, user, createdAt, isLogin }: ApiKeyRecord): readonly Step[] {
    // A login owns no work, so its name needs no record.
    if (isLogin) return [this.#records.delete(id)];
    const removed = { role, createdAt, ...(user && { user }) };
    return [this.#records.delete(id), this.#formerNames.put(name, removed)];
  }

  #recordOf({ id, isTicket, nodeId }: VerifiedKey): ApiKeyRecord | undefined {
    if (nodeId !== undefined && !this.#deps.isTrustedNode(nodeId)) return undefined;
    const record = this.#records.get(id);
    return record && isTicket ? ticketOf(record) : record;
  }

  #verify(text: string, textHash: string): VerifiedKey | undefined {
    const parsed = parseApiKey(text);
    if (!parsed.ok) return undefined;
    const { keyId: id, secret, nodeId } = parsed.value;
    const key = { id, nodeId, isTicket: secret.length !== apiKeySecretBytes };
    const record = this.#recordOf(key);
    const secretHash = hashOfSecret(parsed.value, record?.hash ?? '');
    if (apiKeyVerdict(record, secretHash, this.#deps.clock.wallNow()) !== 'valid') return undefined;
    if (this.#verifiedKeys.size >= verifiedKeysMax) this.#verifiedKeys.clear();
    this.#verifiedKeys.set(textHash, key);
    return key;
  }
}

function hashOfSecret({ secret, nodeId }: ApiKey, storedHash: string): Uint8Array {
  const sha256 = (data: Uint8Array | string) => hash('sha256', data, 'buffer');
  if (nodeId !== undefined) return sha256(unmaskTicket(sha256, secret, nodeId, storedHash));
  return sha256(secret.length === ticketSecretBytes ? encodeBase32(secret) : secret);
}

function hasExpired(record: ApiKeyRecord, wallNow: number): boolean {
  return record.expiresAt !== null && wallNow >= record.expiresAt;
}
