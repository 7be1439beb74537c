import { hash } from 'node:crypto';
import { caFingerprintBytes } from '../../cluster/enrolment/model/join-code.ts';
import type { Authority } from '../../cluster/identity/ports.ts';
import { encodeBase32, fromHex } from '../../lib/bytes.ts';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { RandomSource } from '../../lib/ports/random.ts';
import { isoTime, isoTimeOrNull } from '../../lib/wall-time.ts';
import { makerOf, userOf } from '../../platform/http/api/caller.ts';
import type { Operations } from '../../platform/http/api/endpoint.ts';
import {
  type AuditedCommit,
  Collection,
  noSuch,
  type Step,
} from '../../platform/store/controller/collection.ts';
import type { Store } from '../../platform/store/ports.ts';
import type { keys as endpoints, KeyView } from '../api/keys.ts';
import {
  type ApiKeyRecord,
  apiKeyIdBytes,
  apiKeySecretBytes,
  apiKeyVerdict,
  formatApiKey,
  parseApiKey,
} from '../model/api-key.ts';
import type { ApiRole, Creator, Scope } from '../model/roles.ts';
import type { Call } from './audit.ts';
import type { Identities } from './identities.ts';

/** Texts remembered as keys. One key has many spellings (case, white space), so this is bounded. */
const knownTextsMax = 4096;

export interface KeysDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: RandomSource;
  /** Its fingerprint is part of every key. */
  readonly authority: Pick<Authority, 'fingerprint'>;
}

export interface NewKey {
  readonly name: string;
  readonly role: ApiRole;
  /** The parts of the API that it opens; absent: all. */
  readonly scopes?: readonly Scope[];
  /** Null: it does not expire. */
  readonly expiresInMs: number | null;
  /** The account that makes it; null or absent: none. */
  readonly user?: string | null;
  /** Null or absent: it is made at the machine of a controller. */
  readonly maker?: Creator | null;
}

/** The API keys of the cluster. Only hashes of them are stored. */
export class Keys {
  readonly #deps: KeysDeps;
  readonly #records = new Collection<ApiKeyRecord>('api_keys');
  readonly #byName = this.#records.index(({ name }) => name);
  /** SHA-256 of a text that was found to be a valid key → its id. Saves parsing it at every request. */
  readonly #knownTexts = new Map<string, string>();

  constructor(deps: KeysDeps) {
    this.#deps = deps;
  }

  /** Takes up what the store holds. */
  async start(): Promise<void> {
    await this.#records.load(this.#deps.store);
  }

  /** The key that this text is, if it is one that may be used now. */
  find(text: string): ApiKeyRecord | undefined {
    // The text is secret: it is looked up by its hash, so that the time says nothing about it.
    const textHash = hash('sha256', text, 'base64');
    const knownId = this.#knownTexts.get(textHash);
    const record = knownId === undefined ? this.#verify(text) : this.#records.get(knownId);
    if (record === undefined || hasExpired(record, this.#deps.clock.wallNow())) return undefined;
    if (knownId === undefined) this.#remember(textHash, record.id);
    return record;
  }

  /** Newest first. */
  list(): readonly ApiKeyRecord[] {
    return this.#records
      .all()
      .map(([, record]) => record)
      .toSorted((a, b) => b.createdAt - a.createdAt);
  }

  named(name: string): ApiKeyRecord | undefined {
    return this.#byName(name);
  }

  /** Rejects with CONFLICT (the name is taken), RESOURCE_EXHAUSTED. */
  async create(
    wanted: NewKey,
    audit: AuditedCommit,
  ): Promise<{ record: ApiKeyRecord; key: string }> {
    const { store, clock, random, authority } = this.#deps;
    if (this.named(wanted.name) !== undefined) {
      throw new MusterError('CONFLICT', 'there is a key with this name', {
        details: wanted.name,
        suggestion: 'choose another name, or remove the old key first',
      });
    }
    if (this.#records.size >= limits.apiKeysMax) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'there are too many API keys', {
        details: `at most ${limits.apiKeysMax}`,
        suggestion: 'remove some: muster keys list',
      });
    }
    const keyId = encodeBase32(random.bytes(apiKeyIdBytes));
    const secret = random.bytes(apiKeySecretBytes);
    const createdAt = clock.wallNow();
    const record: ApiKeyRecord = {
      id: keyId,
      name: wanted.name,
      role: wanted.role,
      ...(wanted.scopes !== undefined && { scopes: wanted.scopes }),
      ...(typeof wanted.user === 'string' && { user: wanted.user }),
      ...(wanted.maker && { maker: wanted.maker }),
      hash: hash('sha256', secret, 'hex'),
      createdAt,
      expiresAt: wanted.expiresInMs === null ? null : createdAt + wanted.expiresInMs,
    };
    // At once, so that the name is taken; nobody knows the secret before it is durable.
    await audit.commit(store, [], [this.#records.put(keyId, record)]);
    const fingerprint = fromHex(authority.fingerprint)?.subarray(0, caFingerprintBytes);
    if (fingerprint === undefined) throw new Error('the CA fingerprint is no hex text');
    return { record, key: formatApiKey({ caFingerprint: fingerprint, keyId, secret }) };
  }

  /** Also one that has expired. */
  byId(id: string): ApiKeyRecord | undefined {
    return this.#records.get(id);
  }

  /** By id or name. Throws NOT_FOUND. */
  get(idOrName: string): ApiKeyRecord {
    const record = this.#records.get(idOrName) ?? this.named(idOrName);
    if (record !== undefined) return record;
    const names = this.list().map(({ name }) => name);
    throw noSuch('key', idOrName, names);
  }

  /** By id or name. It is void at once. Rejects with NOT_FOUND. */
  async remove(idOrName: string, audit: AuditedCommit): Promise<ApiKeyRecord> {
    const record = this.get(idOrName);
    await audit.commit(this.#deps.store, [], [this.end(record.id)]);
    return record;
  }

  end(id: string): Step {
    return this.#records.delete(id);
  }

  #verify(text: string): ApiKeyRecord | undefined {
    const parsed = parseApiKey(text);
    if (!parsed.ok) return undefined;
    const record = this.#records.get(parsed.value.keyId);
    const secretHash = hash('sha256', parsed.value.secret, 'buffer');
    const verdict = apiKeyVerdict(record, secretHash, this.#deps.clock.wallNow());
    return verdict === 'valid' ? record : undefined;
  }

  #remember(textHash: string, id: string): void {
    if (this.#knownTexts.size >= knownTextsMax) this.#knownTexts.clear();
    this.#knownTexts.set(textHash, id);
  }
}

function hasExpired(record: ApiKeyRecord, wallNow: number): boolean {
  return record.expiresAt !== null && wallNow >= record.expiresAt;
}

export function keyOperations({
  keys,
  identities,
}: {
  readonly keys: Keys;
  readonly identities: Identities;
}): Operations<typeof endpoints, Call> {
  return {
    list: () => keys.list().map(keyView),
    async create({ expires_in_ms: expiresInMs = null, ...wanted }, { caller, commit }) {
      const made = { ...wanted, expiresInMs, user: userOf(caller), maker: makerOf(caller) };
      const { record, key } = await keys.create(made, commit);
      return { ...keyView(record), key };
    },
    /** With all that was made with it. Rejects with CONFLICT when the caller's own rights were. */
    async remove({ id }, { caller, commit }) {
      const key = keys.get(id);
      const isItself = caller.principal.kind === 'key' && caller.principal.keyId === key.id;
      if (!isItself && identities.isMadeWith(makerOf(caller), key.id)) throw ownRoot(key);
      const others = () => identities.endAllOf({ kind: 'key', id: key.id });
      return keyView(await keys.remove(key.id, commit.with(others)));
    },
  };
}

function ownRoot({ name }: ApiKeyRecord): MusterError {
  return new MusterError(
    'CONFLICT',
    'your own rights were made with this key, and would end with it',
    {
      details: name,
      suggestion: 'remove it at the machine of the controller, or with a key that was made there',
    },
  );
}

function keyView(record: ApiKeyRecord): KeyView {
  return {
    id: record.id,
    name: record.name,
    role: record.role,
    scopes: record.scopes ?? null,
    user: record.user ?? null,
    created_at: isoTime(record.createdAt),
    expires_at: isoTimeOrNull(record.expiresAt),
  };
}
