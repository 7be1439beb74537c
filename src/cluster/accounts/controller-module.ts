/** Controller module for users, API keys, sessions, host accounts and the audit log. */

import type { NodeRecord } from '../../domain/nodes/node-record.ts';
import { type ApiRole, type UserRecord, userOfActor } from '../../domain/roles.ts';
import type { Sharing } from '../../domain/tasks/privacy.ts';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { canonicalAddress } from '../../lib/ip-address.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Consent, Removals } from '../../platform/removals/controller.ts';
import type { AuditedCommit } from '../../platform/store/controller/collection.ts';
import { audit as auditEndpoints } from './api/audit.ts';
import { keys as keyEndpoints } from './api/keys.ts';
import { logins as loginEndpoints } from './api/logins.ts';
import { sessions as sessionEndpoints } from './api/sessions.ts';
import { users as userEndpoints } from './api/users.ts';
import { Audit, auditOperations } from './controller/audit.ts';
import { accountDependants } from './controller/dependants.ts';
import { Grants } from './controller/grants.ts';
import { type HostSigninDeps, HostSignins } from './controller/host-signins.ts';
import { Identities } from './controller/identities.ts';
import { keyOperations } from './controller/key-operations.ts';
import { Keys } from './controller/keys.ts';
import { Logins, loginOperations } from './controller/logins.ts';
import { OidcSignin } from './controller/oidc-signin.ts';
import { RequestRates } from './controller/request-rates.ts';
import { type SessionDeps, sessionOperations } from './controller/session-operations.ts';
import { Sessions } from './controller/sessions.ts';
import { SigninOperations } from './controller/signin.ts';
import {
  type Leftovers,
  removeUser,
  type UserDeps,
  userOperations,
  workLeftBy,
} from './controller/user-operations.ts';
import { type NewUser, Users } from './controller/users.ts';
import type { OidcProvider, Passwords } from './ports.ts';

export interface AccountsAdapters {
  /** The setting `users.sharing`. */
  readonly sharing: Sharing;
  readonly passwords: Passwords;
  /** The operating system accounts that may sign in, or null if none may. */
  readonly hostAccounts: Pick<HostSigninDeps, 'accounts' | 'roles'> | null;
  /** Null unless single sign-on is configured. */
  readonly oidcProvider: OidcProvider | null;
}

interface AccountsDeps {
  readonly removals: Removals;
  readonly ca: { readonly fingerprint: string };
  readonly enrolment: {
    node(id: string): NodeRecord | undefined;
  };
  /** The `host:port` addresses of the controllers. */
  controllerAddresses(this: void): readonly string[];
  /** Called when a key, a session or a user has changed. */
  onCredentialsChanged(this: void): void;
  /** Returns the name of a service that admits this user by name. */
  serviceAdmitting(this: void, user: string): string | undefined;
  readonly onLimitsChanged: () => void;
  /** Called when these owners may have lost a role or a permission. */
  onRightsChanged(this: void, owners: ReadonlySet<string>): Promise<void>;
  later(): Pick<SessionDeps, 'access'> & Pick<UserDeps, 'onUserRemoved' | 'work'>;
}

export function accountsModule(
  context: ControllerContext & AccountsAdapters,
  {
    ca,
    enrolment,
    controllerAddresses,
    onCredentialsChanged: onChange,
    serviceAdmitting,
    onLimitsChanged,
    onRightsChanged,
    removals,
    later,
  }: AccountsDeps,
) {
  const { store, clock, random, passwords, hostAccounts, consoleOrigin } = context;
  const audit = new Audit(store, clock);
  function isTrustedNode(id: string): boolean {
    const node = enrolment.node(id);
    return node?.state === 'active' && !node.isUntrusted;
  }
  const keys = new Keys({ store, clock, random, authority: ca, isTrustedNode, onChange });
  const sessions = new Sessions({ store, clock, random, onChange });
  const users = new Users({
    store,
    clock,
    passwords,
    onChange,
    onRightsChanged(name) {
      const limited = keys.list().flatMap((key) => (key.user === name ? `key:${key.name}` : []));
      return onRightsChanged(new Set([`user:${name}`, ...limited]));
    },
  });
  const hostSignins =
    hostAccounts &&
    new HostSignins({
      ...hostAccounts,
      clock,
      users: () => users.list().flatMap((user) => (user.isHostAccount ? user.name : [])),
      async admit(name, role, source) {
        if (users.find(name)?.isHostAccount) return;
        requireNoLeftovers(name);
        const commit = byPam('user.create', name, role, source);
        await users.createExternal({ name, role, isHostAccount: true }, commit);
      },
      async recordRole(name, role) {
        const user = users.find(name);
        if (!user?.isHostAccount || user.role === role) return;
        // The role in memory already applies, and the next refresh stores it again.
        await succeeds(users.change(name, { role }, byPam('user.role', name, role, 'local')));
      },
    });
  const identities = new Identities(keys, sessions, users, hostSignins, context.controllerIds);
  const cluster = { id: context.cluster.id, name: context.cluster.name };
  const logins = new Logins({ keys, users, identities, cluster, controllerAddresses });
  const grants = new Grants({ store, clock, keys, users });
  const signin = new SigninOperations({ sessions, users, hostSignins, audit, logins });
  const { oidcProvider: provider } = context;
  const oidc =
    provider && new OidcSignin({ provider, users, sessions, identities, audit, reservationOf });

  function byPam(action: string, subject: string, role: ApiRole, source: string): AuditedCommit {
    const change = { action, subject, details: `${role}, by PAM` };
    return audit.auditedCommit({ principal: null, source }, change);
  }

  function requireNoLeftovers(name: string): void {
    const leftovers = users.find(name) === undefined ? leftoversOf(name) : undefined;
    if (leftovers) throw new MusterError('CONFLICT', `the name ${name} is still in use`, leftovers);
  }

  async function createUser(user: NewUser, commit: AuditedCommit): Promise<UserRecord> {
    requireNoLeftovers(user.name);
    return await users.create(user, commit);
  }

  async function reservationOf(name: string): Promise<string | undefined> {
    // Reserve the name of a host account, which could no longer sign in if a cluster user took its
    // name.
    if (await hostSignins?.hasAccount(name)) return 'a system account with a role has this name';
    return leftoversOf(name)?.details;
  }

  /** Services admit users by name, and running work has the role and the caches of its owner's name. */
  function leftoversOf(name: string): Leftovers | undefined {
    const service = serviceAdmitting(name);
    if (service !== undefined) {
      return {
        details: `the service ${service} admits an earlier user of this name (--auth-user)`,
        suggestion: `choose another name, or admit other users: muster services update ${service} --auth-user NAME`,
      };
    }
    return workLeftBy(later().work, `user:${name}`);
  }

  /** Maps an owner such as `key:ci` to the id of its account. A reused name is a new account. */
  function accountOf(owner: string): string {
    return identities.principalIdOf(owner);
  }

  /** Returns the name of the user behind an owner, or '' if the owner belongs to no user. */
  function userNameOf(owner: string): string {
    return userOfActor(owner) ?? '';
  }

  /**
   * Returns the role with which an owner's tasks are placed. Work outlives its owner, and then has
   * the lowest role that can submit.
   */
  function workloadRoleOf(owner: string): ApiRole {
    return identities.roleOfAnyOwner(owner) ?? 'submitter';
  }

  const userDeps = (): UserDeps => ({
    removals,
    ...later(),
    clock,
    createUser,
    onLimitsChanged,
    users,
    sessions,
    identities,
    hostAccounts: hostAccounts?.accounts,
  });
  const module: ControllerModule = {
    async start() {
      await keys.start();
      await sessions.start();
      await users.start();
      await grants.start();
      await hostSignins?.start();
    },
    stop: () => hostSignins?.stop(),
    dependants: accountDependants(identities, () => later().work),
    linkHandlers: {
      auth_failure({ listener, address }, nodeId) {
        // Validate the address, so that a node cannot append " via OTHER" and blame another node.
        const client = canonicalAddress(address) ?? 'unknown';
        const source = `${client} via ${enrolment.node(nodeId)?.name ?? nodeId}`;
        void signin.recordRejectedClient(source, listener);
      },
    },
    addEndpoints: (endpoints) =>
      endpoints
        .add(auditEndpoints, auditOperations(store, clock))
        .add(loginEndpoints, loginOperations(logins, keys, sessions, users, removals))
        .add(keyEndpoints, keyOperations({ work: later().work, keys, identities, removals }))
        .add(
          sessionEndpoints,
          sessionOperations({ ...later(), sessions, identities, users, cluster, consoleOrigin }),
        )
        .add(userEndpoints, userOperations(userDeps())),
  };
  return {
    ...module,
    audit,
    keys,
    sessions,
    users,
    createUser,
    removeUser: (name: string, consent: Consent, commit: AuditedCommit) =>
      removeUser(userDeps(), name, 'stop', consent, commit),
    logins,
    identities,
    grants,
    requestRates: new RequestRates(keys, users, clock),
    signin,
    oidc,
    accountOf,
    userNameOf,
    workloadRoleOf,
  };
}
