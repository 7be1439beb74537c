/** Controller module for users, API keys, sessions, host accounts and the audit log. */

import type { NodeRecord } from '../../domain/nodes/node-record.ts';
import { type ApiRole, lesserRole, parseLinkActor, userOfActor } from '../../domain/roles.ts';
import { canonicalAddress } from '../../lib/ip-address.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import { audit as auditEndpoints } from './api/audit.ts';
import { keys as keyEndpoints } from './api/keys.ts';
import { sessions as sessionEndpoints } from './api/sessions.ts';
import { users as userEndpoints } from './api/users.ts';
import { Audit, auditOperations } from './controller/audit.ts';
import { Grants } from './controller/grants.ts';
import { type HostSigninDeps, HostSignins } from './controller/host-signins.ts';
import { Identities } from './controller/identities.ts';
import { keyOperations } from './controller/key-operations.ts';
import { Keys } from './controller/keys.ts';
import { OidcSignin } from './controller/oidc-signin.ts';
import { RequestRates } from './controller/request-rates.ts';
import { type SessionDeps, sessionOperations } from './controller/session-operations.ts';
import { Sessions } from './controller/sessions.ts';
import { SigninOperations } from './controller/signin.ts';
import {
  type Leftovers,
  type UserDeps,
  userOperations,
  workLeftBy,
} from './controller/user-operations.ts';
import { Users } from './controller/users.ts';
import type { OidcProvider, Passwords } from './ports.ts';

export interface AccountsAdapters {
  readonly passwords: Passwords;
  /** The operating system accounts that may sign in, or null if none may. */
  readonly hostAccounts: Pick<HostSigninDeps, 'accounts' | 'roles'> | null;
  /** Null unless single sign-on is configured. */
  readonly oidcProvider: OidcProvider | null;
}

interface AccountsDeps {
  readonly ca: { readonly fingerprint: string };
  readonly enrolment: {
    node(id: string): NodeRecord | undefined;
    listNodes(): readonly NodeRecord[];
  };
  /** Called when a key, a session or a user has changed. */
  onCredentialsChanged(this: void): void;
  /** Returns the name of a service that admits this user by name. */
  serviceAdmitting(this: void, user: string): string | undefined;
  readonly onLimitsChanged: () => void;
  later(): Pick<SessionDeps, 'access'> & Pick<UserDeps, 'work'>;
}

export function accountsModule(
  context: ControllerContext & AccountsAdapters,
  {
    ca,
    enrolment,
    onCredentialsChanged: onChange,
    serviceAdmitting,
    onLimitsChanged,
    later,
  }: AccountsDeps,
) {
  const { store, clock, random, node, passwords, hostAccounts, consoleOrigin } = context;
  const audit = new Audit(store, clock);
  const keys = new Keys({ store, clock, random, authority: ca, onChange });
  const sessions = new Sessions({ store, clock, random, onChange });
  const users = new Users({ store, clock, passwords, onChange });
  const hostSignins =
    hostAccounts &&
    new HostSignins({
      ...hostAccounts,
      clock,
      // Host accounts are named `user@node`. Use the node's original name even after a rename,
      // because tasks and keys record their owner under that name.
      node: () => enrolment.node(node().id)?.formerNames?.at(-1) ?? node().name,
      isClusterUser: (name) => users.find(name) !== undefined,
      dependents: () =>
        [
          ...sessions.list().map(({ record }) => record.user),
          ...keys.list().map(({ user }) => user),
          ...later().work.owners().map(userOfActor),
        ].flatMap((user) => user ?? []),
    });
  const identities = new Identities(keys, sessions, users, hostSignins, {
    ownId: () => node().id,
    node: (id) => enrolment.node(id),
    listNodes: () => enrolment.listNodes(),
  });
  const grants = new Grants({ store, clock, keys, users });
  const signin = new SigninOperations({ sessions, users, hostSignins, audit });
  const { oidcProvider: provider } = context;
  const oidc =
    provider && new OidcSignin({ provider, users, sessions, identities, audit, reservationOf });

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

  /**
   * Maps an owner such as `key:ci` to the id of its account. The id includes a creation time or node id, so
   * that a reused name is a new account.
   */
  function accountOf(owner: string): string {
    const [, kind, name = ''] = /^(user|key|node):(.*)$/s.exec(owner) ?? [];
    switch (kind) {
      case 'user':
        return `${owner}/${users.find(name)?.createdAt ?? 0}`;
      case 'key':
        return `${owner}/${keys.findByName(name)?.createdAt ?? 0}`;
      case 'node':
        return `node:${enrolment.listNodes().findLast((one) => one.name === name)?.id ?? name}`;
      default:
        return owner;
    }
  }

  /** Returns the name of the user behind an owner, or '' if the owner belongs to no user. */
  function userNameOf(owner: string): string {
    const link = parseLinkActor(owner);
    return link ? userNameOf(link.creator) : (userOfActor(owner) ?? '');
  }

  /**
   * Returns the role with which an owner's tasks are placed. Work outlives its owner, and then has
   * the lowest role that can submit. An expired sign-in link keeps the role of its creator.
   */
  function workloadRoleOf(owner: string): ApiRole {
    const link = parseLinkActor(owner);
    if (link) return lesserRole(link.role, workloadRoleOf(link.creator));
    return identities.roleOfAnyOwner(owner) ?? 'submitter';
  }

  const module: ControllerModule = {
    async start() {
      await keys.start();
      await sessions.start();
      await users.start();
      await grants.start();
      await hostSignins?.start();
    },
    stop: () => hostSignins?.stop(),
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
        .add(auditEndpoints, auditOperations(store))
        .add(keyEndpoints, keyOperations({ work: later().work, keys, identities }))
        .add(
          sessionEndpoints,
          sessionOperations({ ...later(), sessions, identities, consoleOrigin }),
        )
        .add(
          userEndpoints,
          userOperations({ ...later(), leftoversOf, onLimitsChanged, users, sessions, identities }),
        ),
  };
  return {
    ...module,
    audit,
    keys,
    sessions,
    users,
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
