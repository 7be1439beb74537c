/** Backs up projects, services and volumes with restic, on request and on their schedules. */

import { randomUUID } from 'node:crypto';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import { nextRun } from '../../../core/tasks/schedules/model.ts';
import { isInside } from '../../../domain/nodes/shares.ts';
import { blobsOf } from '../../../domain/tasks/storage-spec.ts';
import { partNamesOf } from '../../../execution/volumes/model/jobs.ts';
import { shellWords } from '../../../lib/command-text.ts';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import { type Owned, ownedBy, ownedByCluster } from '../../../lib/principals.ts';
import { printable } from '../../../lib/printable.ts';
import { isoTimeOrNull } from '../../../lib/wall-time.ts';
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
import { type BackupRecord, backupStatus, dueAt, isWrongPassword } from '../model/backup.ts';
import type { Manifest } from '../model/backup-format.ts';
import type { Definitions } from './definitions.ts';
import type { MoveDeps } from './moves.ts';
import type { Repositories, SetPlace } from './repositories.ts';
import type { Operation, Warnings } from './transfers.ts';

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
    const { clock, transfers, links, applications } = this.#deps;
    this.#cancelCheck = clock.after(delayMs, () => {
      this.#checkIn(checkMs);
      for (const record of this.active) {
        if ((dueAt(record) ?? Infinity) > clock.wallNow() || transfers.isBusy(record.name))
          continue;
        const application = this.#dataOf(record);
        const isOnline = applications
          .nodesOf(application)
          .every((id) => links.get(id) !== undefined);
        if (isOnline && !applications.isHeld(application)) this.#start(record);
      }
    });
  }

  #ownerOf({ kind, name }: Anchor): Owned | undefined {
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

  #statusOf(record: BackupRecord) {
    const { nodeDirectory, clock } = this.#deps;
    const { nodeId } = record.repository;
    return backupStatus(
      record,
      clock.wallNow(),
      nodeId === undefined || nodeDirectory.live(nodeId)?.online === true,
    );
  }

  /** The state of each backup, for alerts. */
  get statuses() {
    return this.active.map((record) => ({ name: record.name, ...this.#statusOf(record) }));
  }

  list(): readonly DataBackupView[] {
    return this.active.map((record) => {
      const {
        name,
        kind,
        repository,
        schedule,
        succeededAt = null,
        error = null,
        snapshot = null,
      } = record;
      return {
        name,
        kind,
        data: selectParts(this.#dataOf(record), ['*']),
        to: this.#deps.repositories.describe(repository),
        schedule: schedule?.cron ?? null,
        state: this.#statusOf(record).state,
        error,
        snapshot,
        succeeded_at: isoTimeOrNull(succeededAt),
        next_at: isoTimeOrNull(dueAt(record)),
      };
    });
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
  async backUp(
    { id: name, ...request }: BackupRequest,
    caller: AuthenticatedCaller,
    commit: AuditedCommit,
  ) {
    const { transfers, store } = this.#deps;
    const anchor = this.#anchorOf(caller, name);
    const owned = this.#ownerOf(anchor);
    if (owned) this.#deps.access.require(caller, 'volume.manage', owned);
    transfers.assertNotBusy(name);
    const { to } = request;
    if (to === undefined) {
      if (Object.keys(request).length > 0) throw needsDestination('--to');
      const record = this.saved(caller, name);
      if (record.owner !== owned?.owner) throw needsDestination('--to');
      this.#deps.applications.authorise(caller, this.#dataOf(record));
      return this.#start(record);
    }
    const record = this.#recordOf(caller, anchor, { ...request, to });
    const known = this.#records.get(name);
    if (known?.schedule && known.owner === record.owner && !record.schedule) {
      const [scheduled, named] = [known, record].map((it) =>
        this.#deps.repositories.describe(it.repository),
      );
      // A backup to another repository, such as a USB disk, leaves the saved settings as they are.
      if (scheduled !== named) return this.#start(record);
      throw new MusterError(
        'CONFLICT',
        `the new settings would end the scheduled backups of ${name}`,
        {
          suggestion: `omit --to, pass --schedule too, or first run: muster backup ${name} --off`,
        },
      );
    }
    await this.#store(record, commit);
    const undo = () =>
      commitWith().commit(
        store,
        [],
        [known ? this.#records.put(name, known) : this.#records.delete(name)],
      );
    return this.#start(record, undo);
  }

  async #store(record: BackupRecord, commit: AuditedCommit): Promise<void> {
    const hasRoom =
      this.#records.get(record.name) ?? this.#records.size < serviceLimits.volumeBackupsMax;
    const excess = hasRoom ? [] : this.#records.all();
    const unused = excess.find(([, other]) => this.#ownerOf(other) === undefined);
    const evicted = unused ? [this.#records.delete(unused[0])] : [];
    await commit.commit(this.#deps.store, [], [...evicted, this.#records.put(record.name, record)]);
  }

  /** Starts no backup, which on a new cluster would make an empty volume the latest snapshot. */
  async configure(
    caller: AuthenticatedCaller,
    name: string,
    settings: BackupSettings,
    commit: AuditedCommit,
  ) {
    const record = this.#recordOf(caller, this.#anchorOf(caller, name), settings);
    this.#deps.transfers.assertNotBusy(name);
    await this.#store(record, commit);
  }

  settingsOf(caller: AuthenticatedCaller, name: string): BackupSettings {
    const { access, services } = this.#deps;
    const record = this.saved(caller, name);
    // The command may contain a password, and would run with the rights of the caller who applies it.
    access.require(caller, 'service.readSpec', record);
    access.requireEntrust(caller, record, `the backup of ${name}`, 'sign in as its owner');
    const { repository, schedule, keep, stops, pauseMsMax, preCommand, live, exclude } = record;
    const { password, s3 } = repository;
    const service = services.all.find(({ id }) => id === preCommand?.serviceId);
    return {
      to: this.#deps.repositories.describe(repository),
      ...(schedule && { schedule: schedule.cron, time_zone: schedule.zone }),
      ...{
        keep,
        stop: stops,
        live,
        exclude,
        max_pause_ms: pauseMsMax,
        password_secret: password.name,
      },
      ...(s3 && { s3_key_id_secret: s3.keyId.name, s3_key_secret: s3.key.name }),
      ...(s3?.region !== undefined && { s3_region: s3.region }),
      ...(preCommand && { pre_command: preCommand.command }),
      ...(service && { service: service.name }),
    };
  }

  async forget(name: string, caller: AuthenticatedCaller, commit: AuditedCommit): Promise<void> {
    this.saved(caller, name);
    await commit.commit(this.#deps.store, [], [this.#records.delete(name)]);
  }

  saved(caller: AuthenticatedCaller, name: string): BackupRecord {
    const record = this.#records.get(name);
    if (record === undefined) {
      throw new MusterError('NOT_FOUND', `${name} has no backup settings`, {
        suggestion:
          'name the repository: --to for a backup, or --from to list or restore snapshots',
      });
    }
    this.#deps.access.require(caller, 'backup.manage', record);
    return record;
  }

  #recordOf(
    caller: AuthenticatedCaller,
    anchor: Anchor,
    request: Omit<BackupRequest, 'id'> & { readonly to: string },
  ): BackupRecord {
    const { clock, applications, repositories, services, access } = this.#deps;
    const { to, schedule: cron, time_zone: zone = 'UTC', pre_command: command } = request;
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
    const saved = this.#records.get(name)?.repository;
    const mustExist =
      saved?.mustExist === true &&
      saved.nodeId === named.nodeId &&
      saved.location === named.location;
    const repository = { ...named, mustExist };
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
    if (cron !== undefined) nextRun({ cron, zone }, configuredAt);
    if (request.service !== undefined && command === undefined)
      throw new MusterError('INVALID_ARGUMENT', '--service requires --pre-command');
    return {
      ...{
        name,
        kind,
        owner,
        ownerId,
        createdAt,
        configuredAt,
        keep,
        stops,
        live,
        exclude,
        repository,
      },
      owners: [...new Set([ownerId, ...applications.recordsOf(affected).map(ownerKey)])],
      reader: {
        ...ownedBy(caller.principal),
        createdAt: configuredAt,
      },
      pauseMsMax: request.max_pause_ms ?? serviceLimits.copyPauseMsDefault,
      ...(cron !== undefined && { schedule: { cron, zone } }),
      ...(command !== undefined && {
        preCommand: {
          command,
          serviceId: this.#serviceOf(caller, data, request.service),
        },
      }),
    };
  }

  /** Returns the id of the service in which the pre-backup command runs. */
  #serviceOf(caller: AuthenticatedCaller, data: Application, name: string | undefined): string {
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
    return service.id;
  }

  /** @param undo Restores the previous settings, if the new ones turn out to be unusable. */
  #start(record: BackupRecord, undo?: () => Promise<unknown>): Operation {
    const key = `${record.repository.nodeId} ${record.repository.location}`;
    return this.#deps.transfers.start('backup', record.name, async () => {
      const set = randomUUID().slice(0, 8);
      const work = Promise.resolve(this.#turns.get(key)).then(() => this.#run(record, set));
      const turn = work.catch(() => undefined);
      this.#turns.set(key, turn);
      try {
        const warnings = await work;
        await this.#recordEnd(record, { snapshot: set });
        return warnings;
      } catch (error) {
        if (undo && isUnusable(error) && this.#records.get(record.name) === record) {
          await undo();
          throw new MusterError('UNSATISFIABLE', 'the backup settings were not saved', {
            details: errorText(error),
          });
        }
        if (!this.#deps.stopping.aborted)
          await this.#recordEnd(record, {
            error: printable(errorText(error)),
            isTooLarge: error instanceof TooLarge,
          });
        throw error;
      } finally {
        if (this.#turns.get(key) === turn) this.#turns.delete(key);
      }
    });
  }

  async #recordEnd(
    record: BackupRecord,
    end: Pick<BackupRecord, 'snapshot' | 'error' | 'isTooLarge'>,
  ): Promise<void> {
    const { clock, store } = this.#deps;
    if (this.#records.get(record.name) !== record) return;
    const { error: _earlier, failures = 0, ...rest } = record;
    const endedAt = clock.wallNow();
    const result =
      end.error === undefined
        ? { succeededAt: endedAt, repository: { ...record.repository, mustExist: true } }
        : { failures: failures + 1 };
    await commitWith().commit(
      store,
      [],
      [this.#records.put(record.name, { ...rest, endedAt, ...end, ...result })],
    );
  }

  async #run(record: BackupRecord, set: string): Promise<Warnings> {
    const { applications, repositories, clusterId, stopping } = this.#deps;
    const { name, keep, stops, repository } = record;
    const [nodeId = repository.nodeId ?? repositories.anyWorker()] = applications.nodesOf(
      this.#affectedBy(record),
    );
    const place = { name, repository, nodeId };
    const host = `muster-${clusterId.slice(0, 8)}`;
    // Do not stop the services again while the repository is still unavailable.
    if (stops && record.error !== undefined)
      await repositories.list(place).catch((error: unknown) => {
        if (toMusterError(error).code === 'UNAVAILABLE' || isUnusable(error)) throw error;
      });
    const skipped = await this.#runPreCommand(record);
    const save = () => this.#saveData(record, { ...place, host, set });
    const { manifest, warnings } = await (stops
      ? applications.whileStopped(this.#affectedBy(record), `the backup of ${name}`, stopping, save)
      : save());
    await repositories.saveManifest({ ...place, host, set }, manifest);
    await repositories.prune({ ...place, host, set }, keep).catch((error: unknown) => {
      throw new MusterError(
        'CONFLICT',
        'the snapshot was saved, but old ones could not be deleted',
        { details: errorText(error) },
      );
    });
    return [...new Set([...skipped, ...warnings])];
  }

  /** The data, and the services that the backup stops. Throws if the settings do not cover one of them. */
  #affectedBy(record: BackupRecord): Application {
    const { applications } = this.#deps;
    const data = this.#dataOf(record);
    const affected = record.stops ? applications.withUsers(data) : data;
    const foreign = applications
      .recordsOf(affected)
      .find((it) => !record.owners.includes(ownerKey(it)));
    if (foreign === undefined) return affected;
    throw new MusterError('PERMISSION_DENIED', `${foreign.name} has another owner`, {
      details: 'save the backup settings again with --to',
    });
  }

  async #saveData(record: BackupRecord, place: SetPlace) {
    const { applications, copier, repositories, volumes, nodeDirectory, stopping } = this.#deps;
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
    const copy = await copier.snapshot(source, stopping).catch((error: unknown) => {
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
      ...(await repositories.saveData(place, source)),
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
    const manifest: Manifest = {
      format: 1,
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
  #definedBy(anchor: Anchor): readonly Owned[] {
    const project = anchor.kind === 'project' ? this.#ownerOf(anchor) : undefined;
    return [...(project ? [project] : []), ...ownDataOf(anchor, this.#deps.services.all).services];
  }

  async #definitionOf(record: BackupRecord) {
    const { access, identities, secrets, definitions } = this.#deps;
    const { reader, name } = record;
    const { definition, warnings } = await definitions.of(record);
    const actor = access.ownerOf(reader, identities.lastingRoleOf(reader));
    // A secret is at least as confidential as the variables in a spec. A grant allows only its use.
    const mayRead = (owned: Owned | undefined) =>
      owned !== undefined && access.may(actor, 'service.readSpec', owned);
    if (!this.#definedBy(record).every(mayRead))
      throw new MusterError(
        'PERMISSION_DENIED',
        `${reader.owner} may no longer read the specs of ${name}`,
        {
          details: 'its owner or an admin must save the backup settings again with --to',
        },
      );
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

  async #runPreCommand({ reader, preCommand }: BackupRecord): Promise<Warnings> {
    const { services, queue, jobs, stopping, access, identities } = this.#deps;
    const service = services.all.find(({ id }) => id === preCommand?.serviceId);
    if (preCommand === undefined || service === undefined) return [];
    const replica = queue.dispatcher
      .tasksInGroup(service.id)
      .find(({ record }) => record.state === 'running')?.record;
    // A service that is stopped, asleep or waiting for a restart does not change its files.
    if (service.isStopped || !replica?.nodeId)
      return [`the pre-backup command was skipped, because ${service.name} has no running replica`];
    if (
      !access.may(
        access.ownerOf(reader, identities.lastingRoleOf(reader)),
        'service.manage',
        service,
      )
    )
      throw new MusterError(
        'PERMISSION_DENIED',
        `${reader.owner} may no longer run commands in ${service.name}`,
        {
          details: 'its owner or an admin must set the pre-backup command again',
        },
      );
    const { id: task_id, attempt, nodeId } = replica;
    return await jobs.run(
      { nodeId, job: { action: 'exec', task_id, attempt, command: preCommand.command } },
      stopping,
    );
  }
}

/** Whether a program is missing or the password is wrong. */
function isUnusable(error: unknown): boolean {
  return toMusterError(error).code === 'UNSATISFIABLE' || isWrongPassword(error);
}

export function needsDestination(flag: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', `these backup options require ${flag}`, {
    details: `${flag} replaces all saved settings`,
  });
}
