/** Handlers for the user endpoints. */

import type { UserRecord, WorkOfRemovedUser } from '../../../domain/roles.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { Call } from '../../../platform/controller.ts';
import { creatorOfCaller, userOf } from '../../../platform/http/api/caller.ts';
import type { Operations } from '../../../platform/http/api/endpoint.ts';
import type { Consent, Removals } from '../../../platform/removals/controller.ts';
import type { AuditedCommit } from '../../../platform/store/controller/collection.ts';
import type { users as endpoints, UserView } from '../api/users.ts';
import type { HostAccounts } from '../ports.ts';
import { userTarget } from './dependants.ts';
import type { Identities } from './identities.ts';
import type { Sessions } from './sessions.ts';
import { type NewUser, type Users } from './users.ts';

/** The tasks, job arrays, schedules and services of an owner such as `user:anna`. */
export interface OwnedWork {
  /** Describes each piece of work that runs or will run, such as `service web`. */
  activeOf(owner: string): readonly string[];
  stop(owner: string, reason: string): Promise<void>;
  /** Stops the installations and setup commands that the account's ended tasks have left on nodes. */
  cancelBuilds(account: string): void;
}

export interface UserDeps {
  readonly clock: Clock;
  readonly work: OwnedWork;
  readonly removals: Removals;
  readonly createUser: (user: NewUser, commit: AuditedCommit) => Promise<UserRecord>;
  readonly users: Users;
  readonly sessions: Sessions;
  readonly identities: Identities;
  /** Undefined unless PAM is on. */
  readonly hostAccounts: HostAccounts | undefined;
  /** Called after the scheduling limits of an account may have changed. */
  readonly onLimitsChanged: () => void;
  /** Never rejects. */
  readonly onUserRemoved: () => Promise<void>;
}

/** Something that refers to a removed user or key by name. */
export interface Leftovers {
  readonly details: string;
  readonly suggestion: string;
}

/** Number of items that a message lists. */
const listedMax = 10;

export function abbreviatedList(items: readonly string[]): string {
  const rest = items.length - listedMax;
  return `${items.slice(0, listedMax).join(', ')}${rest > 0 ? ` and ${rest} more` : ''}`;
}

/** Active work has the role and the caches of its owner's name, so it reserves that name. */
export function workLeftBy(work: OwnedWork, owner: string): Leftovers | undefined {
  const active = work.activeOf(owner);
  if (active.length === 0) return undefined;
  return {
    details: `an earlier ${owner.split(':')[0]} of this name has active work: ${abbreviatedList(active)}`,
    suggestion:
      'choose another name, or end that work with muster tasks cancel, muster schedules pause and muster services stop',
  };
}

/** Returns the handlers of the user endpoints. */
export function userOperations(deps: UserDeps): Operations<typeof endpoints, Call> {
  const { clock, createUser, users, sessions, identities, hostAccounts, onLimitsChanged } = deps;
  const viewOf = (user: UserRecord) => userView(user, sessions);
  const revokeOtherSessions = (name: string, { principal }: Call['caller']) =>
    sessions.revokeCreatedBy(
      { kind: 'user', id: name },
      principal.kind === 'session' ? principal.sessionId : undefined,
    );
  return {
    list: () => users.list().map(viewOf),
    create: async (fields, { commit }) => viewOf(await createUser(fields, commit)),
    /** The new role applies to the user's sessions and API keys from their next request. */
    async setRole({ name, role }, { commit }) {
      rejectExternal(users.find(name), 'role');
      if (role !== 'admin') keepLastAdmin(identities, name);
      return viewOf(await users.change(name, { role }, commit));
    },
    /**
     * Admins can set any user's password. Users who change their own must supply the current
     * one, if any. If it is incorrect, this rejects with UNAUTHENTICATED. Revokes the account's other
     * sessions.
     */
    async setPassword({ name, password, current_password: current = '' }, { caller, commit }) {
      rejectExternal(users.find(name), 'password');
      const isSelf = userOf(caller) === name && users.get(name).password !== undefined;
      if (isSelf && (await users.verify(name, current)) === undefined) {
        throw new MusterError('UNAUTHENTICATED', 'the current password is incorrect');
      }
      const revocations = () => revokeOtherSessions(name, caller);
      const ownLoginId = isSelf
        ? users.get(name).passwordLoginId
        : identities.passwordLoginOf(creatorOfCaller(caller), clock.wallNow());
      const loginId = userOf(caller) === name ? ownLoginId : undefined;
      return viewOf(await users.setPassword(name, password, commit.with(revocations), loginId));
    },
    async link({ name, unix_account: account }, { caller, commit }) {
      rejectExternal(users.get(name), 'password');
      if (account !== null) await requireUnixAccount(hostAccounts, account);
      const holder = account === null ? undefined : users.findByUnixAccount(account);
      if (holder && holder.name !== name) {
        throw new MusterError(
          'CONFLICT',
          `the Unix account ${account} signs in as ${holder.name}`,
          {
            suggestion: `first run: muster users ${holder.isHostAccount ? 'remove' : 'unlink'} ${holder.name}`,
          },
        );
      }
      const { unixAccount: former = account } = users.get(name);
      const revocations = () => (former === account ? [] : revokeOtherSessions(name, caller));
      const fields = { unixAccount: account ?? undefined };
      const user = await users.change(name, fields, commit.with(revocations));
      const remaining =
        former === account ? [] : identities.keysCreatedBy({ kind: 'user', id: name });
      return { ...viewOf(user), remaining_keys: remaining.map((key) => key.name) };
    },
    /**
     * Disabling keeps the account, revokes its sessions and sign-in links, and suspends its keys
     * until it is enabled again. Rejects with CONFLICT for the caller's own account, to prevent a
     * lockout.
     */
    async setDisabled({ name, disabled }, { caller, commit }) {
      if (disabled) keepLastAdmin(identities, name);
      if (disabled && userOf(caller) === name) {
        throw new MusterError('CONFLICT', 'you cannot disable your own account', {
          suggestion: 'ask another admin to disable it',
        });
      }
      const revocations = () =>
        disabled ? sessions.revokeCreatedBy({ kind: 'user', id: name }) : [];
      return viewOf(await users.change(name, { disabled }, commit.with(revocations)));
    },
    async setLimits({ name, weight, max_running: maxRunning, ...quotas }, { commit }) {
      const { max_cpus: maxCpus, max_memory_bytes: maxMemoryBytes, max_gpus: maxGpus } = quotas;
      const { requests_per_minute: requestsPerMinute, host_network: hasHostNetwork } = quotas;
      const fields = {
        ...(weight !== undefined && { weight }),
        ...(maxRunning !== undefined && { maxRunning }),
        ...(maxCpus !== undefined && { maxCpus }),
        ...(maxMemoryBytes !== undefined && { maxMemoryBytes }),
        ...(maxGpus !== undefined && { maxGpus }),
        ...(hasHostNetwork !== undefined && { hasHostNetwork }),
        ...(requestsPerMinute !== undefined && { requestsPerMinute }),
      };
      const user = await users.change(name, fields, commit);
      onLimitsChanged();
      return viewOf(user);
    },
    previewRemoval: ({ name }) => deps.removals.preview([userTarget(users.get(name).name)]),
    async remove({ name, work }, { commit }) {
      const consent = await deps.removals.consent([userTarget(users.get(name).name)]);
      return viewOf(await removeUser(deps, name, work, consent, commit));
    },
  };
}

function keepLastAdmin(identities: Identities, name: string): void {
  if (identities.admins().join() !== name) return;
  throw new MusterError('CONFLICT', `${name} is the last admin`, {
    suggestion: 'first appoint another: muster users role NAME admin',
  });
}

/**
 * Removes a user, and revokes the user's sessions, sign-in links and API keys, and all credentials created
 * with them. `action` applies to the work of those keys too. Without it, active work causes a CONFLICT.
 */
export async function removeUser(
  { work, users, identities, onLimitsChanged, onUserRemoved }: UserDeps,
  name: string,
  action: WorkOfRemovedUser | undefined,
  consent: Consent,
  commit: AuditedCommit,
): Promise<UserRecord> {
  keepLastAdmin(identities, name);
  const owners = identities.ownersUnder(name);
  const active = owners.flatMap((owner) => work.activeOf(owner));
  if (active.length > 0 && action === undefined) {
    throw new MusterError('CONFLICT', `${name} has active work`, {
      details: abbreviatedList(active),
      suggestion: `run muster users remove ${name} with --work stop or --work keep`,
    });
  }
  const accounts = owners.map((owner) => identities.principalIdOf(owner));
  const revocations = () => identities.revokeCreatedBy({ kind: 'user', id: name });
  const user = await users.remove(name, consent, commit.with(revocations));
  onLimitsChanged();
  if (action === 'stop')
    for (const owner of owners) await work.stop(owner, `the user ${name} was removed`);
  if (action !== 'keep') for (const account of accounts) work.cancelBuilds(account);
  await onUserRemoved();
  return user;
}

async function requireUnixAccount(accounts: HostAccounts | undefined, name: string): Promise<void> {
  if (accounts === undefined) {
    throw new MusterError('CONFLICT', 'sign-in with Unix accounts is off', {
      suggestion:
        'set pam.enabled = "on" in the controller’s muster.toml, and run: muster system restart',
    });
  }
  if ((await accounts.groupsOf(name)) !== undefined) return;
  throw new MusterError('NOT_FOUND', `the controller has no Unix account ${name}`, {
    suggestion: 'check the name, or create the account there',
  });
}

function rejectExternal(user: UserRecord | undefined, what: 'role' | 'password'): void {
  const isRole = what === 'role';
  if (user?.isHostAccount) {
    throw new MusterError('CONFLICT', `the ${what} of ${user.name} is that of a system account`, {
      suggestion: isRole
        ? 'change its groups, or the pam.* settings'
        : 'run passwd on the controller',
    });
  }
  if (user?.oidc === undefined) return;
  throw new MusterError('CONFLICT', `the ${what} of ${user.name} is managed by single sign-on`, {
    details: `the provider is ${user.oidc.issuer}`,
    suggestion: isRole
      ? 'change the groups at the provider, or the oidc.* settings'
      : 'change it at the provider',
  });
}

function userView(user: UserRecord, sessions: Sessions): UserView {
  const { name, role, createdAt, passwordChangedAt, disabled = false } = user;
  const { weight = 1, maxRunning = null } = user;
  return {
    name,
    role,
    created_at: isoTime(createdAt),
    issuer: user.isHostAccount ? 'pam' : (user.oidc?.issuer ?? null),
    unix_account: user.unixAccount ?? null,
    password_changed_at: user.password ? isoTime(passwordChangedAt) : null,
    disabled,
    weight,
    max_running: maxRunning,
    max_cpus: user.maxCpus ?? null,
    max_memory_bytes: user.maxMemoryBytes ?? null,
    max_gpus: user.maxGpus ?? null,
    requests_per_minute: user.requestsPerMinute ?? null,
    host_network: user.hasHostNetwork ?? false,
    sessions: sessions.list().filter(({ record }) => record.user === name).length,
  };
}
