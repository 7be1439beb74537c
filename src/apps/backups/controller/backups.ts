/** Stores the backup settings of projects, services and volumes, and starts the backups that are due. */

import { randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { nextRun } from '../../../core/tasks/schedules/model.ts';
import { retentionLossId, unconfirmedLoss } from '../../../domain/changes/losses.ts';
import { isInside } from '../../../domain/nodes/shares.ts';
import type { SnapshotOccasion } from '../../../execution/volumes/model/jobs.ts';
import { shellWords } from '../../../lib/command-text.ts';
import {
  errorText,
  hasReason,
  invalidField,
  MusterError,
  reworded,
  toMusterError,
} from '../../../lib/errors.ts';
import { type Owned, ownedByCluster } from '../../../lib/principals.ts';
import { printable } from '../../../lib/printable.ts';
import { KeyedSlots } from '../../../lib/slots.ts';
import { isoTime, isoTimeOrNull } from '../../../lib/wall-time.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import {
  type AuditedCommit,
  Collection,
  commitWith,
} from '../../../platform/store/controller/collection.ts';
import { serviceLimits } from '../../services/limits.ts';
import type { Operation, OperationContext } from '../../volumes/controller/operations.ts';
import {
  type Application,
  type ApplicationRef,
  ownDataOf,
  ownerKey,
  partsOf,
} from '../../volumes/model/application.ts';
import { errorSummaryOf } from '../../volumes/model/progress.ts';
import type { BackupSettings } from '../api.ts';
import { type BackupRequest, type DataBackupView } from '../api.ts';
import {
  type BackupPlace,
  type BackupRecord,
  backupStatus,
  dueAt,
  findingOf,
  type KeeperState,
  keyOf,
  LastingFailure,
  optionsOf,
  problemText,
  type RepositoryRef,
  regularOf,
  secretsOf,
} from '../model/backup.ts';
import {
  type ResticSnapshots,
  recordedSets,
  setsOwnedBy,
  snapshotsOf,
} from '../model/backup-format.ts';
import { lastScheduleNotes } from '../model/backup-text.ts';
import { hasLoss, lossIdOf } from '../model/history.ts';
import { expiredSets, isShorter, retentionOf, retentionRules } from '../model/retention.ts';
import { afterListing, type Rotation, switchTo } from '../model/rotation.ts';
import { resolveWords, wordsOf } from '../model/selection.ts';
import { BackupRuns } from './backup-runs.ts';
import { type BackupDeps, BackupSubjects } from './backup-subjects.ts';
import { withDeadline } from './deadlines.ts';

const checkMs = 15_000;
/** After a start of the controller, scheduled backups wait this long for the nodes to reconnect. */
const firstCheckMs = 60_000;

interface TakeOptions {
  readonly before?: SnapshotOccasion;
  /** Restores the previous settings, if the new ones turn out to be unusable. */
  readonly undo?: () => Promise<unknown>;
  /** The repository or its credentials are new, so any failure to open it makes the settings unusable. */
  readonly isUntried?: boolean;
  readonly acceptsLoss?: boolean;
  /** Limits `acceptsLoss` to the losses with this id. */
  readonly lossId?: string | undefined;
}

export class VolumeBackups {
  readonly subjects: BackupSubjects;
  readonly #deps: BackupDeps;
  readonly #runs: BackupRuns;
  readonly #records = new Collection<BackupRecord>('volume_backups');
  /** The backups to one repository take turns, because pruning needs exclusive access. */
  readonly #repositoryTurns = new KeyedSlots(1);
  /** Many schedules are due at the same hour, and one account must not occupy all the jobs of a node. */
  readonly #accountSlots = new KeyedSlots(serviceLimits.concurrentBackupsMax);
  /** These are separate, so that a restore does not wait for the backups of a night. */
  readonly #readSlots = new KeyedSlots(serviceLimits.concurrentBackupReadsMax);
  #cancelCheck = () => {};

  constructor(deps: BackupDeps) {
    this.#deps = deps;
    this.subjects = new BackupSubjects(deps);
    this.#runs = new BackupRuns(deps, this.subjects);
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
        if (
          (dueAt(record) ?? Infinity) > clock.wallNow() ||
          this.#keeperOf(record) === 'offline' ||
          operations.isBusy(record.name, this.#coveredBy(record), record)
        )
          continue;
        const application = this.subjects.dataOf(record);
        const isOnline = applications
          .nodesOf(application)
          .every((id) => links.get(id) !== undefined);
        if (isOnline && !applications.isHeld(application)) this.#start(record, [record]);
      }
    });
  }

  get all(): readonly BackupRecord[] {
    return this.#records.all().map(([, record]) => record);
  }

  /** The settings whose application exists and has not been recreated by another user. */
  get active(): readonly BackupRecord[] {
    return this.all.filter((record) => this.subjects.ownerOf(record)?.owner === record.owner);
  }

  /** The settings for the repository that the text of `--to` or `--from` names. */
  find(name: string, text: string): BackupRecord | undefined {
    const { applications, repositories } = this.#deps;
    return this.all.find(
      (it) =>
        it.name === name &&
        repositories.isNamedBy(
          it.repository,
          text,
          applications.nodesOf(this.subjects.dataOf(it))[0],
        ),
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

  #keeperOf({ repository: { nodeId } }: BackupRecord): KeeperState {
    const { nodeDirectory, applications } = this.#deps;
    if (nodeId === undefined || nodeDirectory.live(nodeId)?.online) return 'online';
    return applications.isMember(nodeId) ? 'offline' : 'removed';
  }

  #statusOf(record: BackupRecord) {
    const wallMs = this.#deps.clock.wallNow();
    return backupStatus(record, wallMs, this.#repositoryOf(record), this.#keeperOf(record));
  }

  /** The newest backup of an application that the loss of its node would leave. */
  newestElsewhere(name: string, application: Application, nodeId: string) {
    const { applications, clock } = this.#deps;
    const covers = (it: BackupRecord) =>
      (it.name === name && it.kind !== 'volume') ||
      new Set(partsOf(this.subjects.dataOf(it))).isSupersetOf(new Set(partsOf(application)));
    const remains = ({ nodeId: id }: RepositoryRef) =>
      id === undefined || (id !== nodeId && applications.isMember(id));
    return this.active
      .flatMap((it) =>
        it.succeededAt && remains(it.repository) && covers(it)
          ? { to: this.#repositoryOf(it), ageMs: Math.max(0, clock.wallNow() - it.succeededAt) }
          : [],
      )
      .toSorted((a, b) => a.ageMs - b.ageMs)[0];
  }

  /** The state of each backup, for alerts. */
  get statuses() {
    return this.active.map((record) => ({
      name: `${record.name} to ${this.#repositoryOf(record)}`,
      ...this.#statusOf(record),
    }));
  }

  list(caller: AuthenticatedCaller): readonly DataBackupView[] {
    const { access } = this.#deps;
    return this.active.map((record) => {
      const view = this.#viewOf(record);
      if (!access.may(caller, 'backup.manage', record)) {
        const error = problemText(errorSummaryOf(record), findingOf(record, view.to)) || null;
        return { ...view, error, warnings: [] };
      }
      const mayReuse = access.may(caller, 'data.entrust', record.repository.chosenBy);
      return { ...view, ...(mayReuse && { options: optionsOf(record.repository) }) };
    });
  }

  #viewOf(record: BackupRecord): DataBackupView {
    const data = this.subjects.dataOf(record);
    const to = this.#repositoryOf(record);
    const { nodeId } = record.repository;
    const { history = {} } = record;
    const sharesNode =
      nodeId !== undefined && this.#deps.applications.nodesOf(data).includes(nodeId);
    const shared = record.sharedDiskNodeId === nodeId ? 'disk' : 'node';
    return {
      name: record.name,
      owner: record.owner,
      kind: record.kind,
      data: partsOf(data),
      services: this.#deps.applications.withUsers(data).services.map(({ name }) => name),
      to,
      schedule: record.schedule?.cron ?? null,
      state: this.#statusOf(record).state,
      error: problemText(record.error, findingOf(record, to)) || null,
      warnings: record.warnings ?? [],
      snapshot: record.snapshot ?? null,
      has_loss: hasLoss(history),
      ...(hasLoss(history) && { loss_id: lossIdOf(history) }),
      colocation: sharesNode ? shared : null,
      size_bytes: record.sizes?.data ?? null,
      added_bytes: record.sizes?.added ?? null,
      repository_bytes: record.sizes?.repository ?? null,
      checked_at: isoTimeOrNull(record.checkedAt ?? null),
      data_read_at: isoTimeOrNull(record.dataCheck?.at ?? null),
      succeeded_at: isoTimeOrNull(record.succeededAt ?? null),
      next_at: isoTimeOrNull(dueAt(record)),
    };
  }

  /** Saved settings keep their meaning if another project, service or volume later takes the name. */
  #refOf(caller: AuthenticatedCaller, name: string): ApplicationRef {
    const { access, applications } = this.#deps;
    const saved = this.active.find((it) => it.name === name);
    if (saved && access.owns(caller, saved)) return { kind: saved.kind, name };
    // This rejects an ambiguous name, with which another user could divert the backup of a project.
    const ref = applications.require(name);
    return saved ? { kind: saved.kind, name } : ref;
  }

  /** Saves the settings in the request, if it has any, and starts a backup. */
  async backUp(request: BackupRequest, caller: AuthenticatedCaller, commit: AuditedCommit) {
    const { operations, applications, access, store } = this.#deps;
    const {
      id: name,
      create_only: isNew,
      accept_loss: isAccepted = false,
      loss_id: lossId,
      origin_node_id: originId,
      default_time_zone: zone = 'UTC',
      ...changes
    } = request;
    if (lossId !== undefined && !isAccepted)
      throw new MusterError('INVALID_ARGUMENT', '--loss-id requires --accept-loss');
    const acceptsLoss = isAccepted && lossId !== retentionLossId;
    const isConfirmed = isAccepted && (lossId ?? retentionLossId) === retentionLossId;
    const ref = this.#refOf(caller, name);
    const owned = this.subjects.ownerOf(ref);
    if (owned) access.require(caller, 'volume.manage', owned);
    operations.assertNotBusy(name, this.#coveredBy(ref), owned);
    const own = this.active.filter((it) => it.name === name);
    if (changes.to === undefined && own.length === 0) throw noSettings(name);
    const named = changes.to === undefined ? undefined : this.#knownAt(name, changes.to);
    if (isNew && (named || changes.to === undefined))
      throw invalidField('to', {
        details: `${name} is already backed up there`,
        suggestion: 'change that backup, or choose another destination',
      });
    // Selecting a saved repository changes nothing, not even whose rights apply.
    if (Object.keys(changes).every((field) => field === 'to' && named)) {
      const saved = this.#saved(caller, name);
      const records = named ? [named] : regularOf(saved);
      for (const record of records) applications.authorise(caller, this.subjects.dataOf(record));
      return this.#start(saved[0], records, { acceptsLoss, lossId });
    }
    const to = changes.to ?? this.#onlyRepository(caller, name);
    const known = this.#knownAt(name, to);
    if (known?.preCommand && changes.pre_command === undefined) this.#checkTakeover(caller, known);
    const settings = { time_zone: zone, ...(known && this.#settingsOf(known)), ...changes, to };
    // The saved service belongs to the saved command.
    if (changes.pre_command === null && changes.service === undefined) delete settings.service;
    const planned = this.#recordOf(caller, ref, settings, known);
    if (!known && to.startsWith('/')) this.#checkMachine(planned, originId);
    const record = retentionRules.every((rule) => changes[rule] === undefined)
      ? planned
      : await this.#withRetentionChecked(caller, planned, known, isConfirmed);
    await this.#store(record, known, commit);
    const key = keyOf(record);
    const undo = () =>
      commitWith().commit(
        store,
        [],
        [known ? this.#records.put(key, known) : this.#records.delete(key)],
      );
    const isUntried =
      !known || !isDeepStrictEqual(optionsOf(known.repository), optionsOf(record.repository));
    return this.#start(record, [record], { undo, isUntried, acceptsLoss, lossId });
  }

  /** Throws if a directory without a node could be on the caller's machine, or on that of the data. */
  #checkMachine(record: BackupRecord, originId: string | undefined): void {
    const { name, repository } = record;
    const origin = this.#deps.nodeDirectory.list().find(({ id }) => id === originId);
    if (!origin?.roles.includes('worker') || origin.id === repository.nodeId) return;
    throw new MusterError('INVALID_ARGUMENT', `the data of ${name} is not on this machine`, {
      suggestion: `name the node of the directory: --to ${origin.name}:${repository.location} or --to ${this.#repositoryOf(record)}`,
    });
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

  /** Applies a retention to the owner's snapshots from this cluster. A further loss needs confirmation. */
  async #withRetentionChecked(
    caller: AuthenticatedCaller,
    record: BackupRecord,
    known: BackupRecord | undefined,
    isConfirmed = false,
  ): Promise<BackupRecord> {
    // A new repository cannot be listed yet, so any history in it stays unrecorded.
    if (known?.recorded === undefined) return record;
    const snapshots = await this.reading(caller, serviceLimits.snapshotListingMsMax, (signal) =>
      this.#runs.ownSnapshots(this.subjects.placeOf(record), signal),
    ).catch((error: unknown) => {
      // The backup reports that loss, or starts a new repository.
      if (!hasReason(error, 'repository_missing')) throw error;
    });
    const switched = snapshots && switchTo(known, snapshots);
    const { recorded = [], history, absentRepositories = [] } = switched ?? known;
    const hasUnlisted = !snapshots || history?.lost !== undefined || absentRepositories.length > 0;
    const unlisted =
      hasUnlisted && isShorter(record.retention, known.retention)
        ? snapshots
          ? 'the retention also applies to the snapshots on a disk that is absent now, once it returns'
          : 'there is no repository now; to see which snapshots, first mount its disk'
        : undefined;
    const next = { id: '', atMs: this.#deps.clock.wallNow(), before: null };
    const sets = setsOwnedBy(record, snapshots ?? []);
    const due = expiredSets(
      [...recordedSets(snapshots ?? [], recorded), next],
      known.retention,
      known.schedule?.zone,
    );
    const lost = expiredSets([...sets, next], record.retention, record.schedule?.zone);
    // These may return with their disk.
    const absent = [...new Set(recorded).difference(new Set(snapshots?.map(({ id }) => id)))];
    const first = lost.at(0);
    const last = lost.at(-1);
    const to = this.#repositoryOf(record);
    if (!isConfirmed && first && last && lost.some(({ id }) => !due.some((it) => it.id === id)))
      throw unconfirmedLoss(
        `the next backup would delete ${lost.length} of the ${sets.length} snapshots of ${record.name} in ${to}`,
        `those from ${isoTime(first.atMs)} to ${isoTime(last.atMs)}${unlisted ? `; ${unlisted}` : ''}`,
      );
    if (!isConfirmed && unlisted)
      throw unconfirmedLoss(
        `later backups may delete snapshots of ${record.name} in ${to}`,
        unlisted,
      );
    return { ...record, ...switched, recorded: [...absent, ...sets.flatMap(snapshotsOf)] };
  }

  /** @param known The settings that the record replaces. */
  async #store(
    record: BackupRecord,
    known: BackupRecord | undefined,
    commit: AuditedCommit,
  ): Promise<void> {
    const { name } = record;
    const { backupRepositoriesMax, volumeBackupsMax } = serviceLimits;
    this.#deps.operations.assertNotBusy(name, this.#coveredBy(record), record);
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
    const evicted = isFull
      ? this.all.find((it) => this.subjects.ownerOf(it) === undefined)
      : undefined;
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
    { id: name, accept_loss: isConfirmed, ...settings }: BackupRequest & BackupSettings,
    caller: AuthenticatedCaller,
    commit: AuditedCommit,
  ): Promise<DataBackupView> {
    const known = this.#knownAt(name, settings.to);
    const planned = this.#recordOf(caller, this.#refOf(caller, name), settings, known);
    const record =
      known && isShorter(planned.retention, known.retention)
        ? await this.#withRetentionChecked(caller, planned, known, isConfirmed)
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
    const { repository, schedule, retention, stops, pauseMsMax, preCommand } = record;
    return {
      to: this.#repositoryOf(record),
      ...(schedule && { schedule: schedule.cron, time_zone: schedule.zone }),
      ...retention,
      stop: stops,
      ...wordsOf(record, this.subjects.namesOf(record)),
      max_pause_ms: pauseMsMax,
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
  ): Promise<{ readonly warnings: readonly string[] }> {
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
    const rest = records.filter((it) => !selected.includes(it)).map((it) => this.#viewOf(it));
    return { warnings: selected.flatMap((it) => lastScheduleNotes(this.#viewOf(it), rest)) };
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
    ref: ApplicationRef,
    request: Omit<BackupRequest, 'id'> & { readonly to: string },
    known: BackupRecord | undefined,
  ): BackupRecord {
    const { clock, applications, repositories, access } = this.#deps;
    const to = known ? this.#repositoryOf(known) : request.to;
    const { schedule: cron, time_zone: zone = 'UTC', pre_command: command } = request;
    const { live = [], exclude = [], include = [], stop: stops = false } = request;
    const { name, kind } = ref;
    const { owner, ownerId, createdAt } = this.subjects.ownerOf(ref) ?? {
      ...ownedByCluster,
      createdAt: 0,
    };
    for (const owned of this.subjects.definedBy(ref))
      access.require(caller, 'service.readSpec', owned);
    const selected = resolveWords({ live, exclude, include }, this.subjects.namesOf(ref), known);
    const data = this.subjects.dataOf({ ...ref, ...selected });
    const affected = stops ? applications.withUsers(data) : data;
    applications.authorise(caller, affected);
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
    this.#refuseLentRepository(name, repository, nodeId);
    for (const other of this.#sharing(name, repository)) {
      const [otherId] = applications.nodesOf(this.subjects.dataOf(other));
      if (
        this.#isOpenedOnLent(repository, nodeId) ||
        this.#isOpenedOnLent(other.repository, otherId)
      )
        throw sharedWithLent(name, other.name);
    }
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
      name,
      kind,
      owner,
      ownerId,
      createdAt,
      configuredAt,
      retention: retentionOf(request),
      stops,
      ...selected,
      repository,
      owners: [...new Set([ownerId, ...applications.recordsOf(affected).map(ownerKey)])],
      pauseMsMax: request.max_pause_ms ?? serviceLimits.copyPauseMsDefault,
      ...(cron && { schedule: { cron, zone } }),
      ...(command && {
        preCommand: { command, ...this.#serviceOf(caller, data, request.service) },
      }),
    };
  }

  /** The settings of other applications that have the same repository or password. */
  #sharing(name: string, { nodeId, location, password }: RepositoryRef): readonly BackupRecord[] {
    return this.all.filter(
      ({ name: other, repository: it }) =>
        other !== name &&
        (it.password.name === password.name || (it.nodeId === nodeId && it.location === location)),
    );
  }

  /** Whether restic runs on a lent node, although the user has not put the repository there. */
  #isOpenedOnLent(repository: RepositoryRef, dataNodeId: string | undefined): boolean {
    const nodes = this.#deps.nodeDirectory.list();
    return (
      repository.nodeId !== dataNodeId &&
      nodes.some(({ id, isLent }) => id === dataNodeId && isLent)
    );
  }

  /** restic runs beside a repository too, so the owner of that node could read and forge its snapshots. */
  #refuseLentRepository(
    name: string,
    { nodeId }: RepositoryRef,
    dataNodeId: string | undefined,
  ): void {
    const node = this.#deps.nodeDirectory.list().find(({ id }) => id === nodeId);
    if (!node?.isLent || nodeId === dataNodeId) return;
    throw new MusterError(
      'CONFLICT',
      `${node.name} is a lent node, whose owner could read and forge the backups of ${name}`,
      { details: 'use a managed node, or an sftp: or rest: server, which never gets the password' },
    );
  }

  /** Rejects if the owner of a lent node would get the password for the backups of another application. */
  async requirePrivacy(place: BackupPlace, signal: AbortSignal): Promise<void> {
    const { repositories } = this.#deps;
    const { name, repository, nodeId } = place;
    if (!this.#isOpenedOnLent(repository, nodeId)) return;
    const [known] = this.#sharing(name, repository);
    if (known) throw sharedWithLent(name, known.name);
    const all = await repositories
      .list({ repository, name: '', nodeId: repositories.anyWorker() }, signal)
      .catch((error: unknown) => {
        if (hasReason(error, 'repository_missing')) return [];
        throw error;
      });
    if (all.some(({ tags }) => !tags?.includes(`muster=${name}`)))
      throw sharedWithLent(name, 'other data');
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
          reason: { code: 'needs_option', field: 'service' },
          suggestion: 'choose one with --service',
        },
      );
    }
    this.#deps.access.require(caller, 'service.manage', service);
    return { service: service.name, ownerId: service.ownerId };
  }

  #coveredBy(ref: ApplicationRef): Application {
    return this.#deps.applications.withUsers(ownDataOf(ref, this.#deps.services.all));
  }

  /** Backs up to each repository in turn, even if one fails. */
  #start(
    ref: ApplicationRef & Owned,
    records: readonly BackupRecord[],
    options: TakeOptions = {},
  ): Operation {
    const { operations } = this.#deps;
    const covers = this.#coveredBy(ref);
    return operations.start(
      { kind: 'backup', name: ref.name, by: ref, covers },
      async (tracker) => {
        const warnings: string[] = [];
        const failures: MusterError[] = [];
        for (const record of records) {
          try {
            warnings.push(...(await this.take(record, tracker, options)).warnings);
          } catch (error) {
            if (records.length === 1 || tracker.signal.aborted) throw error;
            const message = `${this.#repositoryOf(record)}: ${toMusterError(error).message}`;
            failures.push(reworded(error, { message }));
          }
        }
        if (failures.length > 0)
          throw new MusterError('CONFLICT', failures.map(({ message }) => message).join('; '), {
            details: failures.flatMap(({ details }) => details ?? []).join('; ') || undefined,
          });
        return [...new Set(warnings)];
      },
    );
  }

  /** Takes one backup, within an operation. One from before a repair does not count as the last backup. */
  async take(record: BackupRecord, tracker: OperationContext, options: TakeOptions) {
    const { before, undo, isUntried, acceptsLoss = false, lossId } = options;
    const isOutdated = lossId !== undefined && lossId !== lossIdOf(record.history ?? {});
    const key = `${record.repository.nodeId} ${record.repository.location}`;
    const set = randomUUID().slice(0, 8);
    const { signal, begin } = tracker;
    const repository = { isOpen: false };
    try {
      using held = new DisposableStack();
      begin(`waiting for ${this.#repositoryOf(record)}`);
      held.use(await this.#repositoryTurns.take(key, signal));
      begin(`waiting for other backups of ${record.owner}`);
      held.use(await this.#accountSlots.take(this.#deps.accountOf(record.owner), signal));
      const { warnings, finding } = await this.#runs.run({
        record,
        tracker,
        id: set,
        before: before ?? null,
        acceptsLoss: acceptsLoss && !isOutdated,
        lastSizes: this.active
          .filter((it) => it.name === record.name)
          .toSorted((a, b) => (b.checkedAt ?? 0) - (a.checkedAt ?? 0))[0]?.history?.sizes,
        onOpened: () => (repository.isOpen = true),
        update: (changes) => this.#update(record, (current) => ({ ...current, ...changes })),
        requirePrivacy: async (place) => {
          const [dataNodeId] = this.#deps.applications.nodesOf(this.subjects.dataOf(record));
          this.#refuseLentRepository(record.name, place.repository, dataNodeId);
          await this.requirePrivacy(place, signal);
        },
      });
      if (before !== 'repair') await this.#recordEnd(record, { snapshot: set, warnings });
      if (!finding) return { set, warnings };
      const remains = acceptsLoss && hasLoss(this.#records.get(keyOf(record))?.history ?? {});
      const note = remains ? ['a loss that had not been shown was not accepted'] : [];
      return { set, warnings: [...warnings, ...note, finding] };
    } catch (error) {
      // This includes a cancellation, which is how a user ends the retries for a mistyped address.
      const isUnopened = isUntried && !repository.isOpen && !this.#deps.stopping.aborted;
      if (
        undo &&
        (isUnusable(error) || isUnopened) &&
        this.#records.get(keyOf(record)) === record
      ) {
        await undo();
        throw new MusterError('UNSATISFIABLE', 'the backup settings were not saved', {
          details: errorText(error),
        });
      }
      const failure = {
        error: printable(errorText(error)),
        errorSummary: hasReason(error, 'repository_full')
          ? 'the disk of the repository is full'
          : printable(toMusterError(error).message),
        ...(error instanceof LastingFailure && { isLasting: true }),
      };
      if (error instanceof LastingFailure && error.oversized.length > 0)
        tracker.annotate({ oversized: { to: this.#repositoryOf(record), data: error.oversized } });
      // A cancelled backup has not failed, and is not repeated until it is due again.
      if (!this.#deps.stopping.aborted && before !== 'repair')
        await this.#recordEnd(record, signal.aborted ? {} : failure);
      // A pending loss is why the retention has not freed the disk.
      const current = this.#records.get(keyOf(record)) ?? record;
      if (hasReason(error, 'repository_full'))
        throw reworded(error, {
          details: problemText(
            toMusterError(error).details,
            findingOf(current, this.#repositoryOf(record)),
          ),
        });
      throw error;
    }
  }

  /** Runs a listing or a plan in a slot of the caller's account. Rejects with TIMEOUT after the time. */
  reading<Result>(
    caller: AuthenticatedCaller,
    afterMs: number,
    work: (signal: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    const { clock, stopping, accountOf } = this.#deps;
    const error = new MusterError(
      'TIMEOUT',
      `reading the backups took more than ${afterMs / 60_000} minutes`,
      { suggestion: 'check the disk or the server of the repository, and try again' },
    );
    return withDeadline(clock, { afterMs, error, signal: stopping }, async (signal) => {
      using _ = await this.#readSlots.take(accountOf(caller.principal.actor), signal);
      return await work(signal);
    });
  }

  /** The settings that have recorded the backups at a place, if any. */
  at({ name, repository: { nodeId, location } }: BackupPlace): BackupRecord | undefined {
    return this.all.find(
      (it) =>
        it.name === name && it.repository.nodeId === nodeId && it.repository.location === location,
    );
  }

  /** Lists the snapshots, and records whether the repository or the newest one is gone or has returned. */
  async snapshotsAt(place: BackupPlace, signal: AbortSignal): Promise<ResticSnapshots> {
    const record = this.at(place);
    const revise = async (changes: Rotation) => {
      const known = record?.history;
      if (!known) return;
      const { history = {}, recorded } = changes;
      // A backup that has ended during the listing has newer findings.
      if (recorded || history.lost !== known.lost || !history.isMissing !== !known.isMissing)
        await this.#update(record, (it) => (it.history === known ? { ...it, ...changes } : it));
    };
    const snapshots = await this.#deps.repositories
      .list(place, signal)
      .catch(async (error: unknown) => {
        if (hasReason(error, 'repository_missing'))
          await revise({ history: { ...record?.history, isMissing: true } });
        return await this.rethrowDamage(place, error);
      });
    await revise(afterListing(record ?? {}, snapshots));
    return snapshots;
  }

  /** Rethrows the error of a restore. If it has met damage, records that, and adds the alternatives. */
  async rethrowDamage(place: BackupPlace, error: unknown): Promise<never> {
    if (!hasReason(error, 'repository_damaged')) throw error;
    const record = this.at(place);
    if (record) await this.#update(record, (it) => ({ ...it, isDamaged: true }));
    throw reworded(error, {
      message: `${this.#deps.repositories.describe(place.repository)} is damaged`,
      suggestion:
        'restore the other files with --path, use another --snapshot or --from, or recover what remains with plain restic',
    });
  }

  #recordEnd(
    record: BackupRecord,
    end: Pick<BackupRecord, 'snapshot' | 'warnings' | 'error' | 'errorSummary' | 'isLasting'>,
  ): Promise<void> {
    const endedAt = this.#deps.clock.wallNow();
    return this.#update(record, (current) => {
      const {
        error: _error,
        errorSummary: _summary,
        isLasting: _isLasting,
        failures = 0,
        ...rest
      } = current;
      if (end.error) return { ...rest, ...end, endedAt, failures: failures + 1 };
      if (!end.snapshot) return { ...current, endedAt };
      return { ...rest, ...end, endedAt, succeededAt: endedAt };
    });
  }

  /** Does nothing if the settings have been deleted or replaced since the backup began. */
  async #update(
    record: BackupRecord,
    change: (current: BackupRecord) => BackupRecord,
  ): Promise<void> {
    const current = this.#records.get(keyOf(record));
    if (current?.configuredAt !== record.configuredAt) return;
    await commitWith().commit(
      this.#deps.store,
      [],
      [this.#records.put(keyOf(record), change(current))],
    );
  }
}

function sharedWithLent(name: string, other: string): MusterError {
  return new MusterError(
    'CONFLICT',
    `the owner of a lent node could read the backups of both ${name} and ${other}`,
    {
      details: `give ${name} a repository and a --password-secret of its own, or use a managed node`,
    },
  );
}

/** Whether a program is missing or the password is wrong. */
function isUnusable(error: unknown): boolean {
  return (
    toMusterError(error).code === 'UNSATISFIABLE' || hasReason(error, 'wrong_repository_password')
  );
}

function noSettings(name: string): MusterError {
  return new MusterError('NOT_FOUND', `${name} has no backup settings`, {
    suggestion: 'name the repository: --to for a backup, or --from to list or restore snapshots',
  });
}
