/** Encrypted storage of secrets on the controller. */

import { createHmac } from 'node:crypto';
import type { SecretBox } from '../../cluster/membership/identity/ports.ts';
import type { DispatcherView } from '../../core/scheduler/view.ts';
import { unconfirmedLoss } from '../../domain/changes/losses.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { AttemptKey } from '../../execution/ports.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Owned, Ownership } from '../../lib/principals.ts';
import {
  type AuditedCommit,
  Collection,
  checkOwnerQuota,
  type Step,
} from '../../platform/store/controller/collection.ts';
import type { Store } from '../../platform/store/ports.ts';
import {
  listedUserIds,
  listedUsersMax,
  type SpecUsersDeps,
  specUsers,
} from '../services/controller/spec-references.ts';
import { serviceLimits } from '../services/limits.ts';

/** A stored secret. Times are wall-clock milliseconds since 1970. */
export interface SecretRecord extends Owned {
  readonly name: string;
  readonly changedAt: number;
  /** The value, encrypted by the `SecretBox`. */
  readonly sealed: string;
}

export interface SecretsDeps extends SpecUsersDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly box: SecretBox;
  readonly tasks: Pick<DispatcherView, 'activeTasks' | 'task'>;
  /** The names of the applications whose backups need the secret. */
  backupsUsing(this: void, name: string): readonly string[];
}

/** Stores secrets. A value is released only to a node that requests it to start an attempt. */
export class Secrets {
  readonly #deps: SecretsDeps;
  readonly #secrets = new Collection<SecretRecord>('secrets');

  constructor(deps: SecretsDeps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    await this.#secrets.load(this.#deps.store);
  }

  get all(): readonly SecretRecord[] {
    return this.#secrets.all().map(([, secret]) => secret);
  }

  find(name: string): SecretRecord | undefined {
    return this.#secrets.get(name);
  }

  async set(
    name: string,
    creator: Ownership,
    value: string,
    commit: AuditedCommit,
  ): Promise<SecretRecord> {
    const { secret, step } = this.prepare(name, creator, value);
    await commit.commit(this.#deps.store, [], [step]);
    return secret;
  }

  /** Whether the secret exists with this value. */
  holds(name: string, value: string): boolean {
    const secret = this.find(name);
    return secret !== undefined && this.#deps.box.open(name, secret.sealed) === value;
  }

  /** The error for a new value that could make backups unreadable, if it has not been confirmed. */
  lossOfReplacing(name: string, value: string): MusterError | undefined {
    const backups = this.#deps.backupsUsing(name);
    if (backups.length === 0 || !this.find(name) || this.holds(name, value)) return undefined;
    return unconfirmedLoss(
      `the backup of ${backups.join(', ')} uses the secret ${name}`,
      'unless the repository accepts the new value, backups fail, and snapshots cannot be read without the old one',
    );
  }

  /** Returns 32 hex digits that identify a text, but do not help to guess the secrets in it. */
  digestOf(text: string): string {
    return createHmac('sha256', this.#deps.box.deriveKey('digest'))
      .update(text)
      .digest('hex')
      .slice(0, 32);
  }

  /** Encrypts other data with the key of the secrets. Its label must not be a valid name of a secret. */
  get box(): Pick<SecretBox, 'seal' | 'open'> {
    return this.#deps.box;
  }

  /** The step that deletes a secret. The caller must know that nothing will use it afterwards. */
  deletion(name: string): Step {
    return this.#secrets.delete(name);
  }

  /** Returns the step that stores a value, for the caller to commit. An existing secret keeps its owner. */
  prepare(name: string, creator: Ownership, value: string) {
    const { clock, box } = this.#deps;
    const known = this.find(name);
    if (known === undefined)
      checkOwnerQuota('secrets', this.all, creator.owner, serviceLimits.secretsMax);
    const changedAt = clock.wallNow();
    const secret = {
      ...(known ?? { name, ...creator, createdAt: changedAt }),
      changedAt,
      sealed: box.seal(name, value),
    };
    return { secret, step: this.#secrets.put(name, secret) };
  }

  async remove({ name }: SecretRecord, commit: AuditedCommit): Promise<void> {
    const [backup] = this.#deps.backupsUsing(name);
    if (backup !== undefined)
      throw new MusterError('CONFLICT', `the secret ${name} is in use`, {
        details: `the snapshots of ${backup} cannot be read without it`,
        suggestion: `keep a copy of its value, and first turn off that backup, on the Backups page or with: muster backup ${backup} --off`,
      });
    const [user] = this.usersOf(name);
    // A secret that is in use must not be removed: another user could create a secret with the same
    // name, and the work that refers to the name would then receive that value.
    if (user !== undefined) throw inUse(name, user);
    await commit.commit(this.#deps.store, [], [this.#secrets.delete(name)]);
  }

  usersOf(name: string): string[] {
    const backups = this.#deps.backupsUsing(name).map((it) => `backup of ${it}`);
    return [...backups, ...listedUserIds(specUsers(this.#deps, 'secrets', name))].slice(
      0,
      listedUsersMax,
    );
  }

  /**
   * An attempt's secrets in base64, by name. Throws PERMISSION_DENIED unless the node runs the
   * attempt.
   */
  ofAttempt({ taskId, attempt }: AttemptKey, nodeId: string): Readonly<Record<string, string>> {
    const task = this.#deps.tasks.task(taskId);
    if (task?.nodeId !== nodeId || task.attempt !== attempt) {
      throw new MusterError('PERMISSION_DENIED', 'the attempt is not running on this node');
    }
    const names = Object.keys(task.spec.secrets ?? {});
    return Object.fromEntries(
      names.map((name) => [name, Buffer.from(this.open(name)).toString('base64')]),
    );
  }

  /** Returns the value. The caller must have checked that it may be used. */
  open(name: string): string {
    const secret = this.find(name);
    if (secret === undefined) throw noSuchSecret(name);
    const value = this.#deps.box.open(name, secret.sealed);
    if (value !== null) return value;
    throw new MusterError('CONFLICT', `cannot decrypt the secret ${name}`, {
      details: 'the secret was encrypted with a key that this controller does not have',
      suggestion: `set the secret again: muster secrets set ${name}`,
    });
  }
}

export function noSuchSecret(name: string): MusterError {
  return new MusterError('NOT_FOUND', 'there is no such secret', {
    details: `no secret is named ${JSON.stringify(name.slice(0, taskLimits.secretNameLengthMax))}`,
    suggestion:
      'create the secret with `muster secrets set NAME`, or list secrets with `muster secrets list`',
  });
}

function inUse(name: string, user: string): MusterError {
  return new MusterError('CONFLICT', `the secret ${name} is in use`, {
    details: `used by ${user}`,
    suggestion: 'remove that service or cancel that task first, or deploy it without the secret',
  });
}
