/** Backs up volumes with restic, on request and on their schedules, and restores them. */
import { createHash } from 'node:crypto';
import type { AccountOf } from '../../../core/scheduler/active-tasks.ts';
import { nextRun } from '../../../core/tasks/schedules/model.ts';
import { userRefusal } from '../../../domain/nodes/served-shares.ts';
import { missingShare } from '../../../domain/nodes/shares.ts';
import { type Repository, snapshotPaths } from '../../../execution/volumes/model/jobs.ts';
import { errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import { ownedBy } from '../../../lib/principals.ts';
import { printable } from '../../../lib/printable.ts';
import { Type } from '../../../lib/schema.ts';
import { matches } from '../../../lib/validate.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import { type AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import {
  type AuditedCommit,
  Collection,
  commitWith,
} from '../../../platform/store/controller/collection.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { Secrets } from '../../secrets/controller.ts';
import type { GrantedAccess } from '../../services/grants/controller.ts';
import { serviceLimits } from '../../services/limits.ts';
import { usesVolume } from '../../services/model/service.ts';
import { adminReason, checkSecretUse } from '../../services/projects/admission.ts';
import type {
  BackupRequest,
  BackupSettings,
  RepositoryOptions,
  RestoreRequest,
  SnapshotView,
  VolumeView,
} from '../api.ts';
import type { VolumeRecord } from '../controller.ts';
import {
  type BackupRecord,
  backupStatus,
  dueAt,
  parseDestination,
  type RepositoryRef,
  type SecretRef,
} from '../model/backup.ts';
import {
  type Operation,
  type TransferDeps,
  type VolumeTransfers,
  type Warnings,
} from './transfers.ts';

interface BackupDeps extends TransferDeps {
  readonly store: Store;
  readonly clusterId: string;
  readonly accountOf: AccountOf;
  readonly granted: Pick<GrantedAccess, 'requireShare' | 'hostPathRefusal'>;
  readonly transfers: VolumeTransfers;
  readonly secrets: Pick<Secrets, 'find' | 'open'>;
}

const checkMs = 15_000;
/** After a start of the controller, scheduled backups wait this long for the nodes to reconnect. */
const firstCheckMs = 60_000;

const ResticSnapshots = Type.Array(
  Type.Object({
    id: Type.String({ pattern: '^[0-9a-f]{64}$' }),
    time: Type.String(),
    paths: Type.Array(Type.String()),
  }),
);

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
    const { clock, transfers, links } = this.#deps;
    this.#cancelCheck = clock.after(delayMs, () => {
      this.#checkIn(checkMs);
      for (const { record, volume } of this.#active()) {
        const isDue = (dueAt(record) ?? Infinity) <= clock.wallNow();
        const isOnline = links.get(volume.nodeId) !== undefined;
        if (isDue && isOnline && !transfers.isBusy(volume.name)) this.#start(record, volume);
      }
    });
  }

  /** Backup settings whose volume exists and has not been recreated by another user. */
  #active() {
    return this.#records.all().flatMap(([name, record]) => {
      const volume = this.#deps.volumes.find(name);
      return volume?.owner === record.owner ? [{ record, volume }] : [];
    });
  }

  /** The state of each volume's backup, for alerts. */
  get statuses() {
    const wallMs = this.#deps.clock.wallNow();
    return this.#active().map(({ record }) => ({
      name: record.name,
      ...backupStatus(record, wallMs),
    }));
  }

  viewOf({ name, owner }: VolumeRecord): VolumeView['backup'] {
    const record = this.#records.get(name);
    if (record?.owner !== owner) return null;
    const { repository, schedule, succeededAt, error = null } = record;
    const nextAt = dueAt(record);
    return {
      to: this.#destinationOf(repository),
      schedule: schedule?.cron ?? null,
      state: backupStatus(record, this.#deps.clock.wallNow()).state,
      error,
      succeeded_at: succeededAt === undefined ? null : isoTime(succeededAt),
      next_at: nextAt === null ? null : isoTime(nextAt),
    };
  }

  /** Saves the settings in the request, if it has any, and starts a backup. */
  async backUp(
    { id: name, ...request }: BackupRequest,
    caller: AuthenticatedCaller,
    commit: AuditedCommit,
  ) {
    const { transfers, store } = this.#deps;
    const volume = transfers.authorised(caller, name);
    transfers.assertNotBusy(name);
    const { to } = request;
    if (to === undefined) {
      if (Object.keys(request).length > 0) throw needsDestination('--to');
      const record = this.#saved(caller, name);
      if (record.owner !== volume.owner) throw needsDestination('--to');
      return this.#start(record, volume);
    }
    const record = this.#recordOf(caller, volume, { ...request, to });
    const known = this.#records.get(name);
    if (known?.schedule && known.owner === volume.owner && !record.schedule) {
      throw new MusterError(
        'CONFLICT',
        `the new settings would end the scheduled backups of ${name}`,
        {
          suggestion: `pass --schedule too, or first run: muster volumes backup ${name} --off`,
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
    return this.#start(record, volume, undo);
  }

  #destinationOf({ kind, location, nodeId }: RepositoryRef): string {
    const node =
      this.#deps.nodeDirectory.list().find(({ id }) => id === nodeId)?.name ?? 'a removed node';
    return { s3: `s3:${location}`, directory: `${node}:${location}`, managed: node }[kind];
  }

  async #store(record: BackupRecord, commit: AuditedCommit): Promise<void> {
    const hasRoom =
      this.#records.get(record.name) ?? this.#records.size < serviceLimits.volumeBackupsMax;
    const excess = hasRoom ? [] : this.#records.all();
    const unused = excess.find(([other]) => this.#deps.volumes.find(other) === undefined);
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
    const volume = this.#deps.transfers.authorised(caller, name);
    this.#deps.transfers.assertNotBusy(name);
    await this.#store(this.#recordOf(caller, volume, settings), commit);
  }

  settingsOf(caller: AuthenticatedCaller, name: string): BackupSettings {
    const { access, services } = this.#deps;
    const record = this.#saved(caller, name);
    // The command may contain a password, and would run with the rights of the caller who applies it.
    access.require(caller, 'service.readSpec', record);
    access.requireEntrust(caller, record, `the volume ${name}`, 'sign in as its owner');
    const { repository, schedule, keep, stops, pauseMsMax, preCommand } = record;
    const { password, s3 } = repository;
    const service = services.all.find(({ id }) => id === preCommand?.serviceId);
    return {
      to: this.#destinationOf(repository),
      ...(schedule && { schedule: schedule.cron, time_zone: schedule.zone }),
      ...{ keep, stop: stops, live: pauseMsMax === undefined, password_secret: password.name },
      ...(pauseMsMax !== undefined && { max_pause_ms: pauseMsMax }),
      ...(s3 && { s3_key_id_secret: s3.keyId.name, s3_key_secret: s3.key.name }),
      ...(s3?.region !== undefined && { s3_region: s3.region }),
      ...(preCommand && { pre_command: preCommand.command }),
      ...(service && { service: service.name }),
    };
  }

  async forget(name: string, caller: AuthenticatedCaller, commit: AuditedCommit): Promise<void> {
    this.#saved(caller, name);
    await commit.commit(this.#deps.store, [], [this.#records.delete(name)]);
  }

  #saved(caller: AuthenticatedCaller, name: string): BackupRecord {
    const record = this.#records.get(name);
    if (record === undefined) {
      throw new MusterError('NOT_FOUND', `the volume ${name} has no backup settings`, {
        suggestion:
          'name the repository: --to for a backup, or --from to list or restore snapshots',
      });
    }
    this.#deps.access.require(caller, 'backup.manage', record);
    return record;
  }

  #recordOf(
    caller: AuthenticatedCaller,
    volume: VolumeRecord,
    request: Omit<BackupRequest, 'id'> & { readonly to: string },
  ): BackupRecord {
    const { clock, transfers } = this.#deps;
    const { to, schedule: cron, time_zone: zone = 'UTC', pre_command: command } = request;
    const { keep = serviceLimits.snapshotsDefault, stop: stops = false } = request;
    const { name, owner, ownerId, createdAt } = volume;
    const configuredAt = clock.wallNow();
    if (cron !== undefined) nextRun({ cron, zone }, configuredAt);
    if (stops) transfers.checkStop(caller, name, true);
    if (request.service !== undefined && command === undefined)
      throw new MusterError('INVALID_ARGUMENT', '--service requires --pre-command');
    return {
      ...{ name, owner, ownerId, createdAt, configuredAt, keep, stops },
      ...(!request.live && {
        pauseMsMax: request.max_pause_ms ?? serviceLimits.copyPauseMsDefault,
      }),
      repository: this.#repositoryOf(caller, to, request, volume),
      ...(cron !== undefined && { schedule: { cron, zone } }),
      ...(command !== undefined && {
        preCommand: {
          command,
          serviceId: this.#serviceOf(caller, name, request.service),
          isByAdmin: this.#deps.access.may(caller, 'workload.usePrivileges'),
        },
      }),
    };
  }

  /** Returns the id of the service in which the pre-backup command runs. */
  #serviceOf(caller: AuthenticatedCaller, volume: string, name: string | undefined): string {
    const users = this.#deps.services.all.filter((service) => usesVolume(service, volume));
    const [service, other] = users.filter((it) => name === undefined || it.name === name);
    if (service === undefined || other !== undefined) {
      throw new MusterError(
        'INVALID_ARGUMENT',
        'the pre-backup command needs one service that uses the volume',
        {
          details: `services that use it: ${users.map((it) => it.name).join(', ') || 'none'}`,
          suggestion: 'choose one with --service',
        },
      );
    }
    this.#deps.access.require(caller, 'service.manage', service);
    const { nodeId = null } = this.#deps.volumes.find(volume) ?? {};
    this.#deps.tasks.checkCommandAccess(caller, { ...service, nodeId });
    return service.id;
  }

  #repositoryOf(
    caller: AuthenticatedCaller,
    text: string,
    options: RepositoryOptions,
    volume: Pick<VolumeRecord, 'name' | 'owner'> & { readonly nodeId?: string | undefined },
  ): RepositoryRef {
    const { transfers, nodeDirectory } = this.#deps;
    const destination = parseDestination(text);
    const { kind } = destination;
    const secretOf = (name: string) => this.#secretOf(caller, name, volume.owner);
    const password = secretOf(options.password_secret ?? 'RESTIC_PASSWORD');
    const { s3_region: region, s3_key_id_secret: keyId, s3_key_secret: key } = options;
    if (kind === 's3') {
      this.#deps.access.require(caller, 'backup.useS3');
      const s3 = {
        keyId: secretOf(keyId ?? 'AWS_ACCESS_KEY_ID'),
        key: secretOf(key ?? 'AWS_SECRET_ACCESS_KEY'),
        ...(region !== undefined && { region }),
      };
      return { kind, location: destination.url, password, s3 };
    }
    if ((region ?? keyId ?? key) !== undefined)
      throw new MusterError('INVALID_ARGUMENT', 'the S3 options require an s3: repository');
    const node = destination.node ?? volume.nodeId;
    if (node === undefined)
      throw new MusterError('INVALID_ARGUMENT', `name the node of the repository: NODE:${text}`);
    const nodeId = transfers.storageNode(node);
    if (kind === 'managed') {
      const account = createHash('sha256').update(volume.owner).digest('hex').slice(0, 12);
      return { kind, location: `${volume.name}-${account}`, nodeId, password };
    }
    const { name, lending } = nodeDirectory.find(nodeId);
    const mount = { source: destination.path, writable: true };
    this.#deps.granted.requireShare(mount, { caller });
    const account = this.#deps.accountOf(caller.principal.actor);
    const refusal = userRefusal(lending?.rules ?? {}, destination.path, account);
    if (refusal !== null) throw new MusterError('PERMISSION_DENIED', refusal);
    const command = missingShare(lending?.rules ?? {}, mount);
    const chosenBy = { ...ownedBy(caller.principal), createdAt: this.#deps.clock.wallNow() };
    if (command === undefined)
      return { kind, location: destination.path, nodeId, password, account, chosenBy };
    throw new MusterError(
      'INVALID_ARGUMENT',
      `${name} does not share ${destination.path} for writing`,
      {
        suggestion: `on ${name}: ${command}`,
      },
    );
  }

  #secretOf(caller: AuthenticatedCaller, name: string, volumeOwner: string): SecretRef {
    const secret = this.#deps.secrets.find(name);
    if (secret === undefined) {
      throw new MusterError('NOT_FOUND', `the repository needs the secret ${name}`, {
        suggestion: `run \`muster secrets set ${name}\`, and keep a copy of the value outside the cluster`,
      });
    }
    this.#deps.access.require(caller, 'secret.manage', secret);
    checkSecretUse(this.#deps, secret, { caller });
    // Check a secret that belongs to another user. Any user can claim a default name such as
    // RESTIC_PASSWORD, and could then read the backups.
    if (secret.owner !== volumeOwner) {
      const advice =
        'set a secret of your own, and name it with an option such as --password-secret';
      this.#deps.access.requireEntrust(caller, secret, `the secret ${name}`, advice);
    }
    return { name, createdAt: secret.createdAt };
  }

  #opened({ kind, location, password, s3, chosenBy }: RepositoryRef): Repository {
    const { secrets, granted } = this.#deps;
    const mount = { source: location, writable: true };
    const refusal = chosenBy && granted.hostPathRefusal(chosenBy, { command: [] }, mount);
    if (refusal) throw refusal;
    const open = ({ name, createdAt }: SecretRef) => {
      // Compare the creation time, because another user could have created a new secret with the same
      // name.
      if (secrets.find(name)?.createdAt === createdAt) return secrets.open(name);
      throw new MusterError('NOT_FOUND', `the secret ${name} has been removed`, {
        details: 'set it again, and name the repository again with --to or --from',
      });
    };
    const keys = s3 && { access_key_id: open(s3.keyId), secret_access_key: open(s3.key) };
    const region = s3?.region === undefined ? {} : { region: s3.region };
    return { kind, location, password: open(password), ...keys, ...region };
  }

  /** @param undo Restores the previous settings, if the new ones turn out to be unusable. */
  #start(record: BackupRecord, volume: VolumeRecord, undo?: () => Promise<unknown>): Operation {
    const key = `${record.repository.nodeId} ${record.repository.location}`;
    return this.#deps.transfers.start('backup', record.name, async () => {
      const work = Promise.resolve(this.#turns.get(key)).then(() => this.#run(record, volume));
      const turn = work.catch(() => undefined);
      this.#turns.set(key, turn);
      try {
        const warnings = await work;
        await this.#recordEnd(record, undefined);
        return warnings;
      } catch (error) {
        if (undo && isUnusable(error) && this.#records.get(record.name) === record) {
          await undo();
          throw new MusterError('UNSATISFIABLE', 'the backup settings were not saved', {
            details: errorText(error),
          });
        }
        if (!this.#deps.stopping.aborted)
          await this.#recordEnd(record, printable(errorText(error)));
        throw error;
      } finally {
        if (this.#turns.get(key) === turn) this.#turns.delete(key);
      }
    });
  }

  async #recordEnd(record: BackupRecord, error: string | undefined): Promise<void> {
    const { clock, store } = this.#deps;
    if (this.#records.get(record.name) !== record) return;
    const { error: _earlier, failures = 0, ...rest } = record;
    const endedAt = clock.wallNow();
    const result =
      error === undefined ? { succeededAt: endedAt } : { error, failures: failures + 1 };
    await commitWith().commit(
      store,
      [],
      [this.#records.put(record.name, { ...rest, endedAt, ...result })],
    );
  }

  async #run(record: BackupRecord, volume: VolumeRecord): Promise<Warnings> {
    const { jobs, transfers, stopping, clusterId } = this.#deps;
    const { name, keep, stops, repository } = record;
    const place = placeOf(repository, volume.nodeId);
    const { nodeId } = place;
    const common = {
      name,
      repository: this.#opened(repository),
      host: `muster-${clusterId.slice(0, 8)}`,
    };
    const isRemote = nodeId !== volume.nodeId;
    const backup = { action: 'backup', ...common, has_input: isRemote } as const;
    const save = (source: { readonly copy?: string } = {}) => {
      if (!isRemote) return jobs.run({ ...place, job: { ...backup, ...source } }, stopping);
      const job = { action: 'export', name, must_be_idle: false, ...source } as const;
      return jobs.pipe({ nodeId: volume.nodeId, job }, { ...place, job: backup }, stopping);
    };
    // Do not stop the services again while the repository is still unavailable.
    if (stops && record.error !== undefined)
      await this.#listSnapshots(name, repository, nodeId).catch((error: unknown) => {
        if (toMusterError(error).code === 'UNAVAILABLE' || isUnusable(error)) throw error;
      });
    const skipped = await this.#runPreCommand(record);
    const options = { live: record.pauseMsMax === undefined, max_pause_ms: record.pauseMsMax };
    const saveRunning = () =>
      record.preCommand && options.live
        ? save()
        : transfers.readConsistently(volume, options, stopping, save);
    const warnings = await (stops ? transfers.exclusively(name, save) : saveRunning());
    await jobs
      .run({ ...place, job: { action: 'forget', ...common, keep } }, stopping)
      .catch((error: unknown) => {
        throw new MusterError(
          'CONFLICT',
          'the snapshot was saved, but old ones could not be deleted',
          {
            details: errorText(error),
          },
        );
      });
    return [...skipped, ...warnings];
  }

  async #runPreCommand({ name, preCommand }: BackupRecord): Promise<Warnings> {
    const { services, volumes, queue, jobs, stopping } = this.#deps;
    const service = services.all.find(({ id }) => id === preCommand?.serviceId);
    if (preCommand === undefined || service === undefined) return [];
    const users = volumes.locations.usersOf(name).map((id) => queue.dispatcher.task(id));
    const replica = users.find(
      (task) => task?.group?.id === service.id && task.state === 'running',
    );
    // A service that is stopped, asleep or waiting for a restart does not change its files.
    if (service.isStopped || !replica?.nodeId)
      return [`the pre-backup command was skipped, because ${service.name} has no running replica`];
    const privileges = adminReason({ ...this.#deps, tasks: queue.dispatcher }, replica.spec);
    const isInEngine = queue.dispatcher.mayRunInEngine(replica, replica.nodeId);
    if (!preCommand.isByAdmin && (privileges !== undefined || isInEngine)) {
      throw new MusterError('PERMISSION_DENIED', `${service.name} has become privileged`, {
        details: 'an admin must set the pre-backup command again',
      });
    }
    const { id: task_id, attempt, nodeId } = replica;
    return await jobs.run(
      { nodeId, job: { action: 'exec', task_id, attempt, command: preCommand.command } },
      stopping,
    );
  }

  /** Returns the repository that a request names, or else the one in the volume's settings. */
  #sourceOf(
    caller: AuthenticatedCaller,
    request: RestoreRequest,
    nodeId: string | undefined,
  ): RepositoryRef {
    const { id: name, from, password_secret, s3_region, s3_key_id_secret, s3_key_secret } = request;
    if (from === undefined) {
      if ((password_secret ?? s3_region ?? s3_key_id_secret ?? s3_key_secret) !== undefined)
        throw needsDestination('--from');
      const account = this.#deps.accountOf(caller.principal.actor);
      return { ...this.#saved(caller, name).repository, account };
    }
    const known = this.#deps.volumes.find(name);
    const { owner = caller.principal.actor } = known ?? this.#records.get(name) ?? {};
    return this.#repositoryOf(caller, from, request, { name, owner, nodeId });
  }

  /** Lists a volume's snapshots, oldest first. */
  async snapshots(
    caller: AuthenticatedCaller,
    request: RestoreRequest,
  ): Promise<readonly SnapshotView[]> {
    const { volumes, nodeDirectory } = this.#deps;
    const workers = nodeDirectory
      .list()
      .filter((it) => it.state === 'online' && !it.isUntrusted && it.roles.includes('worker'));
    const home = workers.find(({ id }) => id === volumes.find(request.id)?.nodeId) ?? workers[0];
    const source = this.#sourceOf(caller, request, home?.id);
    const found = await this.#listSnapshots(request.id, source, home?.id ?? '');
    return found.map(({ id, atMs }) => ({ id: id.slice(0, 8), created_at: isoTime(atMs) }));
  }

  async #listSnapshots(name: string, source: RepositoryRef, defaultNodeId: string) {
    const { jobs, stopping } = this.#deps;
    const job = { action: 'snapshots', name, repository: this.#opened(source) } as const;
    const text = await jobs.read({ ...placeOf(source, defaultNodeId), job }, stopping);
    const parsed: unknown = await Promise.try((): unknown => JSON.parse(text) ?? []).catch(
      () => undefined,
    );
    if (!matches(ResticSnapshots, parsed))
      throw new MusterError('UNAVAILABLE', 'the node sent an invalid list of snapshots');
    return parsed
      .map(({ id, time, paths }) => ({
        id,
        atMs: Date.parse(time),
        isArchive: paths.includes(snapshotPaths.archive),
      }))
      .filter(({ atMs }) => atMs >= 0)
      .toSorted((a, b) => a.atMs - b.atMs);
  }

  /** Checks the request and the snapshot before it stops any service. */
  async restore(caller: AuthenticatedCaller, request: RestoreRequest): Promise<Operation> {
    const { transfers, jobs, stopping, volumes } = this.#deps;
    const { id: original, into: name = original, snapshot: wanted = '' } = request;
    const plan = () =>
      transfers.planReplacement(caller, name, request, volumes.find(original)?.nodeId);
    const { nodeId } = plan();
    const source = this.#sourceOf(caller, request, volumes.find(original)?.nodeId ?? nodeId);
    const all = await this.#listSnapshots(original, source, nodeId);
    const snapshot = all.findLast(({ id }) => wanted === 'latest' || id.startsWith(wanted));
    if (snapshot === undefined) {
      throw new MusterError(
        'NOT_FOUND',
        `the repository has no such snapshot of volume ${original}`,
        {
          suggestion: `see: muster volumes snapshots ${original}`,
        },
      );
    }
    const repository = this.#opened(source);
    const dump = {
      action: 'dump',
      repository,
      snapshot: snapshot.id,
      is_archive: snapshot.isArchive,
    } as const;
    // The volume may have changed while the snapshots were listed.
    const volume = plan();
    const from = { ...placeOf(source, volume.nodeId), job: dump };
    if (from.nodeId === volume.nodeId && !snapshot.isArchive) {
      const local = { ...from, job: { ...dump, into: name } };
      return transfers.replace('restore', volume, () => jobs.run(local, stopping));
    }
    const to = {
      nodeId: volume.nodeId,
      job: { action: 'import', name, is_snapshot: true },
    } as const;
    return transfers.replace('restore', volume, () => jobs.pipe(from, to, stopping));
  }
}

/** Where and on whose behalf the jobs of a repository run. */
function placeOf({ nodeId, account }: RepositoryRef, defaultNodeId: string) {
  return { nodeId: nodeId ?? defaultNodeId, accounts: account === undefined ? [] : [account] };
}

/** Whether a program is missing or the password is wrong. restic reports the latter only as text. */
function isUnusable(error: unknown): boolean {
  const { code, details = '' } = toMusterError(error);
  return code === 'UNSATISFIABLE' || details.includes('wrong password or no key found');
}

function needsDestination(flag: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', `these backup options require ${flag}`, {
    details: `${flag} replaces all saved settings`,
  });
}
