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
  /** The principal of a login, such as `user:anna`. Absent if the key is its own principal. */
  readonly actsAs?: string | undefined;
  /** Absent if the key can use the whole API. */
  readonly scopes?: readonly Scope[] | undefined;
}

export interface SessionIdentity {
  readonly sessionId: string;
  readonly user: string;
  readonly role: ApiRole;
  /** The principal that created the session. Null if it was created locally on a controller. */
  readonly maker: Creator | null;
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
  /** The principal that the owner of a controller's socket acts as, such as `user:anna`. */
  rootActor(): string;
  isController(nodeId: string): boolean;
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
