/** API schema and endpoints for the backups of projects, services and volumes. */

import { Allow } from '../../domain/changes/allow.ts';
import { AcceptLoss } from '../../domain/changes/losses.ts';
import { SecretName, VolumeName } from '../../domain/tasks/spec.ts';
import { SnapshotOccasion } from '../../execution/volumes/model/jobs.ts';
import { nullable, optional, Time, Type, type Wire } from '../../lib/schema.ts';
import { defineEndpoints, endpoint, namedObject, refTo } from '../../platform/http/api/endpoint.ts';
import { SkipBackup } from '../services/api.ts';
import {
  ApplicationField,
  ApplicationName,
  asynchronousNote,
  BackupSummary,
  copyOptions,
  DataOperation,
  LiveParts,
  partsField,
  StopServices,
  textField,
} from '../volumes/api.ts';
import { type Retention, retentionOf } from './model/retention.ts';

const Snapshot = namedObject('Snapshot', {
  id: Type.String(),
  name: Type.String({ description: 'the project, service or volume' }),
  created_at: Time,
  size_bytes: Type.Integer({ description: 'the disk space of the data' }),
  before: Type.Optional(SnapshotOccasion),
  doubt: Type.Optional(
    Type.Enum(['shrunk', 'unrecorded'], {
      description:
        'a part has become empty or has less than half of its earlier size, or the backup settings did not take and check it',
    }),
  ),
});
export type SnapshotView = Wire<typeof Snapshot>;

export const repositoryOptions = optional({
  password_secret: { ...SecretName, description: 'default: `RESTIC_PASSWORD`' },
  s3_key_id_secret: { ...SecretName, description: 'default: `AWS_ACCESS_KEY_ID`' },
  s3_key_secret: { ...SecretName, description: 'default: `AWS_SECRET_ACCESS_KEY`' },
  s3_region: textField('region of the bucket', 64),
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

const Backup = namedObject('ApplicationBackup', {
  ...BackupSummary.properties,
  owner: Type.String(),
  kind: Type.Enum(['project', 'service', 'volume']),
  services: Type.Optional(Type.Array(Type.String(), { description: 'those that use the data' })),
  snapshot: nullable(Type.String({ description: 'the id of the last complete backup' })),
  options: Type.Optional(
    Type.Object(repositoryOptions, {
      description: 'the names of its secrets; only for callers who may reuse the settings',
    }),
  ),
  has_loss: Type.Boolean({ description: 'whether `error` is a loss that `accept_loss` accepts' }),
  loss_id: Type.Optional(Type.String({ description: 'identifies that loss' })),
  colocation: Type.Union([Type.Enum(['disk', 'node']), Type.Null()], {
    description: 'whether the repository is on the same disk or node as the data; null if neither',
  }),
  size_bytes: nullable(Type.Integer({ description: 'the disk space of the data' })),
  added_bytes: nullable(
    Type.Integer({ description: 'what the last backup added to the repository' }),
  ),
  repository_bytes: nullable(Type.Integer({ description: 'null for a server' })),
  checked_at: nullable(Time),
  data_read_at: nullable(Time),
});
export type DataBackupView = Wire<typeof Backup>;

const NodeRepository = namedObject('BackupRepository', {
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
  images: Type.Array(
    Type.Object({
      service: Type.String(),
      from: nullable(Type.String()),
      to: nullable(Type.String()),
    }),
    { description: 'the images that change, with their digests if they are known' },
  ),
  settings: Type.Array(
    Type.Object({
      service: Type.String(),
      variables: Type.Array(Type.String()),
      secrets: Type.Array(Type.String()),
    }),
    { description: 'the names of the variables and secrets that change in existing services' },
  ),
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

const repository = textField(
  '`/DIRECTORY` on the volume’s node, `NODE`, `NODE:/DIRECTORY`, `s3:URL`, `rest:URL` or `sftp:USER@HOST:PATH`',
);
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
    live: LiveParts,
    exclude: partsField(
      'the data that is neither saved nor restored; also subdirectories, and patterns of restic',
    ),
    include: partsField('the read-only paths outside the project that are saved too'),
    schedule: textField('cron expression', 256),
    time_zone: textField('time zone of the schedule; default: UTC', 64),
    keep_last: keep('keep_last', 'newest snapshots', 1),
    keep_hourly: keep('keep_hourly', 'hours whose last snapshot'),
    keep_daily: keep('keep_daily', 'days whose last snapshot'),
    keep_weekly: keep('keep_weekly', 'weeks whose last snapshot'),
    keep_monthly: keep('keep_monthly', 'months whose last snapshot'),
    keep_yearly: keep('keep_yearly', 'years whose last snapshot'),
    pre_command: textField('shell command to run in the service before each backup'),
    service: textField('service for `pre_command`, if several use the volume', 256),
    stop: StopServices,
  }),
});
export type BackupSettings = Wire<typeof BackupSettings>;

const BackupRequest = Type.Object({
  id: ApplicationField,
  ...BackupSettings.properties,
  ...optional({
    to: repository,
    schedule: nullable(textField('cron expression; null ends the schedule', 256)),
    accept_loss: Type.Boolean({
      description:
        'accept that shorter retention deletes snapshots, and the smaller data, lost snapshot or missing repository that has been reported; a further loss is reported again',
    }),
    loss_id: textField(
      '`accept_loss` applies only if the backup still has this `loss_id`; with `retention`, only to the retention',
      64,
    ),
    create_only: Type.Boolean({ description: 'fail if the repository already has settings' }),
    origin_node_id: textField('the caller’s machine, which a `/DIRECTORY` could also mean', 256),
    default_time_zone: textField('time zone for a schedule that has none yet', 64),
    pre_command: nullable(textField('shell command to run before each backup; null removes it')),
  }),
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
    node: textField('default: the current node, the node in the backup, or the only worker', 256),
    node_directory: Type.String({
      maxLength: 4096,
      pattern: '^/[^\\u0000]*$',
      description: 'the directory for relative bind mounts; default: the original one',
    }),
    allow: Allow,
    accept_loss: Type.Boolean({
      description: 'accept the losses in the plan of the deployment',
    }),
    paths: partsField('restore only these parts, or files or directories in them, and no settings'),
    include: partsField('the paths outside the project that are restored too'),
    exclude: partsField('the paths outside the project that keep their present files'),
    skip_live: Type.Boolean({ description: 'keep the present data that was saved live' }),
    in_place: partsField(
      'the paths that the plan would `overwrite`; their present files are lost, and no undo exists',
    ),
    undo: Type.Boolean({ description: 'return to the state before the last restore' }),
    snapshot: textField('snapshot id; default: the latest', 64),
    into: { ...VolumeName, description: 'restore only files, to this volume' },
  }),
});
export type RestoreRequest = Wire<typeof RestoreRequest>;

export const applicationBackups = defineEndpoints('services', {
  backUp: endpoint({
    route: 'POST /applications/:id/backup',
    summary: 'Back up a project, service or volume, and save its backup settings',
    description: `Each repository has its own settings, and omitted ones keep their values. Without \`to\`, uses the repositories that have a schedule, or else all. A server requires permission for the host network. ${asynchronousNote}`,
    role: 'owner',
    input: BackupRequest.properties,
    output: refTo(DataOperation),
    audit: (request) => ({
      action: 'volume.backup',
      subject: request.id,
      details: auditDetails(request.to, request),
    }),
  }),
  backups: endpoint({
    route: 'GET /application-backups',
    summary: 'List the projects, services and volumes that are backed up, once for each repository',
    role: 'viewer',
    output: Type.Array(refTo(Backup)),
  }),
  backupSettings: endpoint({
    route: 'GET /applications/:id/backup-settings',
    summary: 'Show the backup settings of a project, service or volume',
    role: 'owner',
    input: { id: ApplicationField },
    output: Type.Array(BackupSettings),
  }),
  configureBackup: endpoint({
    route: 'POST /applications/:id/backup-settings',
    summary: 'Replace the backup settings for one repository, without starting a backup',
    role: 'owner',
    input: { id: ApplicationField, ...BackupSettings.properties, accept_loss: AcceptLoss },
    output: refTo(Backup),
    audit: (request) => ({
      action: 'volume.backup.configure',
      subject: request.id,
      details: auditDetails(request.to, request),
    }),
  }),
  forgetBackup: endpoint({
    route: 'DELETE /applications/:id/backup-settings',
    summary: 'Delete the backup settings of a project, service or volume',
    description: 'Without `to`, for all repositories. Their snapshots are kept.',
    role: 'owner',
    input: { id: ApplicationField, to: Type.Optional(repository) },
    output: Type.Object({ warnings: Type.Optional(Type.Array(Type.String())) }),
    audit: ({ id }) => ({ action: 'volume.backup.off', subject: id }),
  }),
  snapshots: endpoint({
    route: 'GET /applications/:id/snapshots',
    summary: 'List the snapshots of a project, service or volume, oldest first',
    description: 'Reads the repository of its last backup.',
    role: 'owner',
    input: { id: ApplicationName },
    output: Type.Array(refTo(Snapshot)),
  }),
  snapshotsIn: endpoint({
    route: 'POST /backup-repositories/snapshots',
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
    route: 'GET /backup-repositories',
    summary: 'List the repositories in the data directories of the online nodes',
    description: 'Only admins see those of other accounts.',
    role: 'submitter',
    output: Type.Array(refTo(NodeRepository)),
  }),
  removeRepository: endpoint({
    route: 'DELETE /backup-repositories/:id',
    summary: 'Delete a repository in a node’s data directory, with all its snapshots',
    description: 'Fails while backup settings refer to it.',
    role: 'owner',
    input: { id: textField('`NAME@NODE`', 512), accept_loss: AcceptLoss },
    output: Type.Object({}),
    audit: ({ id }) => ({ action: 'volume.repository.remove', subject: id }),
  }),
  planRestore: endpoint({
    route: 'POST /applications/:id/restore/plan',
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
    route: 'POST /applications/:id/restore',
    summary: 'Restore a project, service or volume from a snapshot',
    description: `Stops the services, and sets the present data aside. Fails with the reason \`needs_choice\` if the snapshot or a path outside the project is in doubt. The backup needs the same approvals as a deployment. ${asynchronousNote}`,
    role: 'owner',
    input: RestoreRequest.properties,
    output: refTo(DataOperation),
    audit: (request) => ({
      action: 'volume.restore',
      subject: request.into ?? request.id,
      details: auditDetails(request.from, request),
    }),
  }),
});
