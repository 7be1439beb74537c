/**
 * Interfaces for resolving credentials, hashing passwords and checking operating system accounts.
 */
import type { OidcIdentity, OidcRoles } from './model/oidc.ts';
import type { ApiRole, Creator, Scope, StoredPassword } from './model/roles.ts';

/** The holder of a credential, with the holder's current role. */
export interface Identity {
  readonly name: string;
  /** The account that the credential belongs to, or null if there is none. */
  readonly user: string | null;
  readonly role: ApiRole;
}

/** The identity behind an API key, which can be limited to parts of the API. */
export interface KeyIdentity extends Identity {
  readonly keyId: string;
  /** Whether the key acts as its account. */
  readonly isPersonal?: boolean | undefined;
  /** Absent if the key can use the whole API. */
  readonly scopes?: readonly Scope[] | undefined;
}

export interface SessionIdentity extends Identity {
  readonly sessionId: string;
  /** The principal that created the session. Null if it was created locally on a controller. */
  readonly maker: Creator | null;
}

/** The account that a node's local users are mapped to. */
export interface LocalUser {
  readonly name: string;
  /** Null if the account is disabled or was removed. */
  readonly role: ApiRole | null;
}

/**
 * Resolves an API key or session secret to an identity. Returns undefined if the credential is
 * invalid.
 */
export interface IdentitySource {
  findByKey(text: string): KeyIdentity | undefined;
  findBySession(secret: string): SessionIdentity | undefined;
  /** Returns the id of the principal that has a name such as `key:ci` now. */
  principalIdOf(name: string): string;
  /** Implemented only on the active controller. The default node is the controller's own. */
  localUserOf?(nodeId?: string): LocalUser | undefined;
}

/** The limit that rejects a request. */
export interface ExceededRateLimit {
  readonly kind: 'key' | 'account';
  readonly name: string;
  readonly perMinute: number;
  /** The time until the limit admits the request. */
  readonly waitMs: number;
}

/** The request rate limits of API keys and accounts. */
export interface RateLimits {
  /**
   * Counts a request against both limits and returns null, or counts nothing and returns the exceeded limit.
   * @param mayOverdraw Admits the request unless a minute's requests are already overdrawn.
   */
  take(keyId: string | null, user: string | null, mayOverdraw: boolean): ExceededRateLimit | null;
}

/**
 * Hashes and verifies passwords. Both operations are deliberately slow and memory-hard, and reject
 * with RESOURCE_EXHAUSTED when too many calls are queued.
 */
export interface Passwords {
  hashPassword(password: string): Promise<StoredPassword>;
  /**
   * Returns whether the password matches the stored hash.
   * @param stored Undefined for an unknown account. The check then takes just as long and returns
   *   false.
   */
  verifyPassword(password: string, stored: StoredPassword | undefined): Promise<boolean>;
}

/** The result of checking a password against an operating system account. */
export type HostAuthResult =
  | { readonly kind: 'good' }
  /** The account is unknown or the password is incorrect. */
  | { readonly kind: 'wrong' }
  /**
   * The account cannot be used, or requires more than a password. `reason` is shown to the user.
   */
  | { readonly kind: 'unusable'; readonly reason: string };

/** The operating system's user accounts on this host. */
export interface HostAccounts {
  /** Returns the names of the account's groups, or undefined if the account does not exist. */
  groupsOf(name: string): Promise<readonly string[] | undefined>;
  /** Whether the account is locked or has expired. */
  isLockedOrExpired(name: string): Promise<boolean>;
  /**
   * Checks a password. Rejects with UNAVAILABLE (the host cannot check passwords at the moment),
   * TIMEOUT or RESOURCE_EXHAUSTED.
   * @param remoteHost The client's address.
   */
  verify(name: string, password: string, remoteHost: string): Promise<HostAuthResult>;
}

/** The random values that tie a provider's response to the request of one browser. */
export interface OidcChecks {
  readonly state: string;
  readonly nonce: string;
  /** The PKCE code verifier (RFC 7636). */
  readonly verifier: string;
}

/** The OpenID Connect provider of the `oidc.*` settings. Both methods can reject with UNAVAILABLE. */
export interface OidcProvider {
  /** The provider's host, for display. */
  readonly name: string;
  readonly roles: OidcRoles;
  /** Returns the URL to which the browser is sent. */
  begin(redirectUri: string): Promise<{ readonly url: string; readonly checks: OidcChecks }>;
  /** Validates the provider's response. Rejects with UNAUTHENTICATED. */
  finish(callbackUrl: URL, checks: OidcChecks): Promise<OidcIdentity>;
}
