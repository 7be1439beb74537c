/** Schedules the automatic backups of the cluster, and holds the recovery key. */

import type { Readable } from 'node:stream';
import type { SecretBox } from '../../../cluster/membership/identity/ports.ts';
import type { NodeRecord } from '../../../domain/nodes/node-record.ts';
import { backoffMs } from '../../../lib/backoff.ts';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import { Mutex } from '../../../lib/mutex.ts';
import { printable } from '../../../lib/printable.ts';
import { type Repeater, repeat } from '../../../lib/repeat.ts';
import { unlessAborted } from '../../../lib/unless-aborted.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { Call, ControllerContext } from '../../../platform/controller.ts';
import type { Operations } from '../../../platform/http/api/endpoint.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { OutgoingMessage } from '../../../platform/link/model/messages.ts';
import type { AuditedCommit, Step } from '../../../platform/store/controller/collection.ts';
import type { BackupsView, backups as endpoints } from './api.ts';
import { archiveName, type StoredArchive } from './model/archives.ts';
import {
  type BackupState,
  backupDocument,
  backupState,
  backupSummary,
  importanceOf,
} from './model/status.ts';
import type { Archiver, ArchiveStore, StagedArchive } from './ports.ts';

const keyDocument = { collection: 'settings', id: 'recovery_key' } as const;
/** The delay of the first backup after a start, and of the backup after an urgent change. */
const promptMs = 60_000;
/** The pause after a backup is at least this many times as long as the backup took. */
const pauseFactor = 20;
/** The delay before a failed backup is repeated, while no backup has the current CA. It then doubles. */
const rotationRetryMs = 2000;
const attemptMsMax = 3_600_000;
const offerIntervalMs = 100;
const problemLengthMax = 300;
const outdatedProblem = 'it is from before a CA rotation';

export interface BackupSettings {
  readonly isEnabled: boolean;
  readonly intervalMs: number;
  /** The name of the only worker that may keep the backups, or null. */
  readonly node: string | null;
  /** If set, the backups go here instead of to a worker. */
  readonly directory: ArchiveStore | null;
}

export interface BackupsDeps
  extends Pick<ControllerContext, 'store' | 'clock' | 'log' | 'cluster'> {
  readonly archiver: Archiver;
  readonly backupSettings: BackupSettings;
  readonly secretBox: SecretBox;
  readonly links: Links;
  /** The other managed workers, whether or not they are connected, longest-standing first. */
  managedWorkers(): readonly NodeRecord[];
  neededFiles(): ReadonlySet<string>;
  caFingerprint(): string;
}

interface BackupRecord {
  readonly archive: StoredArchive;
  readonly createdAt: number;
  readonly omittedFiles: number;
  /** The CA when the backup was created. A worker cannot be promoted from a backup of another CA. */
  readonly caFingerprint?: string;
  /** Null if the backup is in a directory. */
  readonly nodeId: string | null;
  /** The directory, or the name that the worker had when the backup was created. */
  readonly location: string;
}

export class Backups {
  readonly #deps: BackupsDeps;
  readonly #keyChanges = new Mutex(Number.POSITIVE_INFINITY, controllerStopping);
  #loop: Repeater | null = null;
  #unsubscribe = () => {};
  #attempt: AbortController | null = null;
  #offer: { readonly nodeId: string; readonly staged: StagedArchive } | null = null;
  #newest: BackupRecord | null = null;
  /** When the newest backup last matched the store, in wall-clock ms. */
  #currentAt = 0;
  /** Whether the store has changed since the newest backup. True at startup, when that is unknown. */
  #hasChanges = true;
  #isRequested = false;
  #problem: string | null = null;
  #failureCount = 0;
  /** The next attempt waits for both of these monotonic times. */
  #dueMs = 0;
  #pauseEndMs = 0;

  constructor(deps: BackupsDeps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    const { store, clock, archiver } = this.#deps;
    const stored = await store.document(backupDocument.collection, backupDocument.id);
    // Only this class writes the document.
    this.#newest = (stored as BackupRecord | undefined) ?? null;
    this.#currentAt = this.#newest?.createdAt ?? 0;
    this.#dueMs = clock.now() + this.#promptMs;
    this.#unsubscribe = archiver.onCommit((writes) => {
      for (const write of writes) {
        const importance = importanceOf(write);
        if (importance !== 'none') this.#hasChanges = true;
        if (importance === 'urgent') this.#expedite();
      }
    });
    this.#loop = repeat(
      clock,
      () => this.#step(),
      () => this.#promptMs,
    );
  }

  /** Aborts a backup in progress. */
  async stop(): Promise<void> {
    this.#unsubscribe();
    this.#attempt?.abort(controllerStopping());
    await this.#loop?.stop();
  }

  /** Starts a backup at once if the CA has changed since the newest one. */
  onCaChanged(): void {
    if (this.#newest?.caFingerprint !== this.#deps.caFingerprint()) this.#request();
  }

  view(): BackupsView {
    const { clock, backupSettings } = this.#deps;
    const record = this.#usableRecord();
    const inactive = this.#inactiveState();
    const isOutdated = inactive === null && this.#predatesRotation();
    const cause = isOutdated
      ? [outdatedProblem, this.#problem ?? []].flat().join('; ')
      : this.#problem;
    const problem = inactive === null ? cause : null;
    const ageMs = record && clock.wallNow() - this.#currentAt;
    const { intervalMs } = backupSettings;
    const state =
      inactive ?? backupState({ ageMs, intervalMs, isOutdated, hasFailed: problem !== null });
    const newest = record && {
      ...record.archive,
      location: record.location,
      created_at: isoTime(record.createdAt),
      omitted_files: record.omittedFiles,
    };
    const summary = backupSummary({ state, problem, newest });
    const isRunning = this.#isRequested || this.#attempt !== null;
    return { state, summary, newest, problem, is_running: isRunning };
  }

  /**
   * Starts a backup at once, even if nothing has changed. Rejects with CONFLICT if the cluster has no
   * automatic backups.
   */
  async run(audit: AuditedCommit): Promise<BackupsView> {
    if (this.#inactiveState() !== null) {
      throw new MusterError('CONFLICT', 'this cluster has no automatic backups', {
        details: this.view().summary,
        suggestion: 'for a manual backup, run on the controller: muster admin backup DIRECTORY',
      });
    }
    await audit.commit(this.#deps.store, []);
    this.#request();
    return this.view();
  }

  /** Returns the recovery key, which is created on first use. */
  recoveryKey(): Promise<string> {
    const { store, secretBox } = this.#deps;
    return this.#keyChanges.run(async () => {
      const sealed = await store.document(keyDocument.collection, keyDocument.id);
      if (typeof sealed !== 'string') return await this.#createKey();
      const key = secretBox.open(keyDocument.id, sealed);
      if (key !== null) return key;
      throw new MusterError('INVALID_CONFIG', 'the recovery key cannot be decrypted', {
        details: 'secrets/key on the controller has changed',
        suggestion: 'create a new key: muster recovery-key rotate',
      });
    });
  }

  async rotateKey(audit: AuditedCommit): Promise<string> {
    const key = await this.#keyChanges.run(() => this.#createKey(audit));
    this.#request();
    return key;
  }

  /** Returns the commit step that discards the recovery key. Its next use creates a new one. */
  discardKey(): Step {
    return { write: { kind: 'document.delete', ...keyDocument }, apply: () => () => {} };
  }

  /** Opens the backup that the controller has offered to this node. Throws NOT_FOUND otherwise. */
  download(nodeId: string, name: string): Readable {
    const offer = this.#offer;
    if (offer?.nodeId === nodeId && offer.staged.archive.name === name) return offer.staged.open();
    throw new MusterError('NOT_FOUND', 'this backup is not available to this node');
  }

  /** Returns the messages that notify a node of the newest backup's location. */
  locationMessages(): readonly OutgoingMessage[] {
    const record = this.#usableRecord();
    if (!record?.nodeId) return [];
    const data = { node: record.location, name: record.archive.name };
    return [{ message_type: 'backup_location', data }];
  }

  get #promptMs(): number {
    return Math.min(promptMs, this.#deps.backupSettings.intervalMs);
  }

  #predatesRotation(): boolean {
    const fingerprint = this.#usableRecord()?.caFingerprint;
    return fingerprint !== undefined && fingerprint !== this.#deps.caFingerprint();
  }

  #expedite(): void {
    this.#dueMs = Math.min(this.#dueMs, this.#deps.clock.now() + this.#promptMs);
  }

  #request(): void {
    this.#isRequested = true;
    this.#loop?.wake();
  }

  async #createKey(audit?: AuditedCommit): Promise<string> {
    const { store, secretBox, archiver } = this.#deps;
    const key = await archiver.createRecoveryKey();
    const body = secretBox.seal(keyDocument.id, key);
    const writes = [{ kind: 'document.put', ...keyDocument, body } as const];
    await (audit ? audit.commit(store, writes) : store.commit(writes));
    return key;
  }

  #inactiveState(): BackupState | null {
    const { backupSettings: settings } = this.#deps;
    if (!settings.isEnabled) return 'off';
    const isConfigured = settings.directory !== null || settings.node !== null;
    return isConfigured || this.#workers().length > 0 ? null : 'no_destination';
  }

  #workers(): readonly NodeRecord[] {
    const { directory, node } = this.#deps.backupSettings;
    if (directory) return [];
    return this.#deps.managedWorkers().filter(({ name }) => node === null || name === node);
  }

  /** The newest backup, unless its location is no longer a valid destination. */
  #usableRecord(): BackupRecord | null {
    const record = this.#newest;
    if (record === null) return null;
    if (record.nodeId === null)
      return record.location === this.#deps.backupSettings.directory?.path ? record : null;
    const holder = this.#workers().find(({ id }) => id === record.nodeId);
    return holder ? { ...record, location: holder.name } : null;
  }

  async #step(): Promise<number> {
    const { clock } = this.#deps;
    const isForced = this.#isRequested;
    this.#isRequested = false;
    if (this.#inactiveState() !== null) return this.#promptMs;
    const waitMs = Math.max(this.#dueMs, this.#pauseEndMs) - clock.now();
    if (waitMs > 0 && !isForced) return Math.min(waitMs, this.#promptMs);
    await this.#makeAttempt(isForced);
    return 0;
  }

  async #makeAttempt(isForced: boolean): Promise<void> {
    const { clock, log, backupSettings } = this.#deps;
    const attempt = new AbortController();
    const startMs = clock.now();
    this.#attempt = attempt;
    this.#dueMs = startMs + backupSettings.intervalMs;
    const cancel = clock.after(attemptMsMax, () =>
      attempt.abort(new MusterError('TIMEOUT', 'the backup did not finish within an hour')),
    );
    try {
      if (isForced || this.#hasChanges || !(await this.#isStillStored(attempt.signal)))
        await this.#backUp(attempt.signal);
      else this.#currentAt = clock.wallNow();
      this.#problem = null;
      this.#failureCount = 0;
    } catch (error) {
      const problem = printable(errorText(error)).slice(0, problemLengthMax);
      if (problem !== this.#problem) log.warn('the automatic backup failed', { problem });
      this.#problem = problem;
      this.#hasChanges = true;
      // Workers reconnect with new certificates after a rotation, which can fail the first attempts.
      const firstRetryMs = this.#predatesRotation() ? rotationRetryMs : this.#promptMs;
      const retryMs = backoffMs(
        { firstMs: firstRetryMs, maxMs: 1024 * firstRetryMs },
        this.#failureCount++,
      );
      this.#dueMs = Math.min(this.#dueMs, clock.now() + retryMs);
    } finally {
      cancel();
      this.#attempt = null;
      const pauseMs = Math.min(pauseFactor * (clock.now() - startMs), 6 * attemptMsMax);
      this.#pauseEndMs = this.#predatesRotation() ? 0 : clock.now() + pauseMs;
    }
  }

  async #isStillStored(signal: AbortSignal): Promise<boolean> {
    const { links, backupSettings } = this.#deps;
    const record = this.#usableRecord();
    if (record === null) return false;
    if (record.nodeId === null)
      return (await unlessAborted(backupSettings.directory?.has(record.archive), signal)) === true;
    // If the worker with the backup is disconnected, a new backup is useful only if another worker can
    // store it.
    if (!links.get(record.nodeId)) return this.#connectedWorkers().length === 0;
    return (await links.request(record.nodeId, 'backup_check', record.archive)).is_stored;
  }

  /** The worker that has the newest backup comes first, so that the backups stay in one place. */
  #connectedWorkers(): readonly NodeRecord[] {
    const rank = ({ id }: NodeRecord) => Number(id !== this.#newest?.nodeId);
    const connected = this.#workers().filter(({ id }) => this.#deps.links.get(id));
    return connected.toSorted((a, b) => rank(a) - rank(b));
  }

  async #backUp(signal: AbortSignal): Promise<void> {
    const { store, clock, log, cluster, archiver, links, backupSettings } = this.#deps;
    const { directory, node } = backupSettings;
    // The workers are chosen first, so that the backup lists each of them as a member.
    const workers = this.#connectedWorkers();
    if (!directory && workers.length === 0) throw noWorker(node);
    const recoveryKey = await this.recoveryKey();
    this.#hasChanges = false;
    const createdAt = clock.wallNow();
    const caFingerprint = this.#deps.caFingerprint();
    const name = archiveName(cluster.id, createdAt);
    const blobs = [...this.#deps.neededFiles()];
    await using staged = await archiver.create({ name, recoveryKey, blobs, signal });
    const { archive, omittedFiles } = staged;
    const holder = directory ? null : await this.#sendToAny(workers, staged, signal);
    await unlessAborted(
      directory?.add(archive, async () => staged.open(), signal),
      signal,
    );
    const record: BackupRecord = {
      archive: { name, size_bytes: archive.size_bytes },
      createdAt,
      omittedFiles,
      caFingerprint,
      nodeId: holder?.id ?? null,
      location: holder?.name ?? directory?.path ?? '',
    };
    await store.commit([{ kind: 'document.put', ...backupDocument, body: record }]);
    this.#newest = record;
    this.#currentAt = createdAt;
    for (const message of this.locationMessages()) links.broadcast(message);
    log.info('backup stored', { name, location: record.location, omitted_files: omittedFiles });
  }

  /** Resolves with the first worker that stores the backup. Rejects with the first failure. */
  async #sendToAny(workers: readonly NodeRecord[], staged: StagedArchive, signal: AbortSignal) {
    const failures: MusterError[] = [];
    for (const worker of workers) {
      try {
        await this.#send(worker.id, staged, signal);
        return worker;
      } catch (error) {
        signal.throwIfAborted();
        const { code, message, details } = toMusterError(error);
        failures.push(new MusterError(code, `node ${worker.name}: ${message}`, { details }));
      }
    }
    throw failures[0] ?? noWorker(null);
  }

  async #send(nodeId: string, staged: StagedArchive, signal: AbortSignal): Promise<void> {
    const { links, clock } = this.#deps;
    const offer = () =>
      unlessAborted(links.request(nodeId, 'backup_offer', staged.archive), signal);
    this.#offer = { nodeId, staged };
    try {
      while (!(await offer()).is_stored)
        await new Promise<void>((resolve) => clock.after(offerIntervalMs, resolve));
    } finally {
      this.#offer = null;
    }
  }
}

export function backupOperations(backups: Backups): Operations<typeof endpoints, Call> {
  return { show: () => backups.view(), run: (_, { commit }) => backups.run(commit) };
}

function noWorker(name: string | null): MusterError {
  return new MusterError(
    'UNAVAILABLE',
    name === null
      ? 'no managed worker is online'
      : `node ${name} (backups.node) is not a managed worker that is online`,
  );
}

function controllerStopping(): MusterError {
  return new MusterError('UNAVAILABLE', 'the controller is stopping');
}
