/** Interfaces through which the API server identifies callers and limits their requests. */
import type { ApiRole, Creator, Scope } from '../../domain/roles.ts';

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
  /** The principal of a personal key, such as `user:anna`. Absent if the key is its own principal. */
  readonly actsAs?: string | undefined;
  /** Absent if the key can use the whole API. */
  readonly scopes?: readonly Scope[] | undefined;
}

export interface SessionIdentity extends Identity {
  readonly sessionId: string;
  /** The creator of a sign-in link with the admin role. Absent for other sessions. */
  readonly actsAs?: string | undefined;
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
