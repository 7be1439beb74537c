/**
 * Tracks the operations on data, such as backups, restores and moves.
 *
 * States: `running`, and then `succeeded`, `failed` or `cancelled`.
 *
 * Invariants: one operation at a time works on a project, service or volume. An operation takes effect in one
 * commit, which also marks it as committed. Before that, a cancellation or a restart of the controller ends
 * it, and the services that it stopped start again. Afterwards it can only finish, also under another leader.
 */

import { randomUUID } from 'node:crypto';
import type { Authoriser } from '../../../cluster/access/controller.ts';
import type { JobProgress } from '../../../execution/volumes/model/jobs.ts';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import { Notifier } from '../../../lib/notifier.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { Ownership } from '../../../lib/principals.ts';
import { printable } from '../../../lib/printable.ts';
import { unlessAborted } from '../../../lib/unless-aborted.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Step } from '../../../platform/store/controller/collection.ts';
import type { Store, Write } from '../../../platform/store/ports.ts';
import { serviceLimits } from '../../services/limits.ts';
import type { DataOperationView } from '../api.ts';
import type { Application } from '../model/application.ts';
import {
  errorSummaryOf,
  progressView,
  type StepProgress,
  type StoredError,
} from '../model/progress.ts';

export type Warnings = readonly string[];

export interface Operation {
  readonly view: DataOperationView;
  /** Rejects unless the operation succeeds. */
  readonly ended: Promise<unknown>;
}

/** A volume to delete, with the creation time that distinguishes it from a later one of its name. */
export interface Deletion {
  readonly name: string;
  readonly createdAt: number;
  readonly isCopy: boolean;
}

/** The work that follows the commit of an operation. */
export interface Remainder {
  readonly activationId?: string;
  readonly deletions?: readonly Deletion[];
}

/** How work is cancelled, and where it reports its progress. */
export interface Tracker {
  readonly signal: AbortSignal;
  /** Starts a step, such as `saving to nas`. */
  begin(this: void, step: string): void;
  report(this: void, progress: JobProgress): void;
}

/** For work that belongs to no operation. */
export const untracked = (signal: AbortSignal): Tracker => ({ signal, begin() {}, report() {} });

export interface OperationContext extends Tracker {
  /** Throws if the operation was cancelled. Nothing may be awaited between this call and the commit. */
  stepToCommit(this: void, remainder?: Remainder): Step;
  annotate(this: void, fields: Partial<Pick<DataOperationView, 'undo' | 'oversized'>>): void;
}

type Work = (context: OperationContext) => Promise<Warnings>;

interface Subject {
  readonly kind: DataOperationView['kind'];
  readonly undoes?: DataOperationView['kind'] | undefined;
  readonly name: string;
  /** The account that may cancel the operation, besides admins. */
  readonly by: Ownership;
  readonly covers: Pick<Application, 'services' | 'volumes'>;
}

interface OperationRecord
  extends Omit<DataOperationView, 'progress' | 'is_committed'>,
    Pick<StoredError, 'errorSummary'> {
  readonly ownerId: string;
  /** The set-aside volumes with whose names warnings end. */
  readonly asides?: readonly string[];
  /** Set by the commit. */
  readonly remainder?: Remainder;
}

interface Scope extends Pick<DataOperationView, 'services' | 'volumes'> {
  readonly owner: string | undefined;
}

interface Deps {
  readonly store: Pick<Store, 'commit' | 'documents'>;
  readonly access: Pick<Authoriser, 'require' | 'may'>;
  readonly clock: Clock;
  readonly log: Pick<Log, 'warn'>;
  /** Aborted when the controller stops. */
  readonly stopping: AbortSignal;
  /** The names of the volumes that are set aside now. */
  asides(): readonly string[];
  canUndoRestore(name: string): boolean;
}

/** These operations end the undo of an earlier one, which would revert them too. */
const supersedingKinds = new Set<Subject['kind']>(['update', 'rollback', 'restore', 'removal']);

const collection = 'volume_operations';
const writeOf = (body: OperationRecord): Write => ({
  kind: 'document.put',
  collection,
  id: body.id,
  body,
});

/** A volume can have the name of another user's service, so an equal name alone does not count. */
const overlaps = (a: Scope, b: Scope) =>
  a.owner === b.owner ||
  a.volumes.some((name) => b.volumes.includes(name)) ||
  a.services.some((name) => b.services.includes(name));

export class DataOperations {
  readonly #deps: Deps;
  /** By id, oldest first. It is no `Collection`, because a full store must not prevent an export. */
  readonly #records = new Map<string, OperationRecord>();
  readonly #running = new Map<
    string,
    { readonly abort: AbortController; progress: StepProgress }
  >();
  readonly #ends = new Notifier();

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Loads the operations of earlier leaders, and gives each unfinished one its outcome. */
  async load(finish: (remainder: Remainder, tracker: Tracker) => Promise<Warnings>): Promise<void> {
    const documents = await this.#deps.store.documents(collection);
    // This class is the only writer of the collection.
    const stored = documents.map(({ body }) => body as OperationRecord);
    for (const record of stored.toSorted(
      (a, b) => Date.parse(a.started_at) - Date.parse(b.started_at),
    )) {
      this.#records.set(record.id, record);
      if (record.state !== 'running') continue;
      this.#run(record, async (context) => {
        if (record.remainder) return await finish(record.remainder, context);
        throw new MusterError('UNAVAILABLE', 'the controller restarted before it was committed', {
          suggestion: 'repeat the command',
        });
      });
    }
  }

  /** Oldest first. */
  list(caller: AuthenticatedCaller): readonly DataOperationView[] {
    return [...this.#records.keys()].map((id) => this.showTo(caller, id));
  }

  get running(): readonly DataOperationView[] {
    return [...this.#running.keys()].map((id) => this.show(id));
  }

  /** @param id An id, or a name, which selects its running or else its last operation. */
  show(id: string): DataOperationView {
    const found = this.#find(id);
    const { ownerId: _ownerId, errorSummary: _summary, remainder, asides = [], ...record } = found;
    const gone = asides.filter((name) => !this.#deps.asides().includes(name));
    const progress = this.#running.get(record.id)?.progress;
    return {
      ...record,
      warnings: record.warnings.filter((line) => !gone.some((name) => line.endsWith(name))),
      undo: this.#undoOf(found),
      is_committed: remainder !== undefined,
      progress: progress ? progressView(progress, this.#deps.clock.now()) : null,
    };
  }

  #undoOf(record: OperationRecord): OperationRecord['undo'] {
    const { name, owner, services, volumes, undo, remainder } = record;
    if (!undo || !remainder) return null;
    const lastChange = [...this.#records.values()].findLast(
      (it) =>
        it.name === name &&
        it.remainder &&
        supersedingKinds.has(it.kind) &&
        overlaps(it, { owner, services, volumes }),
    );
    return lastChange === record && (undo.snapshot || this.#deps.canUndoRestore(name))
      ? undo
      : null;
  }

  /** The kind of the operation that a restore of this snapshot undoes, if any. */
  undoneBy(snapshot: string): Subject['undoes'] {
    return this.#records.values().find((it) => this.#undoOf(it)?.snapshot === snapshot)?.kind;
  }

  /** Like `show`, with only what the caller may read. */
  showTo(caller: AuthenticatedCaller, id: string): DataOperationView {
    const record = this.#find(id);
    const { owner, ownerId, started_at: at } = record;
    const mayRead = this.#deps.access.may(caller, 'volume.manage', {
      owner,
      ownerId,
      createdAt: Date.parse(at),
    });
    const view = this.show(id);
    return mayRead ? view : { ...view, error: errorSummaryOf(record) ?? null, warnings: [] };
  }

  #find(id: string): OperationRecord {
    const exact = this.#records.get(id);
    if (exact) return exact;
    const named = [...this.#records.values()].filter(({ name }) => name === id);
    const found = named.find(({ state }) => state === 'running') ?? named.at(-1);
    if (found) return found;
    throw new MusterError('NOT_FOUND', 'there is no such operation', {
      suggestion: 'see: muster volumes operations',
    });
  }

  /** Resolves when the operation has ended, the time has passed or the signal is aborted. */
  async wait(
    nameOrId: string,
    signal: AbortSignal,
    timeoutMs?: number,
  ): Promise<DataOperationView> {
    const { id } = this.#find(nameOrId);
    if (!this.#running.has(id)) return this.show(id);
    const { promise, resolve } = Promise.withResolvers<void>();
    const unsubscribe = this.#ends.subscribe(() => {
      if (!this.#running.has(id)) resolve();
    });
    const cancelTimer =
      timeoutMs === undefined ? undefined : this.#deps.clock.after(timeoutMs, resolve);
    await unlessAborted(promise, signal).catch(() => undefined);
    unsubscribe();
    cancelTimer?.();
    this.#deps.stopping.throwIfAborted();
    return this.show(id);
  }

  /** Requests the cancellation. Throws CONFLICT if it is too late. */
  cancel(caller: AuthenticatedCaller, nameOrId: string): DataOperationView {
    const {
      id,
      kind,
      name,
      state,
      remainder,
      owner,
      ownerId,
      started_at: at,
    } = this.#find(nameOrId);
    this.#deps.access.require(caller, 'volume.manage', {
      owner,
      ownerId,
      createdAt: Date.parse(at),
    });
    if (state === 'succeeded' || state === 'failed')
      throw new MusterError('CONFLICT', `the ${kind} of ${name} has already ${state}`);
    if (remainder)
      throw new MusterError(
        'CONFLICT',
        `the ${kind} of ${name} is committed, and can only finish`,
        {
          suggestion: `run: muster volumes wait ${name}`,
        },
      );
    this.#running
      .get(id)
      ?.abort.abort(new MusterError('CONFLICT', `cancelled by ${caller.principal.actor}`));
    return this.show(id);
  }

  #runningOn(
    name: string,
    covers: Subject['covers'] = { services: [], volumes: [name] },
    by?: Ownership,
  ) {
    const services = covers.services.map((it) => it.name);
    const scope = { owner: by?.owner, services, volumes: covers.volumes };
    return this.running.filter((it) => it.name === name && overlaps(it, scope));
  }

  /** @param covers Default: the volume of that name. */
  isBusy(name: string, covers?: Subject['covers'], by?: Ownership): boolean {
    return this.#runningOn(name, covers, by).length > 0;
  }

  /** Throws CONFLICT if `isBusy` holds. */
  assertNotBusy(name: string, covers?: Subject['covers'], by?: Ownership): void {
    const [running] = this.#runningOn(name, covers, by);
    if (running === undefined) return;
    throw new MusterError('CONFLICT', `the ${running.kind} of ${name} is still running`, {
      suggestion: `run \`muster volumes wait ${name}\` or \`muster volumes cancel ${name}\``,
    });
  }

  /** Throws CONFLICT if the name already has an operation. */
  start(subject: Subject, work: Work): Operation {
    this.assertNotBusy(subject.name, subject.covers, subject.by);
    return this.#add(subject, work);
  }

  /** Like `start`, but waits for a running backup, which a schedule can start at any time. */
  startAfterBackup(subject: Subject, work: Work): Operation {
    const [backup, other] = this.#runningOn(subject.name, subject.covers, subject.by);
    if (backup?.kind !== 'backup' || other) return this.start(subject, work);
    return this.#add(subject, async (context) => {
      context.begin(`waiting for the backup ${backup.id}`);
      await this.wait(backup.id, context.signal);
      context.signal.throwIfAborted();
      return await work(context);
    });
  }

  #add({ kind, undoes, name, by, covers }: Subject, work: Work): Operation {
    const record: OperationRecord = {
      id: randomUUID().slice(-12),
      kind,
      name,
      owner: by.owner,
      ownerId: by.ownerId,
      ...(undoes && { undoes }),
      services: covers.services.map((it) => it.name),
      volumes: covers.volumes,
      state: 'running',
      error: null,
      warnings: [],
      undo: null,
      started_at: isoTime(this.#deps.clock.wallNow()),
      ended_at: null,
    };
    this.#save(record);
    return this.#run(record, work);
  }

  #run({ id, kind, name }: OperationRecord, work: Work): Operation {
    const { clock, log, stopping } = this.#deps;
    const abort = new AbortController();
    const running = { abort, progress: { step: 'starting', sinceMs: clock.now() } };
    this.#running.set(id, running);
    const signal = AbortSignal.any([stopping, abort.signal]);
    const context: OperationContext = {
      signal,
      begin: (step) => void (running.progress = { step, sinceMs: clock.now() }),
      report: (progress) => void (running.progress = { ...running.progress, ...progress }),
      annotate: (fields) => this.#save({ ...this.#find(id), ...fields }),
      stepToCommit: (remainder = {}) => {
        signal.throwIfAborted();
        const before = this.#find(id);
        const after = { ...before, remainder };
        const apply = () => {
          this.#records.set(id, after);
          return () => void this.#records.set(id, before);
        };
        return { write: writeOf(after), apply };
      },
    };
    const end = (outcome: Partial<OperationRecord>) => {
      // The next leader decides the outcome, from what has reached the store.
      if (stopping.aborted) return;
      this.#running.delete(id);
      this.#save({ ...this.#find(id), ...outcome, ended_at: isoTime(clock.wallNow()) });
      this.#ends.notify();
    };
    const ended = Promise.try(work, context);
    ended.then(
      (warnings) =>
        end({
          state: 'succeeded',
          warnings: warnings.map((line) => printable(line)),
          asides: this.#deps.asides().filter((it) => warnings.some((line) => line.endsWith(it))),
        }),
      (thrown: unknown) => {
        const { aborted: isCancelled } = abort.signal;
        const cause = toMusterError(isCancelled ? abort.signal.reason : thrown);
        const error = printable([errorText(cause), cause.suggestion ?? []].flat().join('; '));
        if (!isCancelled)
          log.warn('a volume operation failed', { kind, volume: name, problem: error });
        const errorSummary = printable(cause.message);
        end({ state: isCancelled ? 'cancelled' : 'failed', error, errorSummary });
      },
    );
    return { view: this.show(id), ended };
  }

  #save(record: OperationRecord): void {
    const { store, log } = this.#deps;
    const writes = [writeOf(record)];
    const oldest = this.#records.values().find(({ state }) => state !== 'running');
    this.#records.set(record.id, record);
    if (oldest && this.#records.size > serviceLimits.volumeOperationsMax) {
      this.#records.delete(oldest.id);
      writes.push({ kind: 'document.delete', collection, id: oldest.id });
    }
    store
      .commit(writes)
      .catch((error: unknown) =>
        log.warn('cannot store the state of a volume operation', { problem: errorText(error) }),
      );
  }
}
