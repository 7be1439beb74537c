/** Sign-in of browsers and devices, with a password or a sign-in link. */
import type { Creator, UserRecord } from '../../../domain/roles.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Caller, CredentialKind } from '../../../platform/http/api/caller.ts';
import type { LoginView } from '../api/logins.ts';
import type { Audit } from './audit.ts';
import type { HostSignin, HostSignins } from './host-signins.ts';
import type { Logins, NewLogin } from './logins.ts';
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
  /** Host account sign-in, or null if it is disabled. */
  readonly hostSignins: HostSignins | null;
  readonly audit: Audit;
  readonly logins: Logins;
}

export interface Credentials {
  readonly name: string;
  readonly password: string;
  /** Makes the session last 30 days instead of 8 hours. */
  readonly remember: boolean;
}

type Password = Omit<Credentials, 'remember'>;

/** Authenticates sign-in attempts, starts sessions and audits failures. */
export class SigninOperations {
  readonly #deps: SigninDeps;

  constructor(deps: SigninDeps) {
    this.#deps = deps;
  }

  /** Records that the client at `source` presented an invalid credential to the API server. */
  async recordInvalidCredential(source: string, what: CredentialKind): Promise<void> {
    const caller: Caller = { principal: null, source };
    const change = { action: `${what}.use`, subject: `an unknown ${what}` };
    await this.#deps.audit.deniedRepeatedly(caller, change);
  }

  /** Records that a listener other than the API server rejected the client at `source`. */
  async recordRejectedClient(source: string, listener: string, reason?: string): Promise<void> {
    const change = {
      action: `${listener}.connect`,
      subject: 'an unauthenticated client',
      ...(reason !== undefined && { details: reason }),
    };
    await this.#deps.audit.deniedConnection({ principal: null, source }, change);
  }

  /** Exchanges a sign-in link's token for a session. Rejects with UNAUTHENTICATED. */
  async redeem(caller: Caller, token: string, agent: string | null): Promise<Secret> {
    const { audit, sessions } = this.#deps;
    const session = await sessions.redeem(token, originOf(caller, agent), ({ user }) =>
      audit.auditedCommit(caller, { ...begin, subject: user, details: 'by link' }),
    );
    if (session !== undefined) return session;
    await audit.denied(caller, { ...begin, subject: 'a sign-in link' });
    throw new MusterError('UNAUTHENTICATED', 'the sign-in link is invalid or has expired', {
      details: 'a link can be used once and expires after ten minutes',
      suggestion: 'create a new link with: muster console',
    });
  }

  /** Checks a password and starts a session. Rejects with UNAUTHENTICATED or RESOURCE_EXHAUSTED. */
  async signIn(caller: Caller, credentials: Credentials, agent: string | null): Promise<Secret> {
    const { audit, sessions } = this.#deps;
    const { remember } = credentials;
    const user = await this.#authenticate(caller, credentials, begin.action);
    const change = { ...begin, subject: user, ...(remember && { details: 'for 30 days' }) };
    const commit = audit.auditedCommit(caller, change, `user:${user}`);
    const maker = this.#passwordMakerOf(user) ?? { kind: 'user', id: user };
    const holder = { user, maker } as const;
    const lifetimeMs = remember ? rememberedSessionMs : sessionMs;
    return await sessions.create(holder, lifetimeMs, originOf(caller, agent), commit);
  }

  /** Like `signIn`, but issues a login. */
  async signInDevice(
    caller: Caller,
    { password, ...login }: NewLogin & { readonly password: string },
  ): Promise<LoginView> {
    const { audit, logins } = this.#deps;
    const action = 'login.create';
    const user = await this.#authenticate(caller, { name: login.user, password }, action);
    return await logins.issue(
      { ...login, user, maker: this.#passwordMakerOf(user) },
      audit.auditedCommit(caller, { action, subject: user }, `user:${user}`),
    );
  }

  #passwordMakerOf(user: string): Creator | null {
    const id = this.#deps.users.find(user)?.passwordLoginId;
    return id === undefined ? null : { kind: 'key', id };
  }

  async #authenticate(caller: Caller, credentials: Password, action: string): Promise<string> {
    const signin = await this.#verify(caller, credentials);
    if (signin.kind === 'good') return signin.user;
    // Write the name to the audit log only if the account exists: an unknown name may be a
    // password typed into the wrong field.
    await this.#deps.audit.denied(caller, {
      action,
      subject: signin.user ?? 'an unknown user',
      details: signin.cause,
    });
    throw refused(signin.reason);
  }

  /** Checks a password. An equal name alone never lets a Unix account sign in as an existing user. */
  async #verify({ source }: Caller, { name, password }: Password): Promise<HostSignin> {
    const { users, hostSignins } = this.#deps;
    const known = users.find(name) ?? users.findByUnixAccount(name);
    if (hostSignins && (known === undefined || (known.isHostAccount && !known.disabled))) {
      return await hostSignins.verify(name, password, source);
    }
    const verified = await users.verify(known?.name ?? name, password);
    if (verified) return { kind: 'good', user: verified.name };
    if (known === undefined) return { kind: 'refused', user: null, cause: 'no user has this name' };
    const refusal = (cause: string) => ({ kind: 'refused', user: known.name, cause }) as const;
    if (!hostSignins || known.unixAccount === undefined || known.disabled)
      return refusal(causeOf(known, hostSignins !== null));
    const signin = await hostSignins.verifyLinked(known.name, known.unixAccount, password, source);
    return users.find(known.name) === known
      ? signin
      : refusal('the user changed during the sign-in');
  }

  /**
   * Whether the user has a session from this address. If so, failed attempts from other addresses
   * do not lock the user out.
   */
  isSignedInFrom(name: string, source: string): boolean {
    return this.#deps.sessions
      .list()
      .some(({ record }) => record.user === name && record.origin?.source === source);
  }
}

const begin = { action: 'session.begin' } as const;

/** Explains to an admin why a password that PAM has not checked was rejected. */
function causeOf(user: UserRecord, isPamOn: boolean): string {
  if (user.disabled) return 'the user is disabled';
  if (user.oidc) return 'the user signs in through single sign-on';
  const cause = user.password ? 'incorrect password' : 'the user has set no password';
  if (isPamOn) return `${cause}; to accept a Unix password, run: muster users link ${user.name}`;
  return user.isHostAccount || user.unixAccount ? `${cause}, and pam.enabled is off` : cause;
}

/**
 * Builds the error for a rejected sign-in.
 * @param reason Why the account cannot be used, or undefined for the generic error. Only a client that
 *   supplied the correct password may see a reason.
 */
function refused(reason: string | undefined): MusterError {
  if (reason === undefined)
    return new MusterError('UNAUTHENTICATED', 'incorrect user name or password');
  return new MusterError('UNAUTHENTICATED', 'this account cannot sign in', { details: reason });
}

function originOf({ source }: Caller, agent: string | null): Origin {
  return { source, agent };
}
