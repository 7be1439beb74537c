/** Backs up projects, services and volumes with restic, on request and on their schedules. */

import { randomUUID } from 'node:crypto';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import { nextRun } from '../../../core/tasks/schedules/model.ts';
import { unconfirmedLoss } from '../../../domain/changes/losses.ts';
import { isInside } from '../../../domain/nodes/shares.ts';
import { blobsOf } from '../../../domain/tasks/storage-spec.ts';
import { partNamesOf } from '../../../execution/volumes/model/jobs.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { errorText, MusterError, reworded, toMusterError } from '../../../lib/errors.ts';
import { type Owned, ownedByCluster } from '../../../lib/principals.ts';
import { printable } from '../../../lib/printable.ts';
import { unlessAborted } from '../../../lib/unless-aborted.ts';
import { isoTime, isoTimeOrNull } from '../../../lib/wall-time.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import {
  type AuditedCommit,
  Collection,
  commitWith,
} from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { Secrets } from '../../secrets/controller.ts';
import { serviceLimits } from '../../services/limits.ts';
import type { BackupRequest, BackupSettings, DataBackupView } from '../api.ts';
import {
  type Anchor,
  type Application,
  checkSelection,
  mountPointsOf,
  ownDataOf,
  ownerKey,
  selectParts,
  uncopiedStorageOf,
  without,
} from '../model/application.ts';
import {
  type BackupRecord,
  backupStatus,
  dueAt,
  isWrongPassword,
  keyOf,
  optionsOf,
  regularOf,
  secretsOf,
} from '../model/backup.ts';
import { type Manifest, setsOf } from '../model/backup-format.ts';
import { expiredSets, isShorter, planPruning, snapshotsOf } from '../model/retention.ts';
import { requireCurrentRights } from './backup-rights.ts';
import type { Definitions } from './definitions.ts';
import type { MoveDeps } from './moves.ts';
import type { Operation, Tracker } from './operations.ts';
import type { BackupPlace, Repositories, SetPlace } from './repositories.ts';

export interface BackupDeps extends MoveDeps {
  readonly store: Store;
  readonly clusterId: string;
  readonly repositories: Repositories;
  readonly definitions: Definitions;
  readonly identities: Pick<Identities, 'lastingRoleOf'>;
  readonly secrets: Pick<Secrets, 'find' | 'open' | 'holds'>;
}

const checkMs = 15_000;
/** After a start of the controller, scheduled backups wait this long for the nodes to reconnect. */
const firstCheckMs = 60_000;
const replicaPollMs = 250;

interface TakeOptions extends Pick<SetPlace, 'before'> {
  /** Restores the previous settings, if the new ones turn out to be unusable. */
  readonly undo?: (() => Promise<unknown>) | undefined;
}

/** A consistent copy has exceeded the pause or the disk space. */
class TooLarge extends MusterError {}

export class VolumeBackups {
  readonly #deps: BackupDeps;
  readonly #records = new Collection<BackupRecord>('volume_backups');
  /**
   * The end of the last backup to each repository. Backups take turns, because pruning needs exclusive
   * access.
   */
  readonly #turns = new Map<string, Promise<unknown>>();
  #cancelCheck = () => {};

  constructor(deps: BackupDeps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    await this.#records.load(this.#deps.store);
    this.#checkIn(this.#records.size > 0 ? firstCheckMs : checkMs);
  }

  stop(): void {
    this.#cancelCheck();
  }

  #checkIn(delayMs: number): void {
    const { clock, operations, links, applications } = this.#deps;
    this.#cancelCheck = clock.after(delayMs, () => {
      this.#checkIn(checkMs);
      // The retries of one repository must not starve the schedule of another.
      for (const record of this.active.toSorted((a, b) => (a.endedAt ?? 0) - (b.endedAt ?? 0))) {
        if ((dueAt(record) ?? Infinity) > clock.wallNow() || operations.isBusy(record.name))
          continue;
        const application = this.#dataOf(record);
        const isOnline = applications
          .nodesOf(application)
          .every((id) => links.get(id) !== undefined);
        if (isOnline && !applications.isHeld(application)) this.#start(record, [record]);
      }
    });
  }

  #ownerOf({ kind, name }: Anchor) {
    const { volumes, services } = this.#deps;
    if (kind === 'volume') return volumes.find(name);
    return kind === 'project' ? services.findProject(name) : services.find(name);
  }

  #dataOf(record: Anchor & Pick<BackupRecord, 'exclude'>): Application {
    return without(ownDataOf(record, this.#deps.services.all), record.exclude);
  }

  get all(): readonly BackupRecord[] {
    return this.#records.all().map(([, record]) => record);
  }

  /** The settings whose application exists and has not been recreated by another user. */
  get active(): readonly BackupRecord[] {
    return this.all.filter((record) => this.#ownerOf(record)?.owner === record.owner);
  }

  /** The settings for the repository that the text of `--to` or `--from` names. */
  find(name: string, text: string): BackupRecord | undefined {
    const { applications, repositories } = this.#deps;
    return this.all.find(
      (it) =>
        it.name === name &&
        repositories.isNamedBy(it.repository, text, applications.nodesOf(this.#dataOf(it))[0]),
    );
  }

  /** The names of the applications whose repositories need the secret. */
  using(secret: string): readonly string[] {
    const users = this.all.filter((it) =>
      secretsOf(it.repository).some(({ name }) => name === secret),
    );
    return [...new Set(users.map(({ name }) => name))];
  }

  #repositoryOf({ repository }: BackupRecord): string {
    return this.#deps.repositories.describe(repository);
  }

  #statusOf(record: BackupRecord) {
    const { nodeDirectory, clock } = this.#deps;
    const { nodeId } = record.repository;
    return backupStatus(
      record,
      clock.wallNow(),
      this.#repositoryOf(record),
      nodeId === undefined || nodeDirectory.live(nodeId)?.online === true,
    );
  }

  /** The state of each backup, for alerts. */
  get statuses() {
    return this.active.map((record) => ({
      name: `${record.name} to ${this.#repositoryOf(record)}`,
      ...this.#statusOf(record),
    }));
  }

  list(): readonly DataBackupView[] {
    return this.active.map((record) => this.#viewOf(record));
  }

  #viewOf(record: BackupRecord): DataBackupView {
    return {
      name: record.name,
      kind: record.kind,
      data: selectParts(this.#dataOf(record), ['*']),
      to: this.#repositoryOf(record),
      schedule: record.schedule?.cron ?? null,
      state: this.#statusOf(record).state,
      error: record.error ?? null,
      warnings: record.warnings ?? [],
      snapshot: record.snapshot ?? null,
      succeeded_at: isoTimeOrNull(record.succeededAt ?? null),
      next_at: isoTimeOrNull(dueAt(record)),
    };
  }

  /** Saved settings keep their meaning if another project, service or volume later takes the name. */
  #anchorOf(caller: AuthenticatedCaller, name: string): Anchor {
    const { access, applications } = this.#deps;
    const saved = this.active.find((it) => it.name === name);
    if (saved && access.owns(caller, saved)) return { kind: saved.kind, name };
    // This rejects an ambiguous name, with which another user could divert the backup of a project.
    const anchor = applications.require(name);
    return saved ? { kind: saved.kind, name } : anchor;
  }

  /** Saves the settings in the request, if it has any, and starts a backup. */
  async backUp(request: BackupRequest, caller: AuthenticatedCaller, commit: AuditedCommit) {
    const { operations, applications, access, store } = this.#deps;
    const {
      id: name,
      confirm_losses: isConfirmed,
      default_time_zone: zone = 'UTC',
      ...changes
    } = request;
    const anchor = this.#anchorOf(caller, name);
    const owned = this.#ownerOf(anchor);
    if (owned) access.require(caller, 'volume.manage', owned);
    operations.assertNotBusy(name);
    const own = this.active.filter((it) => it.name === name);
    if (changes.to === undefined && own.length === 0) throw noSettings(name);
    const named = changes.to === undefined ? undefined : this.#knownAt(name, changes.to);
    // Selecting a saved repository changes nothing, not even whose rights apply.
    if (Object.keys(changes).every((field) => field === 'to' && named)) {
      const saved = this.#saved(caller, name);
      const records = named ? [named] : regularOf(saved);
      for (const record of records) applications.authorise(caller, this.#dataOf(record));
      return this.#start(saved[0], records);
    }
    const to = changes.to ?? this.#onlyRepository(caller, name);
    const known = this.#knownAt(name, to);
    if (known?.preCommand && changes.pre_command === undefined) this.#checkTakeover(caller, known);
    const settings = { time_zone: zone, ...(known && this.#settingsOf(known)), ...changes, to };
    // The saved service belongs to the saved command.
    if (changes.pre_command === null && changes.service === undefined) delete settings.service;
    const planned = this.#recordOf(caller, anchor, settings, known);
    const record =
      changes.keep === undefined
        ? planned
        : await this.#withRetentionChecked(planned, known, isConfirmed);
    await this.#store(record, known, commit);
    const key = keyOf(record);
    const undo = () =>
      commitWith().commit(
        store,
        [],
        [known ? this.#records.put(key, known) : this.#records.delete(key)],
      );
    return this.#start(record, [record], undo);
  }

  /** Like `find`, but ignores the settings that an earlier owner of the name has left. */
  #knownAt(name: string, to: string): BackupRecord | undefined {
    const found = this.find(name, to);
    return found && this.active.includes(found) ? found : undefined;
  }

  /** The repository whose settings a request without `to` changes. */
  #onlyRepository(caller: AuthenticatedCaller, name: string): string {
    const records = this.#saved(caller, name);
    if (records.length > 1)
      throw new MusterError('INVALID_ARGUMENT', `${name} is backed up to several repositories`, {
        suggestion: this.#choiceOf(records),
      });
    this.#checkTakeover(caller, records[0]);
    return this.#repositoryOf(records[0]);
  }

  #choiceOf(records: readonly BackupRecord[]): string {
    return `pass --to with one of: ${records.map((it) => this.#repositoryOf(it)).join(', ')}`;
  }

  /** A saved command may contain a password. It and the repository get the rights of the next author. */
  #checkTakeover(caller: AuthenticatedCaller, record: BackupRecord): void {
    const { access } = this.#deps;
    access.require(caller, 'service.readSpec', record);
    access.requireEntrust(
      caller,
      record.repository.chosenBy,
      `the backup of ${record.name}`,
      `sign in as ${record.repository.chosenBy.owner}, or repeat its --to and any --pre-command`,
    );
  }

  /** Rejects if a shorter retention would delete snapshots, unless the caller has confirmed that. */
  async #withRetentionChecked(
    record: BackupRecord,
    known: BackupRecord | undefined,
    isConfirmed = false,
  ): Promise<BackupRecord> {
    if (isConfirmed) return { ...record, isRetentionInForce: true };
    // A new repository cannot be listed yet, so `#prune` protects any history in it.
    if (known?.succeededAt === undefined) return record;
    if (known.isRetentionInForce && !isShorter(record.retention, known.retention)) return record;
    const sets = setsOf(await this.#ownSnapshots(this.#placeOf(record)));
    const atMs = this.#deps.clock.wallNow();
    const lost = expiredSets([...sets, { atMs, before: null }], record.retention);
    const [first, last] = [lost.at(0), lost.at(-1)];
    if (!first || !last) return { ...record, isRetentionInForce: true };
    throw unconfirmedLoss(
      `the next backup would delete ${lost.length} of the ${sets.length} snapshots of ${record.name} in ${this.#repositoryOf(record)}`,
      `those from ${isoTime(first.atMs)} to ${isoTime(last.atMs)}`,
    );
  }

  /** @param known The settings that the record replaces. */
  async #store(
    record: BackupRecord,
    known: BackupRecord | undefined,
    commit: AuditedCommit,
  ): Promise<void> {
    const { name } = record;
    const { backupRepositoriesMax, volumeBackupsMax } = serviceLimits;
    this.#deps.operations.assertNotBusy(name);
    const own = this.active.filter((it) => it.name === name);
    if (own.find((it) => keyOf(it) === keyOf(record)) !== known)
      throw new MusterError('CONFLICT', `the backup of ${name} has changed meanwhile; try again`);
    if (!known && own.length >= backupRepositoriesMax)
      throw new MusterError(
        'RESOURCE_EXHAUSTED',
        `${name} already has ${own.length} repositories`,
        {
          suggestion: `remove one: muster backup ${name} --off --to REPOSITORY`,
        },
      );
    const isFull = !known && this.#records.size >= volumeBackupsMax;
    const evicted = isFull ? this.all.find((it) => this.#ownerOf(it) === undefined) : undefined;
    const dropped = this.all.filter(
      (it) => it === evicted || (it.name === name && !own.includes(it)),
    );
    await commit.commit(
      this.#deps.store,
      [],
      [
        ...dropped.map((it) => this.#records.delete(keyOf(it))),
        this.#records.put(keyOf(record), record),
      ],
    );
  }

  /** Starts no backup, which on a new cluster would make an empty volume the latest snapshot. */
  async configure(
    { id: name, confirm_losses: isConfirmed, ...settings }: BackupRequest & BackupSettings,
    caller: AuthenticatedCaller,
    commit: AuditedCommit,
  ): Promise<DataBackupView> {
    const known = this.#knownAt(name, settings.to);
    const planned = this.#recordOf(caller, this.#anchorOf(caller, name), settings, known);
    const record =
      known && isShorter(planned.retention, known.retention)
        ? await this.#withRetentionChecked(planned, known, isConfirmed)
        : planned;
    await this.#store(record, known, commit);
    return this.#viewOf(record);
  }

  settingsOf(caller: AuthenticatedCaller, name: string): readonly BackupSettings[] {
    const records = this.#saved(caller, name);
    for (const record of records) this.#checkTakeover(caller, record);
    return records.map((record) => this.#settingsOf(record));
  }

  #settingsOf(record: BackupRecord): BackupSettings {
    const { repository, schedule, retention, stops, pauseMsMax, preCommand, live, exclude } =
      record;
    return {
      to: this.#repositoryOf(record),
      ...(schedule && { schedule: schedule.cron, time_zone: schedule.zone }),
      ...{ keep: retention.last, stop: stops, live, exclude, max_pause_ms: pauseMsMax },
      ...optionsOf(repository),
      ...(preCommand && { pre_command: preCommand.command, service: preCommand.service }),
    };
  }

  /** Deletes the settings for one repository, or for all. */
  async forget(
    name: string,
    to: string | undefined,
    caller: AuthenticatedCaller,
    commit: AuditedCommit,
  ): Promise<void> {
    const records = this.#saved(caller, name);
    const selected = records.filter((it) => to === undefined || it === this.find(name, to));
    if (selected.length === 0)
      throw new MusterError('NOT_FOUND', `${name} is not backed up to ${to}`, {
        suggestion: this.#choiceOf(records),
      });
    await commit.commit(
      this.#deps.store,
      [],
      selected.map((it) => this.#records.delete(keyOf(it))),
    );
    const { operations } = this.#deps;
    const running = operations.running.find((it) => it.name === name && it.kind === 'backup');
    if (running && selected.length === records.length) operations.cancel(caller, running.id);
  }

  #saved(caller: AuthenticatedCaller, name: string): readonly [BackupRecord, ...BackupRecord[]] {
    const [first, ...others] = this.all.filter((it) => it.name === name);
    if (first === undefined) throw noSettings(name);
    this.#deps.access.require(caller, 'backup.manage', first);
    return [first, ...others];
  }

  /** The settings for the repository that has the last complete backup. */
  latest(caller: AuthenticatedCaller, name: string): BackupRecord {
    return this.#saved(caller, name).reduce((a, b) =>
      (b.succeededAt ?? 0) > (a.succeededAt ?? 0) ? b : a,
    );
  }

  /** @param known The earlier settings for the repository, whose results the record keeps. */
  #recordOf(
    caller: AuthenticatedCaller,
    anchor: Anchor,
    request: Omit<BackupRequest, 'id'> & { readonly to: string },
    known: BackupRecord | undefined,
  ): BackupRecord {
    const { clock, applications, repositories, services, access } = this.#deps;
    const to = known ? this.#repositoryOf(known) : request.to;
    const { schedule: cron, time_zone: zone = 'UTC', pre_command: command } = request;
    const { keep = serviceLimits.snapshotsDefault, stop: stops = false } = request;
    const { live = [], exclude = [] } = request;
    const { name, kind } = anchor;
    const { owner, ownerId, createdAt } = this.#ownerOf(anchor) ?? {
      ...ownedByCluster,
      createdAt: 0,
    };
    const data = this.#dataOf({ ...anchor, exclude });
    const affected = stops ? applications.withUsers(data) : data;
    applications.authorise(caller, affected);
    for (const owned of this.#definedBy(anchor)) access.require(caller, 'service.readSpec', owned);
    checkSelection(ownDataOf(anchor, services.all), [...live, ...exclude]);
    const [nodeId = to.startsWith('/') ? repositories.anyWorker(to) : undefined] =
      applications.nodesOf(data);
    const named = repositories.resolve(caller, to, request, { name, owner, nodeId });
    const repository = { ...named, mustExist: known?.repository.mustExist === true };
    const around = data.paths.find(
      ({ source }) => repository.nodeId === nodeId && isInside(repository.location, source),
    );
    if (around)
      throw new MusterError(
        'INVALID_ARGUMENT',
        `the repository is inside ${around.source}, which a restore would replace`,
        {
          suggestion: `choose another directory, or pass ${shellWords(['--exclude', around.source])}`,
        },
      );
    const configuredAt = clock.wallNow();
    if (cron) nextRun({ cron, zone }, configuredAt);
    if (request.service !== undefined && !command)
      throw new MusterError('INVALID_ARGUMENT', '--service requires --pre-command');
    const {
      schedule: _schedule,
      preCommand: _command,
      ...earlier
    }: Partial<BackupRecord> = known ?? {};
    return {
      ...earlier,
      ...{
        name,
        kind,
        owner,
        ownerId,
        createdAt,
        configuredAt,
        retention: { last: keep },
        stops,
        live,
        exclude,
        repository,
      },
      owners: [...new Set([ownerId, ...applications.recordsOf(affected).map(ownerKey)])],
      pauseMsMax: request.max_pause_ms ?? serviceLimits.copyPauseMsDefault,
      ...(cron && { schedule: { cron, zone } }),
      ...(command && {
        preCommand: { command, ...this.#serviceOf(caller, data, request.service) },
      }),
    };
  }

  /** Identifies the service in which the pre-backup command runs. */
  #serviceOf(caller: AuthenticatedCaller, data: Application, name: string | undefined) {
    const { services: users } = this.#deps.applications.withUsers(data);
    const [service, other] = users.filter(
      (it) => name === undefined || it.name === name || it.member?.key === name,
    );
    if (service === undefined || other !== undefined) {
      throw new MusterError(
        'INVALID_ARGUMENT',
        'the pre-backup command needs one service that uses the data',
        {
          details: `services that use it: ${users.map((it) => it.name).join(', ') || 'none'}`,
          suggestion: 'choose one with --service',
        },
      );
    }
    this.#deps.access.require(caller, 'service.manage', service);
    return { service: service.name, ownerId: service.ownerId };
  }

  /** Backs up to each repository in turn, even if one fails. */
  #start(
    anchor: Anchor & Owned,
    records: readonly BackupRecord[],
    undo?: () => Promise<unknown>,
  ): Operation {
    const { operations, applications, services } = this.#deps;
    const covers = applications.withUsers(ownDataOf(anchor, services.all));
    return operations.start(
      { kind: 'backup', name: anchor.name, by: anchor, covers },
      async (tracker) => {
        const warnings: string[] = [];
        const failures: MusterError[] = [];
        for (const record of records) {
          try {
            warnings.push(...(await this.take(record, tracker, { undo })).warnings);
          } catch (error) {
            if (records.length === 1 || tracker.signal.aborted) throw error;
            const message = `${this.#repositoryOf(record)}: ${toMusterError(error).message}`;
            failures.push(reworded(error, { message }));
          }
        }
        if (failures.length > 0)
          throw new MusterError('CONFLICT', failures.map(errorText).join('; '));
        return [...new Set(warnings)];
      },
    );
  }

  /** Takes one backup, within an operation. One from before a repair does not count as the last backup. */
  async take(record: BackupRecord, tracker: Tracker, { before, undo }: TakeOptions) {
    const key = `${record.repository.nodeId} ${record.repository.location}`;
    const set = randomUUID().slice(0, 8);
    const earlier = this.#turns.get(key);
    tracker.begin(`waiting for ${this.#repositoryOf(record)}`);
    const work = unlessAborted(earlier, tracker.signal).then(() =>
      this.#run(record, { set, before }, tracker),
    );
    const turn = Promise.allSettled([earlier, work]).then(() => {
      if (this.#turns.get(key) === turn) this.#turns.delete(key);
    });
    this.#turns.set(key, turn);
    try {
      const result = await work;
      if (before !== 'repair') await this.#recordEnd(record, { snapshot: set, ...result });
      return { set, warnings: result.warnings };
    } catch (error) {
      if (undo && isUnusable(error) && this.#records.get(keyOf(record)) === record) {
        await undo();
        throw new MusterError('UNSATISFIABLE', 'the backup settings were not saved', {
          details: errorText(error),
        });
      }
      const failure = { error: printable(errorText(error)), isTooLarge: error instanceof TooLarge };
      // A cancelled backup has not failed, and is not repeated until it is due again.
      if (!this.#deps.stopping.aborted && before !== 'repair')
        await this.#recordEnd(record, tracker.signal.aborted ? {} : failure);
      throw error;
    }
  }

  async #recordEnd(
    record: BackupRecord,
    end: Pick<
      BackupRecord,
      'snapshot' | 'warnings' | 'isRetentionInForce' | 'error' | 'isTooLarge'
    >,
  ): Promise<void> {
    const { clock, store } = this.#deps;
    if (this.#records.get(keyOf(record)) !== record) return;
    const { error: _earlier, failures = 0, ...rest } = record;
    const endedAt = clock.wallNow();
    const repository = { ...record.repository, mustExist: true };
    const result = end.snapshot
      ? { ...rest, succeededAt: endedAt, repository }
      : { ...record, ...(end.error && { failures: failures + 1 }) };
    await commitWith().commit(
      store,
      [],
      [this.#records.put(keyOf(record), { ...result, ...end, endedAt })],
    );
  }

  /** The host name of this cluster's snapshots. */
  get #host(): string {
    return `muster-${this.#deps.clusterId.slice(0, 8)}`;
  }

  /** The retention never applies to the snapshots of another cluster. */
  async #ownSnapshots(place: BackupPlace, signal?: AbortSignal) {
    return (await this.#deps.repositories.list(place, signal)).filter(
      (it) => it.hostname === this.#host,
    );
  }

  #placeOf(record: BackupRecord): BackupPlace {
    const { applications, repositories } = this.#deps;
    const { name, repository } = record;
    const [nodeId = repository.nodeId ?? repositories.anyWorker()] = applications.nodesOf(
      this.#affectedBy(record),
    );
    return { name, repository, nodeId };
  }

  async #run(record: BackupRecord, tags: Pick<SetPlace, 'set' | 'before'>, tracker: Tracker) {
    const { applications, repositories } = this.#deps;
    const { signal } = tracker;
    const { name, stops } = record;
    const place = { ...this.#placeOf(record), host: this.#host, ...tags };
    // Do not stop the services again while the repository is still unavailable.
    if (stops && record.error !== undefined)
      await repositories.list(place, signal).catch((error: unknown) => {
        if (toMusterError(error).code === 'UNAVAILABLE' || isUnusable(error)) throw error;
      });
    // A repair must not wait for the version that has failed.
    const waitMs = tags.before === 'repair' ? 0 : serviceLimits.preBackupWaitMsMax;
    await this.#runPreCommand(record, waitMs, tracker);
    const save = () => this.#saveData(record, place, tracker);
    const { manifest, warnings } = await (stops
      ? applications.whileStopped(this.#affectedBy(record), `the backup of ${name}`, tracker, save)
      : save());
    tracker.begin('completing the snapshot');
    await repositories.saveManifest(place, manifest, signal);
    tracker.begin('deleting old snapshots');
    const spared = await this.#prune(record, place, signal).catch((error: unknown) => {
      throw new MusterError(
        'CONFLICT',
        'the snapshot was saved, but old ones could not be deleted',
        { details: errorText(error) },
      );
    });
    if (spared > 0)
      warnings.push(
        `${spared} snapshots exceed the retention, but earlier settings kept them; none is deleted until you repeat the backup with --keep`,
      );
    return {
      warnings: [...new Set(warnings)].map((line) => printable(line)),
      isRetentionInForce: spared === 0,
    };
  }

  /** Returns the number of expired backups that stay, because their deletion needs confirmation. */
  async #prune(record: BackupRecord, place: SetPlace, signal: AbortSignal): Promise<number> {
    const snapshots = await this.#ownSnapshots(place, signal);
    const { expired, incomplete } = planPruning(snapshots, record.retention, place.set);
    // One backup may always replace another.
    const deleted = record.isRetentionInForce || expired.length === 1 ? expired : [];
    await this.#deps.repositories.forget(
      place,
      [...deleted.flatMap(snapshotsOf), ...incomplete],
      signal,
    );
    return expired.length - deleted.length;
  }

  /** The data, and the services that the backup stops. Throws if the settings do not cover one of them. */
  #affectedBy(record: BackupRecord): Application {
    const { applications } = this.#deps;
    const data = this.#dataOf(record);
    const affected = record.stops ? applications.withUsers(data) : data;
    requireCurrentRights(this.#deps, record.repository, [
      ...this.#definedBy(record),
      ...applications.recordsOf(affected),
    ]);
    const foreign = applications
      .recordsOf(affected)
      .find((it) => !record.owners.includes(ownerKey(it)));
    if (foreign === undefined) return affected;
    throw new MusterError('PERMISSION_DENIED', `${foreign.name} has another owner`, {
      details: 'save the backup settings again, with --to and --password-secret',
    });
  }

  async #saveData(record: BackupRecord, place: SetPlace, tracker: Tracker) {
    const { applications, copier, repositories, volumes, nodeDirectory } = this.#deps;
    using temporary = await copier.temporary(place.nodeId);
    const data = this.#dataOf(record);
    const { omitted, ...definition } = await this.#definitionOf(record);
    this.#affectedBy(record);
    const isInUse = () =>
      applications.replicasOf(data).length > 0 ||
      data.volumes.some((name) => volumes.locations.usersOf(name).length > 0);
    // A service without a replica can wake or restart at any time.
    const mayChange = () =>
      isInUse() ||
      (!record.stops &&
        applications.withUsers(data).services.some((it) => !it.isStopped && it.replicas > 0));
    // Idle data is read in place, which needs no disk space.
    const isIdle = !mayChange();
    const content = applications.contentOf(
      record,
      data,
      place.nodeId,
      isIdle ? ['*'] : record.live,
    );
    const source = { ...content, id: temporary.id, pauseMsMax: record.pauseMsMax };
    const copy = await copier.snapshot(source, tracker).catch((error: unknown) => {
      const { code } = toMusterError(error);
      if (code !== 'TIMEOUT' && code !== 'RESOURCE_EXHAUSTED') throw error;
      throw new TooLarge(code, `cannot take a consistent copy of ${record.name}`, {
        details: `${errorText(error)}; add --stop to stop its services for each backup, or --live or --exclude for large media${code === 'TIMEOUT' ? ', or raise --max-pause' : ''}`,
      });
    });
    const versionsOf = ({ services }: Application) =>
      services.map(({ id, generation }) => [id, generation]).join();
    if (versionsOf(data) !== versionsOf(this.#dataOf(record)))
      throw new MusterError('CONFLICT', `${record.name} was deployed during its backup; try again`);
    const warnings = [
      ...omitted,
      ...uncopiedStorageOf(data.services).map(
        (it) => `${it} is not in the backup; back it up separately`,
      ),
      ...copy.omissions,
      ...(await repositories.saveData(place, source, tracker)),
    ];
    if (isIdle && mayChange() && selectParts(without(data, record.live), ['*']).length > 0)
      throw new MusterError('CONFLICT', `${record.name} was started during its backup; try again`);
    const isAllLive =
      content.live.length > 0 && content.live.length === partNamesOf(content).length;
    if (isAllLive && isInUse() && !record.preCommand)
      warnings.push('a workload was using the data, so the copy of a database may be inconsistent');
    const parts = [
      ...copy.volumes.map((name) => ({
        name,
        source: name,
        isFile: volumes.find(name)?.standIn?.isFile ?? false,
      })),
      ...copy.paths,
    ];
    const owned = this.#ownerOf(record) ?? record;
    const manifest: Manifest = {
      format: 1,
      owner: {
        name: owned.owner,
        id: owned.ownerId,
        role: this.#deps.identities.lastingRoleOf(owned),
      },
      kind: record.kind,
      node: nodeDirectory.live(place.nodeId)?.name ?? '',
      ...definition,
      parts: parts.map(({ name, source: mounted, isFile }) => ({
        name,
        is_file: isFile,
        mounts: mountPointsOf(data.services, mounted).map((it) =>
          isFile ? { ...it, subpath: 'file' } : it,
        ),
      })),
    };
    return { manifest, warnings };
  }

  /** The project and services whose specs a backup contains. */
  #definedBy(anchor: Anchor) {
    const project = anchor.kind === 'project' ? this.#ownerOf(anchor) : undefined;
    return [...(project ? [project] : []), ...ownDataOf(anchor, this.#deps.services.all).services];
  }

  async #definitionOf(record: BackupRecord) {
    const { access, identities, secrets, definitions } = this.#deps;
    const reader = record.repository.chosenBy;
    const { definition, warnings } = await definitions.of(record);
    const actor = access.ownerOf(reader, identities.lastingRoleOf(reader));
    // A secret is at least as confidential as the variables in a spec. A grant allows only its use.
    const mayRead = (owned: Owned | undefined) =>
      owned !== undefined && access.may(actor, 'service.readSpec', owned);
    const services = definition === null ? [] : this.#dataOf(record).services;
    const specs = services.map(({ spec }) => spec);
    const names = [...new Set(specs.flatMap((spec) => Object.keys(spec.secrets ?? {})))];
    const readable = names.filter((it) => mayRead(secrets.find(it)));
    const blobs = new Map(
      specs.flatMap(blobsOf).map(({ sha256, size_bytes }) => [sha256, { sha256, size_bytes }]),
    );
    return {
      definition,
      blobs: [...blobs.values()],
      secrets: readable.map((it) => ({ name: it, value: secrets.open(it) })),
      omitted: names
        .filter((it) => !readable.includes(it))
        .map(
          (it) => `the secret ${it} is not in the backup, because ${reader.owner} may not read it`,
        )
        .concat(warnings),
    };
  }

  /** Waits for a replica in which the pre-backup command can run. */
  async #replicaFor(
    { service: name, ownerId }: NonNullable<BackupRecord['preCommand']>,
    waitMs: number,
    signal: AbortSignal,
  ) {
    const { services, queue, clock } = this.#deps;
    const deadlineMs = clock.now() + waitMs;
    const failure = (problem: string, step: string) =>
      new MusterError('CONFLICT', `the pre-backup command cannot run, because ${name} ${problem}`, {
        details: `${step}, or remove the command with --no-pre-command`,
      });
    for (;;) {
      signal.throwIfAborted();
      const service = services.find(name);
      if (service?.ownerId !== ownerId)
        throw failure(
          service ? 'has another owner' : 'was removed',
          'choose a service with --service',
        );
      if (service.isStopped || service.replicas === 0) throw failure('is stopped', 'start it');
      const replica = queue.dispatcher
        .tasksInGroup(service.id)
        .find(({ isServing, record }) => isServing && record.cancelReason === null)?.record;
      if (replica?.nodeId) return { service, replica: { ...replica, nodeId: replica.nodeId } };
      if (clock.now() > deadlineMs) throw failure('has no ready replica', `see muster why ${name}`);
      await new Promise<void>((resolve) => clock.after(replicaPollMs, resolve));
    }
  }

  async #runPreCommand(
    { repository, preCommand }: BackupRecord,
    waitMs: number,
    { signal, begin }: Tracker,
  ): Promise<void> {
    const { services, jobs } = this.#deps;
    if (preCommand === undefined) return;
    begin(`waiting for ${preCommand.service} to be ready`);
    using _ = services.keepAwake(services.find(preCommand.service)?.id);
    const { service, replica } = await this.#replicaFor(preCommand, waitMs, signal);
    requireCurrentRights(this.#deps, repository, [service]);
    const { id: task_id, attempt, nodeId } = replica;
    begin('running the pre-backup command');
    await jobs.run(
      { nodeId, job: { action: 'exec', task_id, attempt, command: preCommand.command } },
      signal,
    );
  }
}

/** Whether a program is missing or the password is wrong. */
function isUnusable(error: unknown): boolean {
  return toMusterError(error).code === 'UNSATISFIABLE' || isWrongPassword(error);
}

function noSettings(name: string): MusterError {
  return new MusterError('NOT_FOUND', `${name} has no backup settings`, {
    suggestion: 'name the repository: --to for a backup, or --from to list or restore snapshots',
  });
}
