/**
 * Sign-in with the operating system accounts of the controller's host, and their mapping to roles.
 */

import { type ApiRole, apiRoles, isUserName } from '../../../domain/roles.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { type Config, listOf } from '../../../platform/config/model/config.ts';
import type { HostAccounts, HostAuthResult } from '../ports.ts';

/** Interval at which the groups of signed-in accounts are checked again. */
const refreshIntervalMs = 60_000;
/** Number of accounts that are looked up concurrently. */
const concurrentLookups = 16;
/** Minimum duration of a failed sign-in. Exceeds PAM's own failure delay (pam_unix: 2 s ± 25%). */
const failureDelayMs = 3000;

export interface HostSigninDeps {
  readonly accounts: HostAccounts;
  readonly roles: HostRoles;
  readonly clock: Clock;
  /** Creates the user of an account that has signed in. Rejects with CONFLICT if the name is taken. */
  admit(name: string, role: ApiRole, source: string): Promise<void>;
  /** Stores the current role of an account's user. Never rejects. */
  recordRole(name: string, role: ApiRole): Promise<void>;
  /** The names of the users that `admit` has created. */
  users(): readonly string[];
}

/** Reads the role assignments for host accounts from the `pam.*` settings. */
export function hostRoles(config: Config): HostRoles {
  return {
    admin: listOf(config, 'pam.admins'),
    submitter: listOf(config, 'pam.submitters'),
    viewer: listOf(config, 'pam.viewers'),
    guest: listOf(config, 'pam.guests'),
  };
}

export type HostSignin =
  | { readonly kind: 'good'; readonly user: string }
  | {
      readonly kind: 'refused';
      /** Null if the name is not an account that is allowed to sign in. */
      readonly user: string | null;
      /** For the audit log. */
      readonly cause: string;
      /** For a client that supplied the correct password. */
      readonly reason?: string;
    };

/** Authenticates host accounts, and tracks the roles of their users. */
export class HostSignins {
  readonly #deps: HostSigninDeps;
  /** The role of each account at the last refresh. */
  readonly #roles = new Map<string, ApiRole>();
  #cancel: (() => void) | null = null;
  #isStopped = true;

  constructor(deps: HostSigninDeps) {
    this.#deps = deps;
  }

  /** Loads the roles of the tracked accounts, and starts the periodic refresh. */
  async start(): Promise<void> {
    this.#isStopped = false;
    await this.#refresh();
  }

  /** Idempotent. */
  stop(): void {
    this.#isStopped = true;
    this.#cancel?.();
    this.#cancel = null;
  }

  /** Returns the current role of an account, or undefined if it has none. */
  roleOf(name: string): ApiRole | undefined {
    return this.#roles.get(name);
  }

  /**
   * Checks a password. Every failure takes the same time, whichever account is named. Only accounts
   * that have a role are passed to PAM, so an attacker cannot guess the passwords of other accounts
   * or lock them out. Rejects with UNAVAILABLE, TIMEOUT or RESOURCE_EXHAUSTED.
   */
  verify(name: string, password: string, source: string): Promise<HostSignin> {
    return this.#withFailureDelay(async () => {
      const role = await this.#lookUpRole(name);
      if (role === undefined) return { kind: 'refused', user: null, cause: noRoleCause };
      const signin = signinOf(name, await this.#deps.accounts.verify(name, password, source));
      if (signin.kind === 'good') {
        await this.#deps.admit(name, role, source);
        await this.#setRole(name, role);
      }
      return signin;
    });
  }

  /** Like `verify`, for a user who is linked to an account. The `pam.*` roles do not apply. */
  verifyLinked(
    user: string,
    account: string,
    password: string,
    source: string,
  ): Promise<HostSignin> {
    return this.#withFailureDelay(async () =>
      signinOf(user, await this.#deps.accounts.verify(account, password, source)),
    );
  }

  async #withFailureDelay(verify: () => Promise<HostSignin>): Promise<HostSignin> {
    const failureDelay = this.#pause(failureDelayMs);
    const signin = await verify();
    if (signin.kind === 'good') failureDelay.cancel();
    else await failureDelay.elapsed;
    return signin;
  }

  /** Whether a host account of this name may sign in. */
  async hasAccount(name: string): Promise<boolean> {
    return (await this.#lookUpRole(name)) !== undefined;
  }

  async #lookUpRole(name: string): Promise<ApiRole | undefined> {
    const { accounts, roles } = this.#deps;
    if (!isUserName(name) || !mayHaveRole(roles, name)) return undefined;
    const groups = await accounts.groupsOf(name);
    return groups && hostRole(roles, name, groups);
  }

  /**
   * Refreshes the roles. An account loses its role when it is removed from its group, deleted or
   * locked. Never rejects.
   */
  async #refresh(): Promise<void> {
    try {
      await this.#refreshRoles();
    } finally {
      if (!this.#isStopped) {
        this.#cancel = this.#deps.clock.after(refreshIntervalMs, () => void this.#refresh());
      }
    }
  }

  async #refreshRoles(): Promise<void> {
    const names = this.#deps.users();
    for (let at = 0; at < names.length; at += concurrentLookups) {
      const refreshRole = async (name: string) => {
        const isClosed = await this.#deps.accounts.isLockedOrExpired(name);
        const role = isClosed ? undefined : await this.#lookUpRole(name);
        if (role === undefined) this.#roles.delete(name);
        else await this.#setRole(name, role);
      };
      await Promise.all(names.slice(at, at + concurrentLookups).map(refreshRole));
    }
  }

  async #setRole(name: string, role: ApiRole): Promise<void> {
    this.#roles.set(name, role);
    await this.#deps.recordRole(name, role);
  }

  #pause(delayMs: number): { readonly elapsed: Promise<void>; cancel(): void } {
    const { promise, resolve } = Promise.withResolvers<void>();
    return { elapsed: promise, cancel: this.#deps.clock.after(delayMs, resolve) };
  }
}

const noRoleCause = 'no user has this name, and no pam.* setting gives it a role';

function signinOf(user: string, result: HostAuthResult): HostSignin {
  if (result.kind === 'good') return { kind: 'good', user };
  if (result.kind === 'wrong') return { kind: 'refused', user, cause: 'PAM rejected the password' };
  return { kind: 'refused', user, cause: result.reason, reason: result.reason };
}

/** The host accounts that have each role: account names, and groups as `@group`. */
type HostRoles = Readonly<Partial<Record<ApiRole, readonly string[]>>>;

/** Highest role first, so that an account that matches several roles gets the highest. */
const order: readonly ApiRole[] = apiRoles.toReversed();

/** Whether the account could have a role, either by name or through a group not yet looked up. */
export function mayHaveRole(roles: HostRoles, name: string): boolean {
  return order.some((role) =>
    roles[role]?.some((entry) => entry === name || entry.startsWith('@')),
  );
}

/** Returns the account's role, or undefined if it is not allowed to sign in. */
export function hostRole(
  roles: HostRoles,
  name: string,
  groups: readonly string[],
): ApiRole | undefined {
  const entries = new Set([name, ...groups.map((group) => `@${group}`)]);
  return order.find((role) => roles[role]?.some((entry) => entries.has(entry)));
}
