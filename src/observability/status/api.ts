/** API schemas and endpoints for the status and identity of the cluster. */

import { Controller } from '../../cluster/membership/enrolment/api.ts';
import { BackupState } from '../../core/high-availability/backups/model/status.ts';
import { Count, nullable, Texts, Time, Type, type Wire } from '../../lib/schema.ts';
import { defineEndpoints, endpoint, namedObject, refTo } from '../../platform/http/api/endpoint.ts';

export const Status = namedObject('Status', {
  cluster: Type.Object({ id: Type.String(), name: Type.String() }),
  node: Type.Object({
    id: Type.String(),
    name: Type.String(),
    roles: Texts,
    version: Type.String(),
  }),
  /** `node` is the leader. See `GET /controllers` for details. */
  controllers: Type.Object({ total: Count, online: Count, survives_failure: Type.Boolean() }),
  nodes: Type.Object({
    total: Count,
    joining: Count,
    online: Count,
    suspect: Count,
    offline: Count,
    left: Count,
  }),
  tasks: Type.Object({
    pending: Count,
    /** Includes the elements of job arrays that have no task yet. */
    queued: Count,
    assigned: Count,
    running: Count,
    completed: Count,
    failed: Count,
    cancelled: Count,
    timeout: Count,
  }),
  jobs: Type.Object(
    { running: Count, waiting: Count, replicas_running: Count },
    {
      description:
        'the unfinished tasks; unlike in `tasks`, replicas are separate, and an item of a job array waits until its node starts it',
    },
  ),
  services: Type.Object({
    total: Count,
    up: Type.Integer({ minimum: 0, description: 'services with a ready replica and no problem' }),
    /** The services that should be running and have no ready replica. */
    down: Texts,
    /** The other services that have a problem. */
    degraded: Texts,
    problems: Type.Array(
      Type.Object({ service: Type.String(), code: Type.String(), summary: Type.String() }),
      { description: 'the first problem of each service; see `GET /services/{id}`' },
    ),
  }),
  /** `failing` names the schedules whose latest due run has failed or is overdue. */
  schedules: Type.Object({ total: Count, failing: Texts }),
  orphans: Type.Integer({
    minimum: 0,
    description: 'running attempts that the store has no record of; see `GET /orphans`',
  }),
  resources: Type.Object({
    cpus_total: Type.Number(),
    cpus_reserved: Type.Number(),
    memory_total_bytes: Count,
    memory_reserved_bytes: Count,
    gpus_total: Count,
    gpus_reserved: Count,
  }),
  /** Resources that the daemons of all online nodes use, without Muster's other processes. */
  footprint: Type.Object({
    cpu_percent: Type.Number({ description: 'percent of one core, summed over all nodes' }),
    memory_bytes: Count,
  }),
  /** `open` counts the firing alerts that are neither acknowledged nor silenced. */
  alerts: Type.Object({ firing: Count, open: Count }),
  /** Task input and output files stored on the controller. */
  files: Type.Object({
    count: Count,
    bytes: Type.Integer({ minimum: 0, description: 'disk space used' }),
    bytes_max: Type.Integer({
      minimum: 0,
      description: 'storage limit; above it, the oldest files are evicted',
    }),
    account_bytes_max: Type.Integer({
      minimum: 0,
      description: 'storage available to an account that has not uploaded anything',
    }),
    is_disk_low: Type.Boolean({ description: 'whether the disk is nearly full' }),
  }),
  only_copies: Type.Optional(
    Type.Array(
      Type.Object({
        node: Type.String(),
        tasks: Count,
        task_id: Type.String({ description: 'one of the tasks' }),
      }),
      {
        description: 'the nodes with unfetched results that could not be stored on the controller',
      },
    ),
  ),
  backup: Type.Object({ state: BackupState, summary: Type.String() }),
  console_url: Type.String(),
  uptime_ms: Count,
  store: Type.Object({ healthy: Type.Boolean(), message: nullable(Type.String()) }),
});
export type StatusView = Wire<typeof Status>;

export const Cluster = namedObject('Cluster', {
  id: Type.String(),
  name: Type.String(),
  domain: Type.String(),
  created_at: Time,
  ca_fingerprint: Type.String({ description: 'SHA-256 of the CA certificate (DER), hex' }),
  controllers: Type.Array(Controller),
});
export type ClusterView = Wire<typeof Cluster>;

export const cluster = defineEndpoints('cluster', {
  status: endpoint({
    route: 'GET /status',
    summary: 'Show the status of the cluster',
    role: 'viewer',
    output: refTo(Status),
  }),
  show: endpoint({
    route: 'GET /cluster',
    summary: 'Show the identity of the cluster and its controller addresses',
    role: 'viewer',
    output: refTo(Cluster),
  }),
});
