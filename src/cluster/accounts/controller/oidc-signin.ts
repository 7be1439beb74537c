/** Single sign-on: creates or updates the account of an OpenID Connect identity, and starts a session. */

import type { ApiRole, UserRecord } from '../../../domain/roles.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Caller } from '../../../platform/http/api/caller.ts';
import { type OidcIdentity, oidcRoleOf, oidcUserName } from '../model/oidc.ts';
import type { OidcChecks, OidcProvider } from '../ports.ts';
import type { Audit } from './audit.ts';
import type { Identities } from './identities.ts';
import { type Secret, type Sessions, sessionMs } from './sessions.ts';
import type { Users } from './users.ts';

interface OidcSigninDeps {
  readonly provider: OidcProvider;
  readonly users: Users;
  readonly sessions: Sessions;
  readonly identities: Identities;
  readonly audit: Audit;
  /** Describes what already refers to a name that no cluster user has, such as a host account. */
  reservationOf(this: void, name: string): Promise<string | undefined>;
}

const action = 'session.begin';

export class OidcSignin {
  readonly provider: OidcProvider;
  readonly #deps: OidcSigninDeps;

  constructor(deps: OidcSigninDeps) {
    this.#deps = deps;
    this.provider = deps.provider;
  }

  /** Redeems the provider's response. Rejects with UNAUTHENTICATED, PERMISSION_DENIED or CONFLICT. */
  async finish(
    caller: Caller,
    callbackUrl: URL,
    checks: OidcChecks,
    agent: string | null,
  ): Promise<Secret> {
    const { audit, sessions } = this.#deps;
    const identity = await this.provider
      .finish(callbackUrl, checks)
      .catch(async (error: unknown) => {
        await audit.deniedRepeatedly(caller, { action, subject: 'a single sign-on response' });
        throw error;
      });
    const { name } = await this.#accountOf(caller, identity);
    const change = { action, subject: name, details: 'by single sign-on' };
    const holder = { user: name, maker: { kind: 'user', id: name } } as const;
    const commit = audit.auditedCommit(caller, change, `user:${name}`);
    return await sessions.create(holder, sessionMs, { source: caller.source, agent }, commit);
  }

  async #accountOf(caller: Caller, identity: OidcIdentity): Promise<UserRecord> {
    const { users, audit } = this.#deps;
    const known = users.findBySubject(identity);
    const role = oidcRoleOf(identity, this.provider.roles);
    if (role === undefined || known?.disabled) {
      if (known && !known.disabled) await this.#revoke(caller, known);
      const subject = known?.name ?? oidcUserName(identity) ?? 'an unknown user';
      await audit.denied(caller, { action, subject });
      throw known?.disabled ? accountDisabled() : noRole(identity, this.provider.roles.groupsClaim);
    }
    if (known === undefined) return await this.#create(caller, identity, role);
    if (known.role === role) return known;
    const change = {
      action: 'user.role',
      subject: known.name,
      details: `${role}, by single sign-on`,
    };
    return await users.change(known.name, { role }, audit.auditedCommit(caller, change));
  }

  async #create(caller: Caller, identity: OidcIdentity, role: ApiRole): Promise<UserRecord> {
    const { users, audit } = this.#deps;
    const name = oidcUserName(identity) ?? '';
    // Never link to an existing account by name, because the user may have chosen the name.
    if (users.find(name) !== undefined) {
      throw new MusterError('CONFLICT', `another account already has the name ${name}`, {
        suggestion: `change your user name at the provider, or an admin can run: muster users remove ${name}`,
      });
    }
    const reservation = await this.#deps.reservationOf(name);
    if (reservation !== undefined) {
      throw new MusterError('CONFLICT', `the name ${name} is reserved`, {
        details: reservation,
        suggestion: 'change your user name at the provider, or ask an admin to release the name',
      });
    }
    const change = { action: 'user.create', subject: name, details: `${role}, by single sign-on` };
    const oidc = { issuer: identity.issuer, subject: identity.subject };
    return await users.createExternal({ name, role, oidc }, audit.auditedCommit(caller, change));
  }

  /** Revokes the sessions and API keys of a user who no longer has a role at the provider. */
  async #revoke(caller: Caller, { name }: UserRecord): Promise<void> {
    const { users, audit, identities } = this.#deps;
    const change = { action: 'user.role', subject: name, details: 'none, by single sign-on' };
    const revocations = () => identities.revokeCreatedBy({ kind: 'user', id: name });
    await users.change(
      name,
      { role: 'guest' },
      audit.auditedCommit(caller, change).with(revocations),
    );
  }
}

function accountDisabled(): MusterError {
  return new MusterError('PERMISSION_DENIED', 'this account is disabled', {
    suggestion: 'an admin can enable it with: muster users enable NAME',
  });
}

function noRole({ claims }: OidcIdentity, groupsClaim: string): MusterError {
  const groups = JSON.stringify(claims[groupsClaim] ?? []).slice(0, 300);
  const email = claims['email_verified'] === true ? 'a' : 'no';
  return new MusterError('PERMISSION_DENIED', 'your account has no role in this cluster', {
    details: `the provider sent the groups ${groups} and ${email} verified e-mail address`,
    suggestion: 'an admin can add your group or address to a setting such as oidc.viewers',
  });
}
