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

/** The accounts of people. Every change is durable when its promise resolves. */
export class Users {
  readonly #deps: UsersDeps;
  readonly #records = new Collection<UserRecord>('users');

  constructor(deps: UsersDeps) {
    this.#deps = deps;
  }

  /** Takes up what the store holds. */
  async start(): Promise<void> {
    await this.#records.load(this.#deps.store);
  }

  /** By name. */
  list(): readonly UserRecord[] {
    return this.#records
      .all()
      .map(([, record]) => record)
      .toSorted((a, b) => (a.name < b.name ? -1 : 1));
  }

  find(name: string): UserRecord | undefined {
    return this.#records.get(name);
  }

  /** The account, when the password is its; takes equally long when there is none. */
  async verify(name: string, password: string): Promise<UserRecord | undefined> {
    const record = this.#records.get(name);
    if (!(await this.#deps.passwords.isRight(password, record?.password))) return undefined;
    if (record?.disabled === true) return undefined;
    // It may have been removed, or got another password, while this one was checked.
    return this.#records.get(name) === record ? record : undefined;
  }

  /** Rejects with INVALID_ARGUMENT, CONFLICT (the name is taken), RESOURCE_EXHAUSTED. */
  async create({ name, role, password }: NewUser, audit: AuditedCommit): Promise<UserRecord> {
    if (!isUserName(name)) {
      throw new MusterError('INVALID_ARGUMENT', 'this cannot be the name of a user', {
        suggestion: 'use up to 32 lower-case letters, digits, dots, dashes; a letter first',
      });
    }
    checkPassword(name, password);
    this.#refuseTaken(name);
    if (this.#records.size >= limits.usersMax) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'there are too many users', {
        details: `at most ${limits.usersMax}`,
        suggestion: 'remove some: muster users list',
      });
    }
    const stored = await this.#deps.passwords.seal(password);
    this.#refuseTaken(name);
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

  /** What is absent stays as it is. */
  async change(
    name: string,
    wanted: Partial<Pick<UserRecord, 'role' | 'disabled' | 'weight' | 'maxRunning'>>,
    audit: AuditedCommit,
  ): Promise<UserRecord> {
    const record = { ...this.#existing(name), ...wanted };
    await this.#put(record, audit);
    return record;
  }

  /** By account, as the queue knows them (`#accountOf` in `open.ts`). */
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

  /** It is gone at once. */
  async remove(name: string, audit: AuditedCommit): Promise<UserRecord> {
    const record = this.#existing(name);
    await audit.commit(this.#deps.store, [], [this.#records.delete(name)]);
    return record;
  }

  /** In memory at once, so that two changes at the same time see each other; back when it fails. */
  async #put(record: UserRecord, audit: AuditedCommit): Promise<void> {
    await audit.commit(this.#deps.store, [], [this.#records.put(record.name, record)]);
  }

  #refuseTaken(name: string): void {
    if (this.#records.get(name) === undefined) return;
    throw new MusterError('CONFLICT', 'there is a user with this name', {
      details: name,
      suggestion: 'choose another name; a new password is set with: muster users passwd',
    });
  }

  #existing(name: string): UserRecord {
    const record = this.#records.get(name);
    if (record !== undefined) return record;
    const names = this.list().map((user) => user.name);
    throw noSuch('user', name, names);
  }
}

/** Length is what counts (NIST SP 800-63B, 3.1.1): no rules about kinds of characters. */
function checkPassword(name: string, password: string): void {
  const { passwordLengthMin: min, passwordLengthMax: max } = limits;
  const { length } = password;
  if (length < min || length > max) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      `the password is too ${length < min ? 'short' : 'long'}`,
      {
        details: `it takes ${min} to ${max} characters`,
        suggestion: 'a few words in a row are easy to remember and hard to guess',
      },
    );
  }
  if (password.toLowerCase().includes(name) && name.length > length / 2) {
    throw new MusterError('INVALID_ARGUMENT', 'the password is hardly more than the name');
  }
}

export interface UserDeps {
  readonly users: Users;
  readonly sessions: Sessions;
  readonly identities: Identities;
  readonly queue: Queue;
}

/** The accounts of people. Tasks of somebody who is removed go on: they belong to the cluster. */
export function userOperations({
  users,
  sessions,
  identities,
  queue,
}: UserDeps): Operations<typeof endpoints, Call> {
  const viewOf = (user: UserRecord) => userView(user, sessions);
  return {
    list: () => users.list().map(viewOf),
    create: async (wanted, { commit }) => viewOf(await users.create(wanted, commit)),
    /** Counts for sessions and keys at their next call. */
    setRole: async ({ name, role }, { commit }) =>
      viewOf(await users.change(name, { role }, commit)),
    /**
     * Admins set everybody's; others their own, and say what it is now. It ends all other sessions of the
     * account. Rejects with UNAUTHENTICATED when the current one is not right.
     */
    async setPassword({ name, password, current_password: current = '' }, { caller, commit }) {
      const isOwn = userOf(caller) === name;
      if (isOwn && users.find(name) === undefined) throw ofTheMachine();
      if (isOwn && (await users.verify(name, current)) === undefined) {
        throw new MusterError('UNAUTHENTICATED', 'the current password is not right');
      }
      const { principal } = caller;
      const stays = principal.kind === 'session' ? principal.sessionId : undefined;
      const others = () => sessions.endAllOf({ kind: 'user', id: name }, stays);
      return viewOf(await users.setPassword(name, password, commit.with(others)));
    },
    /**
     * Keeps the account, but ends its sessions and sign-in links, and its keys stop working until it is
     * enabled again. Rejects with CONFLICT for one's own: who would undo it?
     */
    async setDisabled({ name, disabled }, { caller, commit }) {
      if (disabled && userOf(caller) === name) {
        throw new MusterError('CONFLICT', 'this is your own account', {
          suggestion: 'let another admin disable it',
        });
      }
      const others = () => (disabled ? sessions.endAllOf({ kind: 'user', id: name }) : []);
      return viewOf(await users.change(name, { disabled }, commit.with(others)));
    },
    async setLimits({ name, weight, max_running: maxRunning }, { commit }) {
      const wanted = {
        ...(weight !== undefined && { weight }),
        ...(maxRunning !== undefined && { maxRunning }),
      };
      const user = await users.change(name, wanted, commit);
      queue.limit(users.limits());
      return viewOf(user);
    },
    /** Ends their sessions, sign-in links and keys with them, and all that was made with those. */
    async remove({ name }, { commit }) {
      const others = () => identities.endAllOf({ kind: 'user', id: name });
      const user = await users.remove(name, commit.with(others));
      queue.limit(users.limits());
      return viewOf(user);
    },
  };
}

function ofTheMachine(): MusterError {
  return new MusterError('CONFLICT', 'your password is that of the machine you signed in with', {
    suggestion: 'change it there: passwd',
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
