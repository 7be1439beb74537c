/** Issues and revokes logins. A login is an API key that acts as its user, with the user's current role. */

import { type Creator, isCreatedBy } from '../../../domain/roles.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Call } from '../../../platform/controller.ts';
import { creatorOfCaller } from '../../../platform/http/api/caller.ts';
import type { Operations } from '../../../platform/http/api/endpoint.ts';
import type { Consent, Removals } from '../../../platform/removals/controller.ts';
import type { AuditedCommit } from '../../../platform/store/controller/collection.ts';
import type { logins as endpoints, LoginView } from '../api/logins.ts';
import { accountLimits } from '../limits.ts';
import { loginNameOf } from '../model/api-key.ts';
import { keyTarget } from './dependants.ts';
import type { Identities } from './identities.ts';
import type { Keys } from './keys.ts';
import type { Sessions } from './sessions.ts';
import type { Users } from './users.ts';

interface LoginsDeps {
  readonly keys: Keys;
  readonly users: Users;
  readonly identities: Identities;
  readonly cluster: LoginView['cluster'];
  /** The `host:port` addresses of the controllers. */
  controllerAddresses(): readonly string[];
}

export interface NewLogin {
  readonly user: string;
  /** The host name of the machine that saves the login. */
  readonly device?: string | undefined;
  /** The node on that machine. Removing the node revokes the login. */
  readonly nodeId?: string | undefined;
  /** Removing this key or user also revokes the login. */
  readonly maker?: Creator | null;
}

export class Logins {
  readonly #deps: LoginsDeps;

  constructor(deps: LoginsDeps) {
    this.#deps = deps;
  }

  /** Rejects with NOT_FOUND for an unknown user, or RESOURCE_EXHAUSTED. */
  async issue(
    { device = 'device', ...login }: NewLogin,
    commit: AuditedCommit,
  ): Promise<LoginView> {
    const { keys, users, cluster } = this.#deps;
    const user = users.get(login.user);
    const { length } = keys.list().filter((key) => key.isLogin && key.user === user.name);
    if (length >= accountLimits.loginsPerUserMax) {
      throw new MusterError('RESOURCE_EXHAUSTED', `${user.name} has too many logins`, {
        details: `the limit is ${accountLimits.loginsPerUserMax}`,
        suggestion: 'an admin can remove unused ones; list them with: muster keys list',
      });
    }
    const base = loginNameOf(user.name, device);
    let name = base;
    for (let count = 2; keys.findByName(name); count++) name = `${base}-${count}`;
    // `admin` is only an upper bound. Each request uses the account's current role.
    const fields = { ...login, name, role: 'admin', expiresInMs: null, isLogin: true } as const;
    const { record, key } = await keys.create(fields, commit.withAuditFields({ details: name }));
    return {
      id: record.id,
      name,
      user: user.name,
      role: user.role,
      key,
      has_password: Boolean(user.password ?? user.oidc ?? user.isHostAccount),
      cluster,
      controllers: this.#deps.controllerAddresses().map((address) => `https://${address}`),
    };
  }

  /** Revokes a login, unless it is gone, and all credentials that were created with it. */
  async revoke(id: string, consent: Consent, commit: AuditedCommit): Promise<void> {
    const { keys, identities } = this.#deps;
    const revocations = () => identities.revokeCreatedBy({ kind: 'key', id });
    if (keys.byId(id)) await keys.remove(id, consent, commit.with(revocations));
  }
}

export function loginOperations(
  logins: Logins,
  keys: Keys,
  sessions: Sessions,
  users: Users,
  removals: Removals,
): Operations<typeof endpoints, Call> {
  return {
    create: ({ user, device, node_id: nodeId }, { caller, commit }) =>
      logins.issue({ user, device, nodeId, maker: creatorOfCaller(caller) }, commit),
    async end(_input, { caller: { principal }, commit }) {
      const key = principal.kind === 'key' ? keys.byId(principal.keyId) : undefined;
      if (!key?.isLogin) return { revoked: false };
      const consent = await removals.consent([keyTarget(key)]);
      const maker = { kind: 'key', id: key.id } as const;
      const ending = commit
        .withAuditFields({ subject: key.name })
        .with(() => sessions.revokeCreatedBy(maker));
      const hasDependants =
        users.withPasswordFrom(key.id).length > 0 ||
        keys.list().some((other) => isCreatedBy(other, maker));
      await (hasDependants ? keys.expire(key, ending) : keys.remove(key.id, consent, ending));
      return { revoked: true };
    },
  };
}
