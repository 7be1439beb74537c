import type { ApiRole, Creator, Scope, StoredPassword } from './model/roles.ts';

/** Whom credentials belong to, and what they may do now. */
export interface Identity {
  readonly name: string;
  /** The account that they depend on; null: none. */
  readonly user: string | null;
  readonly role: ApiRole;
}

/** A key may open a part of the API only. */
export interface KeyIdentity extends Identity {
  readonly keyId: string;
  /** Absent: all of it. */
  readonly scopes?: readonly Scope[] | undefined;
}

export interface SessionIdentity extends Identity {
  readonly sessionId: string;
  /** With what it was made; null: at the machine of a controller. */
  readonly maker: Creator | null;
}

/** Finds who shows a key or a session; undefined: it is not good. */
export interface IdentitySource {
  ofKey(text: string): KeyIdentity | undefined;
  ofSession(secret: string): SessionIdentity | undefined;
}

/**
 * Turns passwords into what can be stored, and checks them. Both cost much time and memory on purpose, and
 * reject with RESOURCE_EXHAUSTED when too many others wait.
 */
export interface Passwords {
  seal(password: string): Promise<StoredPassword>;
  /** @param stored undefined: there is no such account; that takes as long, and is false */
  isRight(password: string, stored: StoredPassword | undefined): Promise<boolean>;
}

/** Whether a password is that of an account of this machine. */
export type HostVerdict =
  | { readonly kind: 'good' }
  /** Unknown, or the password is not its. */
  | { readonly kind: 'wrong' }
  /** The account may not be used, or not by a password alone; why, for people. */
  | { readonly kind: 'unusable'; readonly reason: string };

/** The accounts of people on this machine, as its operating system knows them. */
export interface HostAccounts {
  /** Names of the account's groups; undefined: there is no such account. */
  groupsOf(name: string): Promise<readonly string[] | undefined>;
  /** Was it locked, or has it expired? */
  isClosed(name: string): Promise<boolean>;
  /**
   * Rejects with UNAVAILABLE (the machine cannot check passwords now), TIMEOUT, RESOURCE_EXHAUSTED.
   * @param remoteHost where the person is
   */
  verify(name: string, password: string, remoteHost: string): Promise<HostVerdict>;
}
