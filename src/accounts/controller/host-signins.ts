import type { Clock } from '../../lib/ports/clock.ts';
import { type Config, listOf } from '../../platform/config/model/config.ts';
import { type ApiRole, apiRoles, isUserName } from '../model/roles.ts';
import type { HostAccounts } from '../ports.ts';

/** How soon a change of groups counts for those who are signed in. */
const lookAgainMs = 60_000;
/** Groups that are asked for at once. */
const looksAtOnce = 16;
/** Longer than PAM lets one wait who is refused (pam_unix: 2 s, more or less a quarter). */
const refusalMs = 3000;

export interface HostSigninDeps {
  readonly accounts: HostAccounts;
  readonly roles: HostRoles;
  /** What the machine's node is called in the names of its accounts. */
  node(): string;
  readonly clock: Clock;
  /** Is the name that of a user of the cluster? Then the account of the machine does not count. */
  isTaken(name: string): boolean;
  /** All on whom sessions and keys depend, users of the cluster too. */
  dependents(): Iterable<string>;
}

/** Who may sign in, as the settings of the controller's machine say. */
export function hostRoles(config: Config): HostRoles {
  return {
    admin: listOf(config, 'pam.admins'),
    operator: listOf(config, 'pam.operators'),
    submitter: listOf(config, 'pam.submitters'),
    viewer: listOf(config, 'pam.viewers'),
  };
}

export type HostSignin =
  | { readonly kind: 'good'; readonly user: string }
  /** @property user null: no account that could sign in */
  | { readonly kind: 'refused'; readonly user: string | null; readonly reason: string | null };

/** Signs in the machine's own accounts, and knows what they may do as long as they are signed in. */
export class HostSignins {
  readonly #deps: HostSigninDeps;
  /** What accounts may do, as it was when it was looked at last. */
  readonly #roles = new Map<string, ApiRole>();
  #cancel: (() => void) | null = null;
  #isStopped = true;

  constructor(deps: HostSigninDeps) {
    this.#deps = deps;
  }

  /** Learns what those may do who are still signed in. */
  async start(): Promise<void> {
    this.#isStopped = false;
    await this.#look();
  }

  /** Idempotent. */
  stop(): void {
    this.#isStopped = true;
    this.#cancel?.();
    this.#cancel = null;
  }

  /** What `alice@nas` may do now; undefined: nothing (any more). */
  roleOf(user: string): ApiRole | undefined {
    const name = hostAccountOf(user, this.#deps.node());
    return name === undefined || this.#deps.isTaken(name) ? undefined : this.#roles.get(name);
  }

  /**
   * Refusals take equally long, whoever is asked for. Only accounts that may sign in are tried: nobody can
   * try the passwords of others, or lock them. Rejects with UNAVAILABLE, TIMEOUT, RESOURCE_EXHAUSTED.
   */
  async verify(name: string, password: string, source: string): Promise<HostSignin> {
    const refusal = this.#pause(refusalMs);
    const signin = await this.#verify(name, password, source);
    if (signin.kind === 'good') refusal.cancel();
    else await refusal.over;
    return signin;
  }

  async #verify(name: string, password: string, source: string): Promise<HostSignin> {
    const { accounts, node } = this.#deps;
    const role = await this.#roleNow(name);
    if (role === undefined) return { kind: 'refused', user: null, reason: null };
    const user = hostUser(name, node());
    const verdict = await accounts.verify(name, password, source);
    if (verdict.kind !== 'good') {
      const reason = verdict.kind === 'unusable' ? verdict.reason : null;
      return { kind: 'refused', user, reason };
    }
    this.#roles.set(name, role);
    return { kind: 'good', user };
  }

  async #roleNow(name: string): Promise<ApiRole | undefined> {
    const { accounts, roles } = this.#deps;
    if (!isUserName(name) || !mayBeListed(roles, name)) return undefined;
    const groups = await accounts.groupsOf(name);
    return groups && hostRole(roles, name, groups);
  }

  /**
   * Somebody who left a group or the machine, or whose account was locked, loses what it gave. Never rejects.
   */
  async #look(): Promise<void> {
    try {
      await this.#lookAtAll();
    } finally {
      if (!this.#isStopped) {
        this.#cancel = this.#deps.clock.after(lookAgainMs, () => void this.#look());
      }
    }
  }

  async #lookAtAll(): Promise<void> {
    const names = [...this.#signedIn()];
    for (let at = 0; at < names.length; at += looksAtOnce) {
      const look = async (name: string) => {
        const isClosed = await this.#deps.accounts.isClosed(name);
        const role = isClosed ? undefined : await this.#roleNow(name);
        if (role === undefined) this.#roles.delete(name);
        else this.#roles.set(name, role);
      };
      await Promise.all(names.slice(at, at + looksAtOnce).map(look));
    }
  }

  #signedIn(): ReadonlySet<string> {
    const { dependents, node } = this.#deps;
    const names = [...dependents()].flatMap((user) => hostAccountOf(user, node()) ?? []);
    return new Set(names);
  }

  #pause(delayMs: number): { readonly over: Promise<void>; cancel(): void } {
    const { promise, resolve } = Promise.withResolvers<void>();
    return { over: promise, cancel: this.#deps.clock.after(delayMs, resolve) };
  }
}

/** Who of a machine's own accounts may sign in: names, and groups as `@group`. */
type HostRoles = Readonly<Partial<Record<ApiRole, readonly string[]>>>;

/** The highest first: who is named twice has what is more. */
const order: readonly ApiRole[] = apiRoles.toReversed();

/** May somebody of this name have a role, by the name itself or by a group that is not known yet? */
export function mayBeListed(roles: HostRoles, name: string): boolean {
  return order.some((role) =>
    roles[role]?.some((entry) => entry === name || entry.startsWith('@')),
  );
}

/** What an account may do; undefined: it may not sign in. */
export function hostRole(
  roles: HostRoles,
  name: string,
  groups: readonly string[],
): ApiRole | undefined {
  const own = new Set([name, ...groups.map((group) => `@${group}`)]);
  return order.find((role) => roles[role]?.some((entry) => own.has(entry)));
}

/** `alice@nas`: the account of the machine, never to be taken for the user `alice` of the cluster. */
export function hostUser(name: string, node: string): string {
  return `${name}@${node}`;
}

/** The name of the account behind `alice@nas`, when the machine is `nas`. */
export function hostAccountOf(user: string, node: string): string | undefined {
  const end = `@${node}`;
  return user.endsWith(end) ? user.slice(0, -end.length) : undefined;
}
