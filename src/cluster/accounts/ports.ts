/** Interfaces for hashing passwords, and for checking operating system and OIDC accounts. */

import type { StoredPassword } from '../../domain/roles.ts';
import type { OidcIdentity, OidcRoles } from './model/oidc.ts';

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
