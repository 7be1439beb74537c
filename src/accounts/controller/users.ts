/** Cluster user accounts: storage, password rules and the user endpoints. */
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { isoTime } from '../../lib/wall-time.ts';
import { userOf } from '../../platform/http/api/caller.ts';
import type { Operations } from '../../platform/http/api/endpoint.ts';
import {
  type AuditedCommit,
  Collection,
  noSuch,
} from '../../platform/store/controller/collection.ts';
import type { Store } from '../../platform/store/ports.ts';
import type { Queue } from '../../tasks/controller/queue.ts';
import type { AccountLimits } from '../../tasks/model/scheduler/fair-share.ts';
import type { users as endpoints, UserView } from '../api/users.ts';
import { type ApiRole, isUserName, type UserRecord } from '../model/roles.ts';
import type { Passwords } from '../ports.ts';
import type { Call } from './audit.ts';
import type { Identities } from './identities.ts';
import type { Sessions } from './sessions.ts';

export interface UsersDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly passwords: Passwords;
}

export interface NewUser {
  readonly name: string;
  readonly role: ApiRole;
  readonly password: string;
}

/** The cluster's user accounts. Every change is durable when its promise resolves. */
export class Users {
  readonly #deps: UsersDeps;
  readonly #records = new Collection<UserRecord>('users');

  constructor(deps: UsersDeps) {
    this.#deps = deps;
  }

  /** Loads the users from the store. */
  async start(): Promise<void> {
    await this.#records.load(this.#deps.store);
  }

  /** Sorted by name. */
  list(): readonly UserRecord[] {
    return this.#records
      .all()
      .map(([, record]) => record)
      .toSorted((a, b) => (a.name < b.name ? -1 : 1));
  }

  find(name: string): UserRecord | undefined {
    return this.#records.get(name);
  }

  /** Returns the account if the password is correct. Takes just as long for an unknown account. */
  async verify(name: string, password: string): Promise<UserRecord | undefined> {
    const record = this.#records.get(name);
    if (!(await this.#deps.passwords.isRight(password, record?.password))) return undefined;
    if (record?.disabled === true) return undefined;
    // The account may have been removed or changed while the password was being checked.
    return this.#records.get(name) === record ? record : undefined;
  }

  /** Rejects with INVALID_ARGUMENT, CONFLICT (the name is taken), RESOURCE_EXHAUSTED. */
  async create({ name, role, password }: NewUser, audit: AuditedCommit): Promise<UserRecord> {
    if (!isUserName(name)) {
      throw new MusterError('INVALID_ARGUMENT', 'invalid user name', {
        suggestion:
          'use up to 32 lower-case letters, digits, dots and dashes, starting with a letter',
      });
    }
    checkPassword(name, password);
    this.#requireNameAvailable(name);
    if (this.#records.size >= limits.usersMax) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'too many users', {
        details: `at most ${limits.usersMax}`,
        suggestion: 'remove unused accounts; list them with: muster users list',
      });
    }
    const stored = await this.#deps.passwords.seal(password);
    this.#requireNameAvailable(name);
    const now = this.#deps.clock.wallNow();
    const record = { name, role, password: stored, createdAt: now, passwordChangedAt: now };
    await this.#put(record, audit);
    return record;
  }

  async setPassword(name: string, password: string, audit: AuditedCommit): Promise<UserRecord> {
    this.#existing(name);
    checkPassword(name, password);
    const stored = await this.#deps.passwords.seal(password);
    const passwordChangedAt = this.#deps.clock.wallNow();
    const record = { ...this.#existing(name), password: stored, passwordChangedAt };
    await this.#put(record, audit);
    return record;
  }

  /** Updates the given fields and leaves the others unchanged. */
  async change(
    name: string,
    fields: Partial<Pick<UserRecord, 'role' | 'disabled' | 'weight' | 'maxRunning'>>,
    audit: AuditedCommit,
  ): Promise<UserRecord> {
    const record = { ...this.#existing(name), ...fields };
    await this.#put(record, audit);
    return record;
  }

  /**
   * Returns scheduling limits, keyed by the account id that the queue uses
   * (`user:NAME/CREATED_AT`).
   */
  limits(): ReadonlyMap<string, AccountLimits> {
    return new Map(
      this.#records
        .all()
        .map(([, { name, createdAt, weight = 1, maxRunning = null }]) => [
          `user:${name}/${createdAt}`,
          { name, weight, maxRunning },
        ]),
    );
  }

  /** Deletes the account with immediate effect. */
  async remove(name: string, audit: AuditedCommit): Promise<UserRecord> {
    const record = this.#existing(name);
    await audit.commit(this.#deps.store, [], [this.#records.delete(name)]);
    return record;
  }

  /**
   * Updates memory immediately, so that concurrent changes see each other. Rolls back if the commit
   * fails.
   */
  async #put(record: UserRecord, audit: AuditedCommit): Promise<void> {
    await audit.commit(this.#deps.store, [], [this.#records.put(record.name, record)]);
  }

  #requireNameAvailable(name: string): void {
    if (this.#records.get(name) === undefined) return;
    throw new MusterError('CONFLICT', 'a user with this name already exists', {
      details: name,
      suggestion:
        "choose another name, or change the existing user's password with: muster users passwd",
    });
  }

  #existing(name: string): UserRecord {
    const record = this.#records.get(name);
    if (record !== undefined) return record;
    const names = this.list().map((user) => user.name);
    throw noSuch('user', name, names);
  }
}

/**
 * Checks length only, with no composition rules (NIST SP 800-63B, 3.1.1), and similarity to the
 * name.
 */
function checkPassword(name: string, password: string): void {
  const { passwordLengthMin: min, passwordLengthMax: max } = limits;
  const { length } = password;
  if (length < min || length > max) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      `the password is too ${length < min ? 'short' : 'long'}`,
      {
        details: `a password must have ${min} to ${max} characters`,
        suggestion: 'a passphrase of several words is easy to remember and hard to guess',
      },
    );
  }
  if (password.toLowerCase().includes(name) && name.length > length / 2) {
    throw new MusterError('INVALID_ARGUMENT', 'the password is too similar to the user name');
  }
}

export interface UserDeps {
  readonly users: Users;
  readonly sessions: Sessions;
  readonly identities: Identities;
  readonly queue: Queue;
}

/**
 * The user endpoints. Removing a user does not stop the user's tasks, which belong to the cluster.
 */
export function userOperations({
  users,
  sessions,
  identities,
  queue,
}: UserDeps): Operations<typeof endpoints, Call> {
  const viewOf = (user: UserRecord) => userView(user, sessions);
  return {
    list: () => users.list().map(viewOf),
    create: async (fields, { commit }) => viewOf(await users.create(fields, commit)),
    /** Applies to the user's sessions and keys from their next request. */
    setRole: async ({ name, role }, { commit }) =>
      viewOf(await users.change(name, { role }, commit)),
    /**
     * Admins can set any user's password. Users who change their own must supply the current
     * password; if it is incorrect, this rejects with UNAUTHENTICATED. Revokes the account's other
     * sessions.
     */
    async setPassword({ name, password, current_password: current = '' }, { caller, commit }) {
      const isSelf = userOf(caller) === name;
      if (isSelf && users.find(name) === undefined) throw hostAccountError();
      if (isSelf && (await users.verify(name, current)) === undefined) {
        throw new MusterError('UNAUTHENTICATED', 'the current password is incorrect');
      }
      const { principal } = caller;
      const currentSessionId = principal.kind === 'session' ? principal.sessionId : undefined;
      const revocations = () => sessions.endAllOf({ kind: 'user', id: name }, currentSessionId);
      return viewOf(await users.setPassword(name, password, commit.with(revocations)));
    },
    /**
     * Disabling keeps the account, revokes its sessions and sign-in links, and suspends its keys
     * until it is enabled again. Rejects with CONFLICT for the caller's own account, to prevent a
     * lockout.
     */
    async setDisabled({ name, disabled }, { caller, commit }) {
      if (disabled && userOf(caller) === name) {
        throw new MusterError('CONFLICT', 'you cannot disable your own account', {
          suggestion: 'ask another admin to disable it',
        });
      }
      const revocations = () => (disabled ? sessions.endAllOf({ kind: 'user', id: name }) : []);
      return viewOf(await users.change(name, { disabled }, commit.with(revocations)));
    },
    async setLimits({ name, weight, max_running: maxRunning }, { commit }) {
      const fields = {
        ...(weight !== undefined && { weight }),
        ...(maxRunning !== undefined && { maxRunning }),
      };
      const user = await users.change(name, fields, commit);
      queue.limit(users.limits());
      return viewOf(user);
    },
    /**
     * Also revokes the user's sessions, sign-in links and keys, and all credentials created with
     * them.
     */
    async remove({ name }, { commit }) {
      const revocations = () => identities.endAllOf({ kind: 'user', id: name });
      const user = await users.remove(name, commit.with(revocations));
      queue.limit(users.limits());
      return viewOf(user);
    },
  };
}

function hostAccountError(): MusterError {
  return new MusterError('CONFLICT', 'cannot change the password of a host account', {
    suggestion: 'run passwd on the host that you signed in to',
  });
}

function userView(user: UserRecord, sessions: Sessions): UserView {
  const { name, role, createdAt, passwordChangedAt, disabled = false } = user;
  const { weight = 1, maxRunning = null } = user;
  return {
    name,
    role,
    created_at: isoTime(createdAt),
    password_changed_at: isoTime(passwordChangedAt),
    disabled,
    weight,
    max_running: maxRunning,
    sessions: sessions.list().filter(({ record }) => record.user === name).length,
  };
}
