/** API schema and endpoints for volumes and caches. */

import { Allow } from '../../domain/changes/allow.ts';
import { ConfirmLosses } from '../../domain/changes/losses.ts';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import { SecretName, VolumeName } from '../../domain/tasks/spec.ts';
import { SnapshotOccasion } from '../../execution/volumes/model/jobs.ts';
import { nullable, optional, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { SkipBackup } from '../services/api.ts';
import { backupStates } from './model/backup.ts';
import { replicationStates } from './model/replication-text.ts';
import { type Retention, retentionOf } from './model/retention.ts';

const operationKind = Type.Enum([
  'export',
  'import',
  'move',
  'backup',
  'restore',
  'replication',
  'promotion',
  'update',
  'rollback',
  'removal',
]);

export const VolumeOperation = namedObject('VolumeOperation', {
  id: Type.String(),
  kind: operationKind,
  undoes: Type.Optional({ ...operationKind, description: 'for a restore that is an undo' }),
  name: Type.String({ description: 'the project, service or volume' }),
  owner: Type.String({ description: 'the account that may cancel it, besides admins' }),
  services: Type.Array(Type.String()),
  volumes: Type.Array(Type.String()),
  state: Type.Enum(['running', 'succeeded', 'failed', 'cancelled']),
  is_committed: Type.Boolean({ description: 'it has taken effect, and cannot be cancelled' }),
  progress: nullable(
    Type.Object(
      {
        step: Type.String(),
        bytes: nullable(Type.Integer()),
        total_bytes: nullable(Type.Integer({ description: 'an estimate' })),
        bytes_per_second: nullable(Type.Integer()),
        remaining_ms: nullable(Type.Integer()),
      },
      { description: 'the current step of a running operation' },
    ),
  ),
  error: nullable(Type.String()),
  warnings: Type.Array(Type.String(), {
    description: 'the files that a successful operation omitted, or that changed meanwhile',
  }),
  undo: nullable(
    Type.String({ description: 'the command that undoes it, until a later change prevents that' }),
  ),
  started_at: Time,
  ended_at: nullable(Time),
});
export type VolumeOperationView = Wire<typeof VolumeOperation>;

const Snapshot = namedObject('VolumeSnapshot', {
  id: Type.String(),
  name: Type.String({ description: 'the project, service or volume' }),
  created_at: Time,
  before: Type.Optional(SnapshotOccasion),
});
export type SnapshotView = Wire<typeof Snapshot>;

const text = (description: string, maxLength = 4096) =>
  Type.String({ minLength: 1, maxLength, pattern: '^[^\\u0000]*$', description });

export const repositoryOptions = optional({
  password_secret: { ...SecretName, description: 'default: `RESTIC_PASSWORD`' },
  s3_key_id_secret: { ...SecretName, description: 'default: `AWS_ACCESS_KEY_ID`' },
  s3_key_secret: { ...SecretName, description: 'default: `AWS_SECRET_ACCESS_KEY`' },
  s3_region: text('region of the bucket', 64),
  login_secret: {
    ...SecretName,
    description: 'has `USER:PASSWORD` for REST, or the private key for SFTP',
  },
  host_key: Type.String({
    maxLength: 4096,
    pattern: '^(ssh|ecdsa)-[\\w-]+ [\\w+/=]+( [ -~]*)?$',
    description: 'the public key of an SFTP server, such as `ssh-ed25519 AAAA…`',
  }),
});
const RepositoryOptions = Type.Object(repositoryOptions);
export type RepositoryOptions = Wire<typeof RepositoryOptions>;

/** Describes a repository for the audit log: the names of its secrets, and its address without a password. */
function auditDetails(address: string | undefined, options: RepositoryOptions): string {
  const { password_secret, login_secret, s3_key_id_secret, s3_key_secret } = options;
  const secrets = [password_secret, login_secret, s3_key_id_secret, s3_key_secret];
  return [...secrets, address?.replace(/\/\/.*@/, '//')].filter(Boolean).join(' ');
}

const Backup = namedObject('VolumeBackup', {
  name: Type.String(),
  owner: Type.String(),
  kind: Type.Enum(['project', 'service', 'volume']),
  data: Type.Array(Type.String(), { description: 'the volumes and host paths that it covers' }),
  snapshot: nullable(Type.String({ description: 'the id of the last complete backup' })),
  to: Type.String({ description: 'the repository' }),
  options: Type.Optional(
    Type.Object(repositoryOptions, {
      description: 'the names of its secrets; only for callers who may reuse the settings',
    }),
  ),
  schedule: nullable(Type.String({ description: 'cron expression' })),
  state: Type.Enum([...backupStates]),
  error: nullable(Type.String()),
  warnings: Type.Array(Type.String(), { description: 'what the last complete backup omitted' }),
  oversized: Type.Array(Type.String(), {
    description: 'the data that is too large for a consistent copy, and needs `live` or `stop`',
  }),
  size_bytes: nullable(Type.Integer({ description: 'the disk space of the data' })),
  added_bytes: nullable(
    Type.Integer({ description: 'what the last backup added to the repository' }),
  ),
  repository_bytes: nullable(Type.Integer({ description: 'null for a server' })),
  checked_at: nullable(Time),
  data_read_at: nullable(Time),
  succeeded_at: nullable(Time),
  next_at: nullable(Time),
});
export type DataBackupView = Wire<typeof Backup>;

const NodeRepository = namedObject('VolumeRepository', {
  id: Type.String({ description: '`NAME@NODE`' }),
  size_bytes: Type.Integer(),
  is_used: Type.Boolean({ description: 'whether backup settings refer to it' }),
});
export type RepositoryView = Wire<typeof NodeRepository>;

const RestorePlan = namedObject('RestorePlan', {
  snapshot: nullable(Type.String({ description: 'null for an undo' })),
  created_at: Time,
  node: Type.String(),
  restarts: Type.Boolean({ description: 'whether any service starts or restarts' }),
  deploys: Type.Boolean({ description: 'whether the services get their earlier settings too' }),
  paths: Type.Array(
    Type.Object({
      path: Type.String({ description: 'a volume or host path, or a path in one' }),
      action: Type.Enum(['create', 'replace', 'overwrite', 'keep'], {
        description: '`replace` sets the present files aside, and `overwrite` deletes them',
      }),
      reason: nullable(Type.String()),
    }),
  ),
  disks: Type.Array(
    Type.Object({
      paths: Type.Array(Type.String()),
      needed_bytes: Type.Integer(),
      free_bytes: Type.Integer(),
    }),
  ),
  notes: Type.Array(Type.String()),
});
export type RestorePlanView = Wire<typeof RestorePlan>;

const failover = Type.Enum(['manual', 'auto'], {
  description:
    '`auto` needs three controllers, and stops the services while their node has no controller',
});

export const Replication = namedObject('VolumeReplication', {
  name: Type.String({ description: 'the volume, project or service for which it was set up' }),
  from: nullable(
    Type.String({ description: 'node that runs the application; null if it was removed' }),
  ),
  owner: Type.String(),
  is_source_online: Type.Boolean(),
  to: nullable(
    Type.String({ description: 'node that receives the copies; null if it was removed' }),
  ),
  services: Type.Array(Type.String()),
  volumes: Type.Array(Type.String()),
  paths: Type.Array(Type.String(), {
    description: 'host paths, for which volumes stand in on the other node',
  }),
  is_away: Type.Boolean({
    description: 'whether a promotion would return the files to their host paths',
  }),
  live: Type.Array(Type.String()),
  max_pause_ms: Type.Integer(),
  losses: Type.Array(Type.String(), {
    description: 'possible losses of data, which raise an alert until they are acknowledged',
  }),
  every_ms: Type.Integer(),
  failover,
  state: Type.Enum([...replicationStates]),
  error: nullable(Type.String()),
  copied_at: nullable(Time),
  age_ms: nullable(
    Type.Integer({ description: 'age of the copy; a failover loses all later writes' }),
  ),
  age_ms_max: Type.Integer({
    description: 'an older copy is late, and is not promoted automatically',
  }),
  pause_ms: nullable(Type.Integer({ description: 'how long the last copy paused the writers' })),
  last_promotion: nullable(Type.String({ description: 'what the last promotion moved and lost' })),
});
export type ReplicationView = Wire<typeof Replication>;

export const Volume = namedObject('Volume', {
  name: Type.String({
    description: 'for a cache, includes the account and node: `user:ann/pip@nas`',
  }),
  is_cache: Type.Boolean({
    description: 'whether this is a per-account cache created by `--cache`',
  }),
  node: nullable(
    Type.String({ description: 'node that holds the data; null if that node was removed' }),
  ),
  is_reachable: Type.Boolean({ description: 'whether that node is online' }),
  owner: Type.String({
    description:
      'owner of the first task that used the volume; others need a grant or the admin role',
  }),
  used_by: Type.Array(Type.String(), {
    description: 'services and active tasks that use the volume; at most 10',
  }),
  size_bytes: nullable(
    Type.Integer({ description: 'disk space at the last measurement; null for a cache' }),
  ),
  backup: nullable(
    Type.Object(Backup.properties, {
      description: 'of several, one that needs attention, or else the newest',
    }),
  ),
  ...optional({
    replication: Type.Object(Replication.properties),
    offered_by: Type.String({
      description:
        'for a volume of a removed node, a node that has files of this name; a move there adopts them',
    }),
    stands_in_for: Type.String({
      description: 'the host path of another node whose files it holds',
    }),
    set_aside_from: Type.String({
      description:
        'the volume or path that had these files until a copy, which may be older, replaced them',
    }),
  }),
  operation: nullable(
    Type.Object(VolumeOperation.properties, { description: 'the running or the last operation' }),
  ),
  created_at: Time,
});
export type VolumeView = Wire<typeof Volume>;

const repository = text(
  '`/DIRECTORY` on the volume’s node, `NODE`, `NODE:/DIRECTORY`, `s3:URL`, `rest:URL` or `sftp:USER@HOST:PATH`',
);
const stop = Type.Boolean({
  description: 'stop the services that use the volume, and start them again afterwards',
});

export const copyOptions = optional({
  live: Type.Boolean({
    description: 'read the files while they change, instead of pausing their writers',
  }),
  max_pause_ms: Type.Integer({
    minimum: 100,
    maximum: driverLimits.copyPauseMsMax,
    description: 'longest pause of the writers; default 5000',
  }),
});

export const ApplicationName = Type.String({
  maxLength: 256,
  pattern: '^[A-Za-z0-9][A-Za-z0-9._-]*$',
});
const application = text('a volume, a Compose project or a service', 256);
const parts = (description: string) =>
  Type.Array(text('a volume, a host path, a mount point, or `*` for all'), {
    maxItems: 100,
    description,
  });
const live = parts(
  'the data that is read while it changes, which needs neither a pause nor disk space',
);
const ReplicateRequest = Type.Object({
  id: application,
  max_pause_ms: copyOptions.max_pause_ms,
  ...optional({
    to: text('node that receives the copies; required at first', 256),
    every_ms: Type.Integer({
      minimum: 10_000,
      maximum: 7 * 86_400_000,
      description: 'default: five minutes',
    }),
    failover,
    live,
    accept_source: Type.Boolean({
      description: 'if the source is new or older than the copy, set the copy aside and resume',
    }),
  }),
});
export type ReplicateRequest = Wire<typeof ReplicateRequest>;

const { every_ms, max_pause_ms } = ReplicateRequest.properties;
export const ReplicationSettings = Type.Object({
  to: text('node that receives the copies', 256),
  every_ms,
  max_pause_ms,
  ...optional({ failover, live }),
});

export const replaceOptions = optional({
  node: text('node for the volume; default: its current node, or the only worker', 256),
  replace: Type.Boolean({ description: 'overwrite the files of an existing volume' }),
  stop,
});

const keep = (rule: keyof Retention, what: string, minimum = 0) =>
  Type.Integer({
    minimum,
    maximum: 10_000,
    description: `the number of ${what} to keep; default ${retentionOf({})[rule]}`,
  });

export const BackupSettings = Type.Object({
  to: repository,
  ...repositoryOptions,
  max_pause_ms: copyOptions.max_pause_ms,
  ...optional({
    live,
    exclude: parts(
      'the data that is neither saved nor restored; also subdirectories, and patterns of restic',
    ),
    include: parts('the read-only paths outside the project that are saved too'),
    schedule: text('cron expression', 256),
    time_zone: text('time zone of the schedule; default: UTC', 64),
    keep_last: keep('keep_last', 'newest snapshots', 1),
    keep_hourly: keep('keep_hourly', 'hours whose last snapshot'),
    keep_daily: keep('keep_daily', 'days whose last snapshot'),
    keep_weekly: keep('keep_weekly', 'weeks whose last snapshot'),
    keep_monthly: keep('keep_monthly', 'months whose last snapshot'),
    keep_yearly: keep('keep_yearly', 'years whose last snapshot'),
    pre_command: text('shell command to run in the service before each backup'),
    service: text('service for `pre_command`, if several use the volume', 256),
    stop,
  }),
});
export type BackupSettings = Wire<typeof BackupSettings>;

const BackupRequest = Type.Object({
  id: application,
  ...BackupSettings.properties,
  ...optional({
    to: repository,
    schedule: nullable(text('cron expression; null ends the schedule', 256)),
    create_only: Type.Boolean({ description: 'fail if the repository already has settings' }),
    origin_node_id: text('the caller’s machine, which a `/DIRECTORY` could also mean', 256),
    default_time_zone: text('time zone for a schedule that has none yet', 64),
    pre_command: nullable(text('shell command to run before each backup; null removes it')),
  }),
  confirm_losses: ConfirmLosses,
});
export type BackupRequest = Wire<typeof BackupRequest>;

const sourceOptions = {
  id: ApplicationName,
  from: Type.Optional(repository),
  ...repositoryOptions,
};
const RestoreRequest = Type.Object({
  ...sourceOptions,
  skip_backup: SkipBackup,
  ...optional({
    node: text('default: the current node, the node in the backup, or the only worker', 256),
    node_directory: Type.String({
      maxLength: 4096,
      pattern: '^/[^\\u0000]*$',
      description: 'the directory for relative bind mounts; default: the original one',
    }),
    allow: Allow,
    confirm_losses: Type.Boolean({
      description: 'accept the losses in the plan of the deployment',
    }),
    paths: parts('restore only these parts, or files or directories in them, and no settings'),
    include: parts('also restore these parts, which the plan would keep'),
    skip_live: Type.Boolean({ description: 'keep the present data that was saved live' }),
    in_place: parts(
      'the paths that the plan would `overwrite`; their present files are lost, and no undo exists',
    ),
    undo: Type.Boolean({ description: 'return to the state before the last restore' }),
    snapshot: text('snapshot id; default: the latest', 64),
    into: { ...VolumeName, description: 'restore only files, to this volume' },
  }),
});
export type RestoreRequest = Wire<typeof RestoreRequest>;

const asynchronous = 'Returns at once. `GET /volume-operations/{id}/wait` returns the result.';
const operationId = text('an id, or a name for its running or last operation', 256);

export const volumes = defineEndpoints('services', {
  list: endpoint({
    route: 'GET /volumes',
    summary: 'List volumes and caches',
    role: 'viewer',
    output: Type.Array(refTo(Volume)),
  }),
  remove: endpoint({
    route: 'DELETE /volumes/:id',
    summary: 'Remove a volume or cache and its files, by name',
    description: 'Fails while the volume is in use or its node is offline.',
    role: 'owner',
    input: { id: Id },
    output: refTo(Volume),
    audit: ({ id }) => ({ action: 'volume.remove', subject: id }),
  }),
  move: endpoint({
    route: 'POST /volumes/:id/move',
    summary: 'Move a project, service or volume to another node',
    description: asynchronous,
    role: 'owner',
    input: {
      id: application,
      node: text('name or id of the new node', 256),
      stop: Type.Optional(stop),
    },
    output: refTo(VolumeOperation),
    audit: ({ id, node }) => ({ action: 'volume.move', subject: id, details: node }),
  }),
  backUp: endpoint({
    route: 'POST /volumes/:id/backup',
    summary: 'Back up a project, service or volume, and save its backup settings',
    description: `Each repository has its own settings, and omitted ones keep their values. Without \`to\`, uses the repositories that have a schedule, or else all. A server requires permission for the host network. ${asynchronous}`,
    role: 'owner',
    input: BackupRequest.properties,
    output: refTo(VolumeOperation),
    audit: (request) => ({
      action: 'volume.backup',
      subject: request.id,
      details: auditDetails(request.to, request),
    }),
  }),
  backups: endpoint({
    route: 'GET /volume-backups',
    summary: 'List the projects, services and volumes that are backed up, once for each repository',
    role: 'viewer',
    output: Type.Array(refTo(Backup)),
  }),
  backupSettings: endpoint({
    route: 'GET /volumes/:id/backup',
    summary: 'Show the backup settings of a project, service or volume',
    role: 'owner',
    input: { id: application },
    output: Type.Array(BackupSettings),
  }),
  configureBackup: endpoint({
    route: 'POST /volumes/:id/backup-settings',
    summary: 'Replace the backup settings for one repository, without starting a backup',
    role: 'owner',
    input: { id: application, ...BackupSettings.properties, confirm_losses: ConfirmLosses },
    output: refTo(Backup),
    audit: (request) => ({
      action: 'volume.backup.configure',
      subject: request.id,
      details: auditDetails(request.to, request),
    }),
  }),
  forgetBackup: endpoint({
    route: 'DELETE /volumes/:id/backup',
    summary: 'Delete the backup settings of a project, service or volume',
    description: 'Without `to`, for all repositories. Their snapshots are kept.',
    role: 'owner',
    input: { id: application, to: Type.Optional(repository) },
    output: Type.Object({}),
    audit: ({ id }) => ({ action: 'volume.backup.off', subject: id }),
  }),
  snapshots: endpoint({
    route: 'GET /volumes/:id/snapshots',
    summary: 'List the snapshots of a project, service or volume, oldest first',
    description: 'Reads the repository of its last backup.',
    role: 'owner',
    input: { id: ApplicationName },
    output: Type.Array(refTo(Snapshot)),
  }),
  snapshotsIn: endpoint({
    route: 'POST /volume-snapshots',
    summary: 'List the snapshots in a repository, oldest first',
    description:
      'Sends the named secrets to that repository. Without `id`, lists all projects, services and volumes.',
    role: 'submitter',
    input: { id: Type.Optional(ApplicationName), from: repository, ...repositoryOptions },
    output: Type.Array(refTo(Snapshot)),
    audit: (request) => ({
      action: 'volume.snapshots.list',
      subject: request.id ?? '*',
      details: auditDetails(request.from, request),
    }),
  }),
  repositories: endpoint({
    route: 'GET /volume-repositories',
    summary: 'List the repositories in the data directories of the online nodes',
    description: 'Only admins see those of other accounts.',
    role: 'submitter',
    output: Type.Array(refTo(NodeRepository)),
  }),
  removeRepository: endpoint({
    route: 'DELETE /volume-repositories/:id',
    summary: 'Delete such a repository with all its snapshots',
    description: 'Fails while backup settings refer to it.',
    role: 'owner',
    input: { id: text('`NAME@NODE`', 512), confirm_losses: ConfirmLosses },
    output: Type.Object({}),
    audit: ({ id }) => ({ action: 'volume.repository.remove', subject: id }),
  }),
  planRestore: endpoint({
    route: 'POST /volumes/:id/restore/plan',
    summary: 'Show what a restore would replace, and the space that it needs',
    description:
      'Changes no data or service, but creates a missing owner, approved grants and missing secrets.',
    role: 'owner',
    input: RestoreRequest.properties,
    output: refTo(RestorePlan),
    audit: (request) => ({
      action: 'volume.restore.plan',
      subject: request.id,
      details: auditDetails(request.from, request),
    }),
  }),
  restore: endpoint({
    route: 'POST /volumes/:id/restore',
    summary: 'Restore a project, service or volume from a snapshot',
    description: `Stops the services, and sets the present data aside. The backup needs the same approvals as a deployment. ${asynchronous}`,
    role: 'owner',
    input: RestoreRequest.properties,
    output: refTo(VolumeOperation),
    audit: (request) => ({
      action: 'volume.restore',
      subject: request.into ?? request.id,
      details: auditDetails(request.from, request),
    }),
  }),
  replications: endpoint({
    route: 'GET /volume-replications',
    summary: 'List the replicated applications',
    role: 'viewer',
    output: Type.Array(refTo(Replication)),
  }),
  replication: endpoint({
    route: 'GET /volumes/:id/replication',
    summary: 'Show the replication that covers a volume, project or service',
    role: 'viewer',
    input: { id: application },
    output: refTo(Replication),
  }),
  replicate: endpoint({
    route: 'POST /volumes/:id/replication',
    summary: 'Copy the data of an application to another node, now and at an interval',
    description: `Omitted settings keep their values. ${asynchronous}`,
    role: 'owner',
    input: ReplicateRequest.properties,
    output: refTo(VolumeOperation),
    audit: ({ id, to = '' }) => ({ action: 'volume.replicate', subject: id, details: to }),
  }),
  stopReplication: endpoint({
    route: 'DELETE /volumes/:id/replication',
    summary: 'End a replication, and delete its copy',
    description: 'Sets aside the parts that the source may lack. Fails if the copy is held.',
    role: 'owner',
    input: { id: application },
    output: Type.Object({ warnings: Type.Array(Type.String()) }),
    audit: ({ id }) => ({ action: 'volume.replicate.off', subject: id }),
  }),
  acknowledge: endpoint({
    route: 'POST /volumes/:id/acknowledge',
    summary: 'End the alert about the possible losses of a replication',
    role: 'owner',
    input: { id: application },
    output: Type.Object({}),
    audit: ({ id }) => ({ action: 'volume.acknowledge', subject: id }),
  }),
  promote: endpoint({
    route: 'POST /volumes/:id/promote',
    summary: 'Move a replicated application to the node that has its copy',
    description: asynchronous,
    role: 'owner',
    input: {
      id: application,
      last_copy: Type.Optional(
        Type.Boolean({
          description:
            'take no final copy, and lose the writes since the last one; required if the source is offline, which must then be switched off',
        }),
      ),
    },
    output: refTo(VolumeOperation),
    audit: ({ id }) => ({ action: 'volume.promote', subject: id }),
  }),
  operations: endpoint({
    route: 'GET /volume-operations',
    summary: 'List the running and recent operations on data, oldest first',
    role: 'viewer',
    output: Type.Array(refTo(VolumeOperation)),
  }),
  operation: endpoint({
    route: 'GET /volume-operations/:id',
    summary: 'Show an operation on data',
    role: 'viewer',
    input: { id: operationId },
    output: refTo(VolumeOperation),
  }),
  waitForOperation: endpoint({
    route: 'GET /volume-operations/:id/wait',
    summary: 'Wait for an operation on data',
    description:
      'Returns when it has ended, or after the timeout. Its outcome survives a restart of the controller.',
    role: 'viewer',
    input: {
      id: operationId,
      timeout_ms: Type.Optional(Type.Integer({ minimum: 0, maximum: 60_000, default: 30_000 })),
    },
    output: refTo(VolumeOperation),
  }),
  cancelOperation: endpoint({
    route: 'POST /volume-operations/:id/cancel',
    summary: 'Cancel an operation on data, and start the services that it stopped',
    description: `Fails with 409 once the operation is committed. ${asynchronous}`,
    role: 'owner',
    input: { id: operationId },
    output: refTo(VolumeOperation),
    audit: ({ id }) => ({ action: 'volume.operation.cancel', subject: id }),
  }),
});
