import { hash } from 'node:crypto';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { RandomSource } from '../../lib/ports/random.ts';
import { isoTime } from '../../lib/wall-time.ts';
import {
  type Caller,
  isPerson,
  type KnownCaller,
  makerOf,
  userOf,
} from '../../platform/http/api/caller.ts';
import type { Operations } from '../../platform/http/api/endpoint.ts';
import {
  type AuditedCommit,
  Collection,
  noSuch,
  type Step,
} from '../../platform/store/controller/collection.ts';
import type { Store } from '../../platform/store/ports.ts';
import type { sessions as endpoints, SessionView } from '../api/sessions.ts';
import { type ApiRole, type Creator, hasRole, isMadeBy } from '../model/roles.ts';
import type { Call } from './audit.ts';
import type { Identities } from './identities.ts';

/** How long a sign-in link can be used, once. */
export const linkMs = 10 * 60_000;
/** How long a session lasts (architecture, section 8) … */
export const sessionMs = 8 * 3600_000;
/** … and when the browser is to remember it. */
export const rememberedSessionMs = 30 * 24 * 3600_000;
const secretBytes = 32;
const agentLengthMax = 200;

/** Whose session or link it is. */
interface Holder {
  /** Who: a user, or the actor that made the link, e.g. `local`. */
  readonly name: string;
  /** The account that it depends on; null: none. */
  readonly user: string | null;
  /** The most it may do. An account may have less. */
  readonly role: ApiRole;
  /** What it ends with, and what is made in it; null or absent: the machine of a controller. */
  readonly maker?: Creator | null;
}

/** Where a session was begun: for people, to know it by. */
export interface Origin {
  readonly source: string;
  /** The browser, as it calls itself. */
  readonly agent: string | null;
}

/**
 * A sign-in link or a session as the store keeps it (collections `signin_links` and `sessions`), under
 * the SHA-256 of its secret. Times are wall-clock ms.
 */
interface SessionRecord extends Holder {
  readonly createdAt: number;
  readonly expiresAt: number;
  /** Null: a link. */
  readonly origin: Origin | null;
}

interface SessionsDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly random: RandomSource;
}

export interface Secret {
  /** Shown once. URL-safe. */
  readonly secret: string;
  readonly record: SessionRecord;
}

/** A session with the name that it has in lists, which is no secret. */
interface ListedSession {
  readonly id: string;
  readonly record: SessionRecord;
}

/** Browsers that are signed in, and the one-time links that sign them in. */
export class Sessions {
  readonly #deps: SessionsDeps;
  readonly #links: HashedSecrets<SessionRecord>;
  readonly #sessions: HashedSecrets<SessionRecord>;

  constructor(deps: SessionsDeps) {
    this.#deps = deps;
    this.#links = new HashedSecrets(deps, 'signin_links', limits.signinLinksMax);
    this.#sessions = new HashedSecrets(deps, 'sessions', limits.sessionsMax);
  }

  async start(): Promise<void> {
    await this.#links.start();
    await this.#sessions.start();
  }

  async createLink(holder: Holder, audit: AuditedCommit): Promise<Secret> {
    const link = this.#newSecret(holder, linkMs, null);
    const steps = this.#links.add(hash('sha256', link.secret), link.record);
    await audit.commit(this.#deps.store, [], steps);
    return link;
  }

  /**
   * The session that this link opens; undefined when it is unknown, used or too old.
   * @param auditOf how that is committed
   */
  async redeem(
    linkSecret: string,
    origin: Origin,
    auditOf: (holder: Holder) => AuditedCommit,
  ): Promise<Secret | undefined> {
    const id = hash('sha256', linkSecret);
    const link = this.#links.find(id);
    if (link === undefined) return undefined;
    return await this.#begin(link, sessionMs, origin, auditOf(link), [this.#links.end(id)]);
  }

  /** Signs in whoever has shown who they are. */
  async begin(
    holder: Holder,
    lifeMs: number,
    origin: Origin,
    audit: AuditedCommit,
  ): Promise<Secret> {
    return await this.#begin(holder, lifeMs, origin, audit, []);
  }

  find(sessionSecret: string): ListedSession | undefined {
    const id = hash('sha256', sessionSecret);
    const record = this.#sessions.find(id);
    return record && { id: shortId(id), record };
  }

  /** Newest first. */
  list(): readonly ListedSession[] {
    return this.#sessions
      .live()
      .map(([id, record]) => ({ id: shortId(id), record }))
      .toSorted((a, b) => b.record.createdAt - a.record.createdAt);
  }

  /** Ends it at once. Undefined: there is none. */
  async end(id: string, audit: AuditedCommit): Promise<SessionRecord | undefined> {
    const found = this.#sessions.live().find(([fullId]) => shortId(fullId) === id);
    if (found === undefined) return undefined;
    const [fullId, record] = found;
    await audit.commit(this.#deps.store, [], [this.#sessions.end(fullId)]);
    return record;
  }

  /**
   * Ends all that somebody made, links too.
   * @param except the id of the session that stays
   */
  endAllOf(maker: Creator, except?: string): Step[] {
    return [this.#sessions, this.#links].flatMap((secrets) =>
      secrets
        .live()
        .filter(([id, record]) => isMadeBy(record, maker) && shortId(id) !== except)
        .map(([id]) => secrets.end(id)),
    );
  }

  async #begin(
    holder: Holder,
    lifeMs: number,
    { source, agent }: Origin,
    audit: AuditedCommit,
    others: readonly Step[],
  ): Promise<Secret> {
    const origin = { source, agent: agent?.slice(0, agentLengthMax) ?? null };
    const session = this.#newSecret(holder, lifeMs, origin);
    const steps = this.#sessions.add(hash('sha256', session.secret), session.record);
    await audit.commit(this.#deps.store, [], [...others, ...steps]);
    return session;
  }

  #newSecret(
    { name, user, role, maker = null }: Holder,
    lifeMs: number,
    origin: Origin | null,
  ): Secret {
    const secret = Buffer.from(this.#deps.random.bytes(secretBytes)).toString('base64url');
    const createdAt = this.#deps.clock.wallNow();
    const expiresAt = createdAt + lifeMs;
    return { secret, record: { name, user, role, maker, createdAt, expiresAt, origin } };
  }
}

/** A part of a hash: it names the session, and nobody comes from it to the secret. */
function shortId(id: string): string {
  return id.slice(0, 16);
}

interface SessionDeps {
  readonly sessions: Sessions;
  readonly identities: Identities;
  /** Where people reach the console, e.g. `https://192.168.1.5:7443`. */
  consoleOrigin(): string;
}

/** Who is signed in. Everybody sees and ends their own sessions, admins those of all. */
export function sessionOperations({
  sessions,
  identities,
  consoleOrigin,
}: SessionDeps): Operations<typeof endpoints, Call> {
  const visible = (caller: KnownCaller): readonly ListedSession[] => {
    const all = sessions.list();
    if (hasRole(caller.principal.role, 'admin')) return all;
    const user = isPerson(caller.principal) ? userOf(caller) : null;
    const own = sessionIdOf(caller);
    return all.filter(({ id, record }) => id === own || (user !== null && record.user === user));
  };
  const viewOf = ({ id, record }: ListedSession, caller: Caller): SessionView => ({
    id,
    name: record.name,
    user: record.user,
    role: identities.roleOf(record) ?? 'viewer',
    created_at: isoTime(record.createdAt),
    expires_at: isoTime(record.expiresAt),
    source: record.origin?.source ?? '',
    agent: record.origin?.agent ?? null,
    is_current: id === sessionIdOf(caller),
  });
  return {
    who(_input, { caller }) {
      const { kind, actor, role } = caller.principal;
      const current = sessions.list().find(({ id }) => id === sessionIdOf(caller));
      const session = current === undefined ? null : viewOf(current, caller);
      return { kind, actor, role, user: userOf(caller), session };
    },
    /** Newest first. */
    list: (_input, { caller }) => visible(caller).map((session) => viewOf(session, caller)),
    /** Signs a browser out. Rejects with NOT_FOUND, also for those of others. */
    async end({ id }, { caller, commit }) {
      const session = visible(caller).find((each) => each.id === id);
      if (session === undefined) throw noSuch('session', id, []);
      const told = commit.saying({ subject: session.record.name, details: id });
      if ((await sessions.end(id, told)) === undefined) throw noSuch('session', id, []);
      return viewOf(session, caller);
    },
    /** A link that signs a browser in, once, with the role. */
    async createLink({ role = 'admin' }, { caller, commit }) {
      const { actor: name } = caller.principal;
      const holder = { name, user: userOf(caller), role, maker: makerOf(caller) };
      const link = await sessions.createLink(holder, commit);
      return {
        url: `${consoleOrigin()}/signin?token=${link.secret}`,
        expires_at: isoTime(link.record.expiresAt),
      };
    },
  };
}

/** Of the browser that asks. */
export function sessionIdOf({ principal }: Caller): string | undefined {
  return principal?.kind === 'session' ? principal.sessionId : undefined;
}

/** Until when it is good, in wall-clock ms. */
interface Expiring {
  readonly expiresAt: number;
}

/** A bounded collection of records under the hashes of secrets, in memory and in the store. */
class HashedSecrets<Kept extends Expiring> {
  readonly #deps: { readonly store: Store; readonly clock: Clock };
  readonly #countMax: number;
  readonly #records: Collection<Kept>;

  constructor(
    deps: { readonly store: Store; readonly clock: Clock },
    collection: string,
    countMax: number,
  ) {
    this.#deps = deps;
    this.#records = new Collection(collection);
    this.#countMax = countMax;
  }

  async start(): Promise<void> {
    await this.#records.load(this.#deps.store);
  }

  find(id: string): Kept | undefined {
    const record = this.#records.get(id);
    return record !== undefined && this.#isLive(record) ? record : undefined;
  }

  live(): readonly (readonly [id: string, record: Kept])[] {
    return this.#records.all().filter(([, record]) => this.#isLive(record));
  }

  /** Adds it, and drops what is over, or ends first where there are too many. */
  add(id: string, record: Kept): Step[] {
    const all = this.#records.all().toSorted(([, a], [, b]) => a.expiresAt - b.expiresAt);
    const tooMany = Math.max(0, all.length + 1 - this.#countMax);
    const dropped = all.filter(([, old], index) => index < tooMany || !this.#isLive(old));
    return [
      this.#records.put(id, record),
      ...dropped.map(([oldId]) => this.#records.delete(oldId)),
    ];
  }

  end(id: string): Step {
    return this.#records.delete(id);
  }

  #isLive(record: Kept): boolean {
    return this.#deps.clock.wallNow() < record.expiresAt;
  }
}
