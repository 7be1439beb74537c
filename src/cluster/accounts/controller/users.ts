/** Cluster user accounts: storage and password rules. */

import type { AccountLimits } from '../../../domain/roles.ts';
import { isUserName, type OidcSubject, type UserRecord } from '../../../domain/roles.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { platformLimits } from '../../../platform/limits.ts';
import type { Consent } from '../../../platform/removals/controller.ts';
import {
  type AuditedCommit,
  Collection,
  noSuch,
  type Step,
} from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import { accountLimits } from '../limits.ts';
import type { Passwords } from '../ports.ts';

export interface UsersDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly passwords: Passwords;
  /** Called when a record has changed. */
  readonly onChange?: () => void;
  /** Called after `change` has stored `role`, `hasHostNetwork` or `disabled`. */
  readonly onRightsChanged?: (name: string) => Promise<void>;
}

export interface NewUser extends Pick<UserRecord, 'name' | 'role' | 'restoredFrom'> {
  /** Without a password, the user signs in with an invitation. */
  readonly password?: string | undefined;
}

/** The cluster's user accounts. Every change is durable when its promise resolves. */
export class Users {
  readonly #deps: UsersDeps;
  readonly #records = new Collection<UserRecord>('users', () => this.#deps.onChange?.());
  /** The names of removed users. */
  readonly #formerNames = new Collection<object>('former_users');

  constructor(deps: UsersDeps) {
    this.#deps = deps;
  }

  /** Loads the users from the store. */
  async start(): Promise<void> {
    await this.#records.load(this.#deps.store);
    await this.#formerNames.load(this.#deps.store);
  }

  /** Sorted by name. */
  list(): readonly UserRecord[] {
    return this.#records
      .all()
      .map(([, record]) => record)
      .toSorted((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** The names of all users, oldest first. */
  byAge(): readonly string[] {
    return this.#records
      .all()
      .toSorted(([, a], [, b]) => a.createdAt - b.createdAt)
      .map(([name]) => name);
  }

  find(name: string | null | undefined): UserRecord | undefined {
    return this.#records.get(name);
  }

  findByUnixAccount(account: string): UserRecord | undefined {
    return this.list().find(
      (user) => (user.isHostAccount ? user.name : user.unixAccount) === account,
    );
  }

  findBySubject({ issuer, subject }: OidcSubject): UserRecord | undefined {
    return this.list().find(({ oidc }) => oidc?.issuer === issuer && oidc.subject === subject);
  }

  /** Returns the account if the password is correct. Takes just as long for an unknown account. */
  async verify(name: string, password: string): Promise<UserRecord | undefined> {
    const record = this.#records.get(name);
    if (!(await this.#deps.passwords.verifyPassword(password, record?.password))) return undefined;
    if (record?.disabled === true) return undefined;
    // The account may have been removed or changed while the password was being checked.
    return this.#records.get(name) === record ? record : undefined;
  }

  /** Rejects with INVALID_ARGUMENT, CONFLICT (the name is taken), RESOURCE_EXHAUSTED. */
  async create({ password, ...user }: NewUser, audit: AuditedCommit): Promise<UserRecord> {
    if (password === undefined) return await this.#add(user, audit);
    this.#checkNewName(user.name);
    checkPassword(user.name, password);
    const stored = await this.#deps.passwords.hashPassword(password);
    return await this.#add({ ...user, password: stored }, audit);
  }

  /** Like `create`, for an account that signs in through single sign-on or PAM. */
  async createExternal(
    user: Pick<UserRecord, 'name' | 'role' | 'oidc' | 'isHostAccount'>,
    audit: AuditedCommit,
  ): Promise<UserRecord> {
    return await this.#add(user, audit);
  }

  async #add(
    user: Omit<UserRecord, 'createdAt' | 'passwordChangedAt'>,
    audit: AuditedCommit,
  ): Promise<UserRecord> {
    this.#checkNewName(user.name);
    const now = this.#deps.clock.wallNow();
    const succession = this.#formerNames.get(user.name) && { isSuccessor: true };
    const record = { ...user, ...succession, createdAt: now, passwordChangedAt: now };
    await this.#put(record, audit);
    return record;
  }

  #checkNewName(name: string): void {
    if (!isUserName(name)) {
      throw new MusterError('INVALID_ARGUMENT', 'invalid user name', {
        suggestion:
          'use up to 32 lower-case letters, digits, dots and dashes, starting with a letter',
      });
    }
    this.#requireNameAvailable(name);
    if (this.#records.size >= accountLimits.usersMax) {
      throw new MusterError('RESOURCE_EXHAUSTED', 'too many users', {
        details: `the limit is ${accountLimits.usersMax}`,
        suggestion: 'remove unused accounts; list them with: muster users list',
      });
    }
  }

  async setPassword(
    name: string,
    password: string,
    audit: AuditedCommit,
    passwordLoginId?: string,
  ): Promise<UserRecord> {
    this.get(name);
    checkPassword(name, password);
    const stored = await this.#deps.passwords.hashPassword(password);
    const passwordChangedAt = this.#deps.clock.wallNow();
    const record = { ...this.get(name), password: stored, passwordChangedAt, passwordLoginId };
    await this.#put(record, audit);
    return record;
  }

  /** Returns the users whose password depends on this login. */
  withPasswordFrom(loginId: string): readonly UserRecord[] {
    return this.list().filter((user) => user.passwordLoginId === loginId);
  }

  revokePasswordFrom(loginId: string): readonly Step[] {
    return this.withPasswordFrom(loginId).map((user) => this.revokePassword(user));
  }

  revokePassword(user: UserRecord): Step {
    return this.#records.put(user.name, {
      ...user,
      password: undefined,
      passwordLoginId: undefined,
    });
  }

  /** Updates the given fields and leaves the others unchanged. */
  async change(
    name: string,
    fields: Partial<
      Pick<
        UserRecord,
        | 'role'
        | 'disabled'
        | 'unixAccount'
        | 'weight'
        | 'maxRunning'
        | 'maxCpus'
        | 'maxMemoryBytes'
        | 'maxGpus'
        | 'hasHostNetwork'
        | 'requestsPerMinute'
      >
    >,
    audit: AuditedCommit,
  ): Promise<UserRecord> {
    const record = { ...this.get(name), ...fields };
    await this.#put(record, audit);
    if ((fields.role ?? fields.hasHostNetwork ?? fields.disabled) !== undefined)
      await this.#deps.onRightsChanged?.(name);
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
        .map(
          ([
            ,
            {
              name,
              createdAt,
              weight = 1,
              maxRunning = null,
              maxCpus = null,
              maxMemoryBytes = null,
              maxGpus = null,
            },
          ]) => [
            `user:${name}/${createdAt}`,
            { name, weight, maxRunning, maxCpus, maxMemoryBytes, maxGpus },
          ],
        ),
    );
  }

  /** Deletes the account with immediate effect. */
  async remove(name: string, consent: Consent, audit: AuditedCommit): Promise<UserRecord> {
    const record = this.get(name);
    const steps = [this.#records.delete(name), this.#formerNames.put(name, {})];
    await consent.audited('user', name, audit).commit(this.#deps.store, [], steps);
    return record;
  }

  /**
   * Saves a user. The in-memory record changes immediately, so that concurrent changes see each
   * other, and is rolled back if the commit fails.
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

  /** Throws NOT_FOUND. */
  get(name: string): UserRecord {
    const record = this.#records.get(name);
    if (record !== undefined) return record;
    const names = this.list().map((user) => user.name);
    throw noSuch('user', name, names);
  }
}

/**
 * Throws INVALID_ARGUMENT if a password has the wrong length or is too similar to the user name.
 * There are no composition rules, as NIST SP 800-63B, 3.1.1 recommends.
 */
function checkPassword(name: string, password: string): void {
  const min = accountLimits.passwordLengthMin;
  const max = platformLimits.passwordLengthMax;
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
