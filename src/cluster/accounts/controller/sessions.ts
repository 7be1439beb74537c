/** Browser sessions and single-use sign-in links. */

import { hash } from 'node:crypto';
import type { CollectionName } from '../../../domain/cluster/collection-names.ts';
import { type Creator, isCreatedBy } from '../../../domain/roles.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { RandomSource } from '../../../lib/ports/random.ts';
import type { Caller } from '../../../platform/http/api/caller.ts';
import { boundSecret } from '../../../platform/http/controller/session-secret.ts';
import { needsSessionProof } from '../../../platform/http/model/session-cookie.ts';
import {
  type AuditedCommit,
  Collection,
  type Step,
} from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import { accountLimits } from '../limits.ts';

/** Lifetime of a single-use sign-in link. */
export const signinLinkLifetimeMs = 10 * 60_000;
/** Default lifetime of a session. */
export const sessionMs = 8 * 3600_000;
/** Lifetime of a session when the user chooses to stay signed in. */
export const rememberedSessionMs = 30 * 24 * 3600_000;
const secretBytes = 32;
const agentLengthMax = 200;

/** The owner of a session or sign-in link. Each request has the user's current role. */
interface Holder {
  readonly user: string;
  /**
   * The key or user that created the session. Removing this creator revokes the session and
   * any credentials created in it. Null or absent if the session was created locally on a
   * controller.
   */
  readonly maker?: Creator | null;
}

/** Where a session was started. Shown so that users can recognise their sessions. */
export interface Origin {
  readonly source: string;
  /** The browser's User-Agent header. */
  readonly agent: string | null;
}

/**
 * A stored sign-in link or session (collections `signin_links` and `sessions`), keyed by the
 * SHA-256 of its secret. Times are wall-clock milliseconds.
 */
interface SessionRecord extends Holder {
  readonly createdAt: number;
  readonly expiresAt: number;
  /** Null for a sign-in link. */
  readonly origin: Origin | null;
}

interface SessionsDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: RandomSource;
  /** Called when a record has changed. */
  readonly onChange?: () => void;
}

export interface Secret {
  /** The URL-safe secret. It is returned only once, because only its hash is stored. */
  readonly secret: string;
  /** Present for the session of a browser, which must send it with every request. */
  readonly proof?: string;
  readonly record: SessionRecord;
}

/** A session with its public id, which is safe to display. */
export interface ListedSession {
  readonly id: string;
  readonly record: SessionRecord;
}

/** Manages browser sessions and the single-use links that start them. */
export class Sessions {
  readonly #deps: SessionsDeps;
  readonly #links: HashedSecrets<SessionRecord>;
  readonly #sessions: HashedSecrets<SessionRecord>;

  constructor(deps: SessionsDeps) {
    this.#deps = deps;
    this.#links = new HashedSecrets(deps, 'signin_links', accountLimits.signinLinksMax);
    this.#sessions = new HashedSecrets(deps, 'sessions', accountLimits.sessionsMax);
  }

  async start(): Promise<void> {
    await this.#links.start();
    await this.#sessions.start();
  }

  async createLink(holder: Holder, audit: AuditedCommit): Promise<Secret> {
    const link = this.#newSecret(holder, signinLinkLifetimeMs, null);
    const steps = this.#links.add(hash('sha256', link.secret), link.record);
    await audit.commit(this.#deps.store, [], steps);
    return link;
  }

  /**
   * Exchanges a sign-in link for a session. Returns undefined if the link is unknown, used or
   * expired.
   * @param auditOf Returns the audited commit that stores the session.
   */
  async redeem(
    linkSecret: string,
    origin: Origin,
    auditOf: (holder: Holder) => AuditedCommit,
  ): Promise<Secret | undefined> {
    const id = hash('sha256', linkSecret);
    const link = this.#links.find(id);
    if (link === undefined) return undefined;
    return await this.#create(link, sessionMs, origin, auditOf(link), [this.#links.end(id)]);
  }

  /** Starts a session for a holder that has already been authenticated. */
  async create(
    holder: Holder,
    lifetimeMs: number,
    origin: Origin,
    audit: AuditedCommit,
  ): Promise<Secret> {
    return await this.#create(holder, lifetimeMs, origin, audit, []);
  }

  find(sessionSecret: string): ListedSession | undefined {
    const id = hash('sha256', sessionSecret);
    const record = this.#sessions.find(id);
    return record && { id: shortId(id), record };
  }

  /** Newest first. */
  list(): readonly ListedSession[] {
    return this.#sessions
      .unexpired()
      .map(([id, record]) => ({ id: shortId(id), record }))
      .toSorted((a, b) => b.record.createdAt - a.record.createdAt);
  }

  /** Revokes a session immediately. Returns undefined if it does not exist. */
  async end(id: string, audit: AuditedCommit): Promise<SessionRecord | undefined> {
    const found = this.#sessions.unexpired().find(([fullId]) => shortId(fullId) === id);
    if (found === undefined) return undefined;
    const [fullId, record] = found;
    await audit.commit(this.#deps.store, [], [this.#sessions.end(fullId)]);
    return record;
  }

  /**
   * Returns the steps that revoke all sessions and sign-in links created by `maker`.
   * @param except The id of a session to keep.
   */
  revokeCreatedBy(maker: Creator, except?: string): Step[] {
    return [this.#sessions, this.#links].flatMap((secrets) =>
      secrets
        .unexpired()
        .filter(([id, record]) => isCreatedBy(record, maker) && shortId(id) !== except)
        .map(([id]) => secrets.end(id)),
    );
  }

  /** Returns the steps that revoke every session and sign-in link. */
  revokeAll(): Step[] {
    return [this.#sessions, this.#links].flatMap((secrets) => secrets.endAll());
  }

  async #create(
    holder: Holder,
    lifetimeMs: number,
    { source, agent }: Origin,
    audit: AuditedCommit,
    extraSteps: readonly Step[],
  ): Promise<Secret> {
    const origin = { source, agent: agent?.slice(0, agentLengthMax) ?? null };
    const unbound = this.#newSecret(holder, lifetimeMs, origin);
    const session = needsSessionProof(agent) ? this.#withProof(unbound) : unbound;
    const steps = this.#sessions.add(hash('sha256', session.secret), session.record);
    await audit.commit(this.#deps.store, [], [...extraSteps, ...steps]);
    return session;
  }

  #withProof({ secret, record }: Secret): Secret {
    const proof = this.#randomText();
    return { secret: boundSecret(secret, proof), proof, record };
  }

  #randomText(): string {
    return Buffer.from(this.#deps.random.bytes(secretBytes)).toString('base64url');
  }

  #newSecret({ user, maker = null }: Holder, lifetimeMs: number, origin: Origin | null): Secret {
    const secret = this.#randomText();
    const createdAt = this.#deps.clock.wallNow();
    const expiresAt = createdAt + lifetimeMs;
    return { secret, record: { user, maker, createdAt, expiresAt, origin } };
  }
}

/**
 * Returns a session's public id: a prefix of the secret's hash, which does not reveal the secret.
 */
function shortId(id: string): string {
  return id.slice(0, 16);
}

/** Returns the caller's session id, or undefined if the caller does not use a session. */
export function sessionIdOf({ principal }: Caller): string | undefined {
  return principal?.kind === 'session' ? principal.sessionId : undefined;
}

/** A record with an expiry time in wall-clock milliseconds. */
interface Expiring {
  readonly expiresAt: number;
}

/** A bounded collection of expiring records, keyed by the hashes of their secrets. */
class HashedSecrets<Item extends Expiring> {
  readonly #deps: SessionsDeps;
  readonly #countMax: number;
  readonly #records: Collection<Item>;

  constructor(deps: SessionsDeps, collection: CollectionName, countMax: number) {
    this.#deps = deps;
    this.#records = new Collection(collection, deps.onChange);
    this.#countMax = countMax;
  }

  async start(): Promise<void> {
    await this.#records.load(this.#deps.store);
  }

  find(id: string): Item | undefined {
    const record = this.#records.get(id);
    return record !== undefined && this.#isUnexpired(record) ? record : undefined;
  }

  unexpired(): readonly (readonly [id: string, record: Item])[] {
    return this.#records.all().filter(([, record]) => this.#isUnexpired(record));
  }

  /**
   * Adds a record and deletes expired ones. At the limit, also evicts the records that expire
   * first.
   */
  add(id: string, record: Item): Step[] {
    const all = this.#records.all().toSorted(([, a], [, b]) => a.expiresAt - b.expiresAt);
    const excess = Math.max(0, all.length + 1 - this.#countMax);
    const dropped = all.filter(([, old], index) => index < excess || !this.#isUnexpired(old));
    return [
      this.#records.put(id, record),
      ...dropped.map(([oldId]) => this.#records.delete(oldId)),
    ];
  }

  end(id: string): Step {
    return this.#records.delete(id);
  }

  /** Includes expired records, which would be valid again if the clock were set back. */
  endAll(): Step[] {
    return this.#records.all().map(([id]) => this.end(id));
  }

  #isUnexpired(record: Item): boolean {
    return this.#deps.clock.wallNow() < record.expiresAt;
  }
}
