/** API schema and endpoints for volumes and caches, and for moving and replicating applications. */

import { driverLimits } from '../../domain/runtimes/limits.ts';
import { nullable, optional, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { backupStates } from './model/backup-states.ts';
import { replicationStates } from './model/replication-text.ts';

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

export const DataOperation = namedObject('DataOperation', {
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
    Type.Object(
      {
        id: Type.String(),
        ...optional({
          snapshot: Type.String(),
          from: Type.String(),
          include: Type.Array(Type.String()),
          skip_live: Type.Boolean(),
          undo: Type.Boolean(),
        }),
      },
      {
        description:
          'the request for the restore that undoes it, until a later change prevents that',
      },
    ),
  ),
  oversized: Type.Optional(
    Type.Object(
      { to: Type.String(), data: Type.Array(Type.String()) },
      {
        description: 'the repository and the data for which a failed backup needs `live` or `stop`',
      },
    ),
  ),
  started_at: Time,
  ended_at: nullable(Time),
});
export type DataOperationView = Wire<typeof DataOperation>;

export const textField = (description: string, maxLength = 4096) =>
  Type.String({ minLength: 1, maxLength, pattern: '^[^\\u0000]*$', description });

const failover = Type.Enum(['manual', 'auto'], {
  description:
    '`auto` needs three controllers, and stops the services while their node has no controller',
});

export const Replication = namedObject('Replication', {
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

/** What a volume shows of a backup that covers it. */
export const BackupSummary = namedObject('BackupSummary', {
  name: Type.String(),
  data: Type.Array(Type.String(), { description: 'the volumes and host paths that it covers' }),
  to: Type.String({ description: 'the repository' }),
  schedule: nullable(Type.String({ description: 'cron expression' })),
  state: Type.Enum([...backupStates]),
  error: nullable(Type.String()),
  warnings: Type.Array(Type.String(), { description: 'what the last complete backup omitted' }),
  succeeded_at: nullable(Time),
  next_at: nullable(Time),
});
export type BackupSummary = Wire<typeof BackupSummary>;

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
  backup: Type.Union([refTo(BackupSummary), Type.Null()], {
    description: 'of several, one that needs attention, or else the newest',
  }),
  ...optional({
    replication: refTo(Replication),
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
  operation: Type.Union([refTo(DataOperation), Type.Null()], {
    description: 'the running or the last operation',
  }),
  created_at: Time,
});
export type VolumeView = Wire<typeof Volume>;

export const StopServices = Type.Boolean({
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
export const ApplicationField = textField('a volume, a Compose project or a service', 256);
export const partsField = (description: string) =>
  Type.Array(textField('a volume, a host path, a mount point, or `*` for all'), {
    maxItems: 100,
    description,
  });
export const LiveParts = partsField(
  'the data that is read while it changes, which needs neither a pause nor disk space',
);
const ReplicateRequest = Type.Object({
  id: ApplicationField,
  max_pause_ms: copyOptions.max_pause_ms,
  ...optional({
    to: textField('node that receives the copies; required at first', 256),
    every_ms: Type.Integer({
      minimum: 10_000,
      maximum: 7 * 86_400_000,
      description: 'default: five minutes',
    }),
    failover,
    live: LiveParts,
    accept_source: Type.Boolean({
      description: 'if the source is new or older than the copy, set the copy aside and resume',
    }),
  }),
});
export type ReplicateRequest = Wire<typeof ReplicateRequest>;

const { every_ms, max_pause_ms } = ReplicateRequest.properties;
export const ReplicationSettings = Type.Object({
  to: textField('node that receives the copies', 256),
  every_ms,
  max_pause_ms,
  ...optional({ failover, live: LiveParts }),
});

export const replaceOptions = optional({
  node: textField('node for the volume; default: its current node, or the only worker', 256),
  replace: Type.Boolean({ description: 'overwrite the files of an existing volume' }),
  stop: StopServices,
});

export const asynchronousNote =
  'Returns at once. `GET /data-operations/{id}/wait` returns the result.';
const operationId = textField('an id, or a name for its running or last operation', 256);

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
    route: 'POST /applications/:id/move',
    summary: 'Move a project, service or volume to another node',
    description: asynchronousNote,
    role: 'owner',
    input: {
      id: ApplicationField,
      node: textField('name or id of the new node', 256),
      stop: Type.Optional(StopServices),
    },
    output: refTo(DataOperation),
    audit: ({ id, node }) => ({ action: 'volume.move', subject: id, details: node }),
  }),
  replications: endpoint({
    route: 'GET /replications',
    summary: 'List the replicated applications',
    role: 'viewer',
    output: Type.Array(refTo(Replication)),
  }),
  replication: endpoint({
    route: 'GET /applications/:id/replication',
    summary: 'Show the replication that covers a volume, project or service',
    role: 'viewer',
    input: { id: ApplicationField },
    output: refTo(Replication),
  }),
  replicate: endpoint({
    route: 'POST /applications/:id/replication',
    summary: 'Copy the data of an application to another node, now and at an interval',
    description: `Omitted settings keep their values. ${asynchronousNote}`,
    role: 'owner',
    input: ReplicateRequest.properties,
    output: refTo(DataOperation),
    audit: ({ id, to = '' }) => ({ action: 'volume.replicate', subject: id, details: to }),
  }),
  stopReplication: endpoint({
    route: 'DELETE /applications/:id/replication',
    summary: 'End a replication, and delete its copy',
    description: 'Sets aside the parts that the source may lack. Fails if the copy is held.',
    role: 'owner',
    input: { id: ApplicationField },
    output: Type.Object({ warnings: Type.Array(Type.String()) }),
    audit: ({ id }) => ({ action: 'volume.replicate.off', subject: id }),
  }),
  acknowledge: endpoint({
    route: 'POST /applications/:id/replication/acknowledge',
    summary: 'End the alert about the possible losses of a replication',
    role: 'owner',
    input: { id: ApplicationField },
    output: Type.Object({}),
    audit: ({ id }) => ({ action: 'volume.acknowledge', subject: id }),
  }),
  promote: endpoint({
    route: 'POST /applications/:id/promote',
    summary: 'Move a replicated application to the node that has its copy',
    description: asynchronousNote,
    role: 'owner',
    input: {
      id: ApplicationField,
      last_copy: Type.Optional(
        Type.Boolean({
          description:
            'take no final copy, and lose the writes since the last one; required if the source is offline, which must then be switched off',
        }),
      ),
      to: Type.Optional(textField('fail unless the copy is on the node with this name', 256)),
    },
    output: refTo(DataOperation),
    audit: ({ id }) => ({ action: 'volume.promote', subject: id }),
  }),
  operations: endpoint({
    route: 'GET /data-operations',
    summary: 'List the running and recent operations on data, oldest first',
    role: 'viewer',
    output: Type.Array(refTo(DataOperation)),
  }),
  operation: endpoint({
    route: 'GET /data-operations/:id',
    summary: 'Show an operation on data',
    role: 'viewer',
    input: { id: operationId },
    output: refTo(DataOperation),
  }),
  waitForOperation: endpoint({
    route: 'GET /data-operations/:id/wait',
    summary: 'Wait for an operation on data',
    description:
      'Returns when it has ended, or after the timeout. Its outcome survives a restart of the controller.',
    role: 'viewer',
    input: {
      id: operationId,
      timeout_ms: Type.Optional(Type.Integer({ minimum: 0, maximum: 60_000, default: 30_000 })),
    },
    output: refTo(DataOperation),
  }),
  cancelOperation: endpoint({
    route: 'POST /data-operations/:id/cancel',
    summary: 'Cancel an operation on data, and start the services that it stopped',
    description: `Fails with 409 once the operation is committed. ${asynchronousNote}`,
    role: 'owner',
    input: { id: operationId },
    output: refTo(DataOperation),
    audit: ({ id }) => ({ action: 'volume.operation.cancel', subject: id }),
  }),
});
