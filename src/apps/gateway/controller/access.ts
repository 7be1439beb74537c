/** Sends gateways the credentials that services admit, and issues the tickets of the browser sign-in. */
import { isDeepStrictEqual } from 'node:util';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import type { Keys } from '../../../cluster/accounts/controller/keys.ts';
import type { ListedSession, Sessions } from '../../../cluster/accounts/controller/sessions.ts';
import type { SecretBox } from '../../../cluster/membership/identity/ports.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import { type Repeater, repeat } from '../../../lib/repeat.ts';
import { gatewayLimits } from '../limits.ts';
import {
  type AccessRule,
  type AccessTable,
  admits,
  type Credential,
  callbackPath,
  emptyAccessTable,
} from '../model/access.ts';
import { issueTicket } from './signin-tokens.ts';

/**
 * The table is rebuilt after each stored change. This catches the others, such as a host account's groups.
 */
const refreshMs = 10_000;
const unusedRefreshMs = 3600_000;

/** A service that requires sign-in. */
interface ProtectedService {
  readonly id: string;
  readonly name: string;
  readonly rule: AccessRule;
}

interface ServiceAccessDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly secretBox: SecretBox;
  readonly keys: Keys;
  readonly sessions: Sessions;
  readonly identities: Identities;
  services(): readonly ProtectedService[];
  /** Returns the name of the service that this cluster serves at `host` (with an optional port). */
  serviceAt(host: string): string | undefined;
  consoleOrigin(): string;
  broadcast(table: AccessTable): void;
}

interface TicketRequest {
  readonly host: string;
  readonly state: string;
  /** The path to which the gateway finally redirects. */
  readonly next: string;
}

export class ServiceAccess {
  readonly #deps: ServiceAccessDeps;
  /** The last table that was sent to all nodes. */
  #table = emptyAccessTable;
  #loop: Repeater | null = null;

  constructor(deps: ServiceAccessDeps) {
    this.#deps = deps;
  }

  start(): void {
    const { clock, log, services } = this.#deps;
    const step = async () => {
      this.#publish();
      return services().length > 0 ? refreshMs : unusedRefreshMs;
    };
    this.#loop = repeat(clock, step, (error) => {
      const { message: problem } = toMusterError(error);
      log.error('failed to send credentials to the gateways', { problem });
      return refreshMs;
    });
  }

  async stop(): Promise<void> {
    await this.#loop?.stop();
  }

  /** Call this when a service, key, session or account has changed. */
  refresh(): void {
    this.#loop?.wake();
  }

  /** Returns the service at `host`. Throws NOT_FOUND, so that no ticket is sent to a foreign host. */
  #serviceAt(host: string): ProtectedService {
    const name = this.#deps.serviceAt(host);
    const service = this.#deps.services().find((one) => one.name === name);
    if (service !== undefined) return service;
    throw new MusterError('NOT_FOUND', 'no service with sign-in has this address', {
      details: host,
      suggestion:
        'Use the URL in `muster services list`. To sign in under another name, add it with --domain or set gateway.domain.',
    });
  }

  /** Returns the URL that signs the session in to a service. Throws NOT_FOUND or PERMISSION_DENIED. */
  callbackUrl(sessionId: string, { host, state, next }: TicketRequest): string {
    const service = this.#serviceAt(host);
    const session = this.#deps.sessions.list().find(({ id }) => id === sessionId);
    const [credential] = session ? this.#sessionCredential(session) : [];
    if (credential === undefined || !admits(service.rule, credential)) {
      throw new MusterError('PERMISSION_DENIED', `you do not have access to ${service.name}`, {
        details: `you are signed in as ${credential?.name}, with the role ${credential?.role}`,
        suggestion: `Its owner can admit you with: muster services update ${service.name} --auth-user NAME`,
      });
    }
    const ticket = issueTicket(credential, service.id, state, this.#deps.clock.wallNow());
    return `https://${host}${callbackPath}?${new URLSearchParams({ ticket, next }).toString()}`;
  }

  #publish(): void {
    const table = this.currentTable();
    if (isDeepStrictEqual(table, this.#table)) return;
    this.#table = table;
    this.#deps.broadcast(table);
  }

  currentTable(): AccessTable {
    const { services, sessions, consoleOrigin } = this.#deps;
    const rules = services().map(({ rule }) => rule);
    if (rules.length === 0) return emptyAccessTable;
    const admitted = (all: readonly Credential[]) =>
      fairShare(all.filter((one) => rules.some((rule) => admits(rule, one))));
    const ofSessions = sessions.list().flatMap((session) => this.#sessionCredential(session));
    const credentials = [...admitted(this.#keyCredentials()), ...admitted(ofSessions)];
    return { signin_origin: consoleOrigin(), credentials };
  }

  #keyCredentials(): readonly Credential[] {
    const { keys, identities } = this.#deps;
    return keys.list().flatMap((key) => {
      const { id, name, hash, user = null, scopes, expiresAt } = key;
      const role = identities.roleOf({ user, role: key.role });
      if (role === undefined || scopes?.includes('gateway') === false) return [];
      const actsAs = key.isLogin ? user : null;
      const names = { name: actsAs ?? `key:${name}`, key: `key:${name}` };
      return { id, verifier: hash, ...names, role, ...(expiresAt && { expires_at: expiresAt }) };
    });
  }

  /** Returns the session's credential as a list of one, or none if its account is disabled. */
  #sessionCredential({ id, record }: ListedSession): readonly Credential[] {
    const role = this.#deps.identities.roleOfUser(record.user);
    if (role === undefined) return [];
    const verifier = this.#deps.secretBox.deriveKey(`gateway-session/${id}`);
    const expiry = { expires_at: record.expiresAt };
    return [{ id, verifier, name: record.user, role, ...expiry }];
  }
}

/**
 * Cuts a list that is ordered newest first to half of the table. Each user's newest credential is kept
 * before any user's second one, so that one user cannot displace the others.
 */
function fairShare(credentials: readonly Credential[]): readonly Credential[] {
  const byName = Map.groupBy(credentials, ({ name }) => name);
  return [...byName.values()]
    .flatMap((own) => own.map((credential, rank) => ({ credential, rank })))
    .toSorted((a, b) => a.rank - b.rank)
    .slice(0, gatewayLimits.gatewayCredentialsMax / 2)
    .map(({ credential }) => credential);
}
