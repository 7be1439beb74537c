import { MusterError } from '../../lib/errors.ts';
import type { Caller } from '../../platform/http/api/caller.ts';
import type { Audit } from './audit.ts';
import type { HostSignin, HostSignins } from './host-signins.ts';
import {
  type Origin,
  rememberedSessionMs,
  type Secret,
  type Sessions,
  sessionMs,
} from './sessions.ts';
import type { Users } from './users.ts';

export interface SigninDeps {
  readonly sessions: Sessions;
  readonly users: Users;
  /** Accounts of the machine; null: they may not sign in. */
  readonly hostSignins: HostSignins | null;
  readonly audit: Audit;
}

export interface Credentials {
  readonly name: string;
  readonly password: string;
  /** For 30 days instead of 8 hours. */
  readonly remember: boolean;
}

/** Signing in to the console. */
export class SigninOperations {
  readonly #deps: SigninDeps;

  constructor(deps: SigninDeps) {
    this.#deps = deps;
  }

  /** Somebody there showed a key or a session that is not good. */
  async refused(source: string, what: 'key' | 'session'): Promise<void> {
    const caller: Caller = { principal: null, source };
    const change = { action: `${what}.use`, subject: `an unknown ${what}` };
    await this.#deps.audit.deniedAgain(caller, change);
  }

  /** The session that the token opens. Rejects with UNAUTHENTICATED. */
  async redeem(caller: Caller, token: string, agent: string | null): Promise<Secret> {
    const { audit, sessions } = this.#deps;
    const session = await sessions.redeem(token, originOf(caller, agent), ({ name, role }) =>
      audit.commitOf(caller, { ...begin, subject: name, details: `by link, role ${role}` }),
    );
    if (session !== undefined) return session;
    await audit.denied(caller, { ...begin, subject: 'a sign-in link' });
    throw new MusterError('UNAUTHENTICATED', 'this sign-in link is not good (any more)', {
      details: 'a link works once, for ten minutes',
      suggestion: 'make a new one on the machine: muster signin-link',
    });
  }

  /** The session of an account. Rejects with UNAUTHENTICATED, RESOURCE_EXHAUSTED. */
  async signIn(caller: Caller, wanted: Credentials, agent: string | null): Promise<Secret> {
    const { audit, sessions } = this.#deps;
    const { remember } = wanted;
    const signin = await this.#verify(caller, wanted);
    if (signin.kind === 'refused') {
      // What is typed into the wrong field may be a password: only names that exist are written down.
      const subject = signin.user ?? 'an unknown user';
      await audit.denied(caller, { ...begin, subject });
      throw refused(signin.reason);
    }
    const { user } = signin;
    const change = { ...begin, subject: user, ...(remember && { details: 'for 30 days' }) };
    const commit = audit.commitOf(caller, change, `user:${user}`);
    // The account says what it may do, at every call.
    const maker = { kind: 'user', id: user } as const;
    const holder = { name: user, user, role: 'admin', maker } as const;
    const lifeMs = remember ? rememberedSessionMs : sessionMs;
    return await sessions.begin(holder, lifeMs, originOf(caller, agent), commit);
  }

  /** By the users of the cluster first: the machine's account of the same name does not count. */
  async #verify(caller: Caller, { name, password }: Credentials): Promise<HostSignin> {
    const { users, hostSignins } = this.#deps;
    const isUser = users.find(name) !== undefined;
    if (!isUser && hostSignins !== null) {
      return await hostSignins.verify(name, password, caller.source);
    }
    const isRight = (await users.verify(name, password)) !== undefined;
    if (isRight) return { kind: 'good', user: name };
    return { kind: 'refused', user: isUser ? name : null, reason: null };
  }

  /** Is this person signed in there now? Then the failures of others elsewhere do not shut them out. */
  isSignedInFrom(name: string, source: string): boolean {
    return this.#deps.sessions
      .list()
      .some(({ record }) => record.user === name && record.origin?.source === source);
  }
}

const begin = { action: 'session.begin' } as const;

/** @param reason told to who knows the password */
function refused(reason: string | null): MusterError {
  if (reason === null) return new MusterError('UNAUTHENTICATED', 'name or password is not right');
  return new MusterError('UNAUTHENTICATED', 'this account cannot sign in', { details: reason });
}

function originOf({ source }: Caller, agent: string | null): Origin {
  return { source, agent };
}
