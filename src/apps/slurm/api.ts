/** The endpoints behind Slurm's commands, which give tasks and job arrays a job number. */

import { Node } from '../../core/nodes/api/nodes.ts';
import { Spec } from '../../core/tasks/api/tasks.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { pick } from '../../lib/pick.ts';
import { Count, nullable, optional, Texts, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  closed,
  defineEndpoints,
  endpoint,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { slurmLimits } from './limits.ts';
import { signalFields } from './link-messages.ts';
import { jobStates } from './model/job-state.ts';

const Path = Type.String({ maxLength: taskLimits.pathLengthMax, pattern: '^/' });
const User = Type.String({ pattern: '^[^\\s,|]{1,64}$', description: 'the caller’s login name' });
const list = (description: string) =>
  Type.String({ maxLength: 8192, description: `${description}, separated by commas` });

const Job = namedObject('SlurmJob', {
  id: Type.Integer({ description: 'the job number; each element of a job array has its own' }),
  array: nullable(Type.Object({ id: Count, index: Count, max_running: nullable(Count) })),
  task_id: nullable(Type.String({ description: 'null for an element that has no task yet' })),
  name: Type.String(),
  user: Type.String({ description: 'the login name that the submitter reported' }),
  state: Type.Enum([...jobStates]),
  reason: Type.String(),
  node: nullable(Type.String({ description: 'the names of its nodes, separated by commas' })),
  nodes: Count,
  cpus: Type.Number({ description: 'on all nodes together; GPUs and memory are per node' }),
  gpus: Count,
  memory_bytes: nullable(Count),
  timeout_ms: nullable(Count),
  restarts: Count,
  exit_code: nullable(Count),
  signal: nullable(Type.String()),
  cpu_ms: nullable(Type.Number()),
  memory_peak_bytes: nullable(Type.Number()),
  created_at: Time,
  started_at: nullable(Time),
  ended_at: nullable(Time),
  details: Type.Record(Type.String(), Type.String(), {
    description: 'labels and paths; empty if the caller may not read the job',
  }),
});
export type JobView = Wire<typeof Job>;

export const nodeFields = [
  ...(['id', 'name', 'hostname', 'state', 'cause', 'draining', 'tags', 'gpu_count'] as const),
  ...(['cpus', 'cpus_reserved', 'memory_bytes', 'memory_reserved_bytes'] as const),
];
const Worker = namedObject('SlurmNode', {
  ...pick(Node.properties, nodeFields),
  partitions: Texts,
});
export type WorkerView = Wire<typeof Worker>;

const JobNumber = Type.String({ maxLength: 64 });
const Work = Type.Object({ work_id: Type.String() });

export const slurm = defineEndpoints('tasks', {
  submit: endpoint({
    route: 'POST /slurm/jobs',
    summary: 'Submit a task or job array with a Slurm job number',
    description:
      'Used by `sbatch` and `srun`. Reads only the fields of the spec that these commands set, and adds the mounts, the network and `SLURM_JOB_ID`.',
    role: 'submitter',
    input: {
      spec: refTo(Spec),
      user: User,
      host: Type.String({
        maxLength: 255,
        description: 'host name of the machine that has the paths',
      }),
      paths: Type.Array(
        Type.Object(
          {
            path: Path,
            real_path: Path,
            need: Type.Enum(['write', 'read', 'optional']),
            exists: Type.Boolean(),
          },
          closed,
        ),
        { maxItems: slurmLimits.slurmPathsMax },
      ),
      idempotency_key: Type.String({ minLength: 1, maxLength: taskLimits.idempotencyKeyLengthMax }),
      ...optional({
        array: list('as for `--array`: indexes and ranges'),
        dependency: list('as for `--dependency`: conditions'),
        partition: list('as for `--partition`: names'),
        constraint: list('as for `--constraint`: features'),
        exclude: list('names of nodes that the job must not use'),
        mail_type: list('as for `--mail-type`: the events to report, if a channel exists'),
        hold: Type.Boolean({ description: 'keep the job pending until it is released' }),
        exclusive: Type.Boolean({ description: 'reserve all CPUs of a node' }),
      }),
    },
    output: Type.Object({
      id: Count,
      work_id: Type.String({ description: 'id of the task or job array' }),
      invisible_paths: Texts,
      is_notifying: Type.Boolean(),
      warnings: Texts,
    }),
    creates: true,
    audit: ({ spec, array }) => ({
      action: array === undefined ? 'task.submit' : 'array.submit',
      subject: spec.name ?? '',
    }),
  }),
  list: endpoint({
    route: 'GET /slurm/jobs',
    summary: 'List the jobs that have a Slurm job number, oldest first',
    role: 'viewer',
    input: optional({
      jobs: list('ids such as 12 or 12_3'),
      names: list('job names'),
      users: list('login names; the name in `me` matches only the caller’s own jobs'),
      me: User,
      duplicates: Type.Boolean({ description: 'also list the earlier runs of requeued jobs' }),
      active: Type.Boolean({ description: 'omit jobs that have ended' }),
      ended_since: Type.String({
        maxLength: 40,
        description: 'omit jobs that ended before this ISO 8601 time',
      }),
      from: Type.Integer({ minimum: 0, description: '`next` of the previous page' }),
    }),
    output: Type.Object({ jobs: Type.Array(refTo(Job)), next: nullable(Count) }),
  }),
  cancel: endpoint({
    route: 'POST /slurm/jobs/:id/cancel',
    summary: 'Cancel a job by its Slurm job number, unless it has ended',
    role: 'owner',
    input: {
      id: JobNumber,
      indexes: Type.Optional(
        Type.Array(Count, {
          maxItems: slurmLimits.slurmArrayElementsMax,
          description: 'only these elements of a job array',
        }),
      ),
    },
    output: Work,
    audit: ({ id }) => ({ action: 'task.cancel', subject: id }),
  }),
  hold: endpoint({
    route: 'POST /slurm/jobs/:id/hold',
    summary: 'Keep a job from starting, or release it',
    role: 'owner',
    input: { id: JobNumber, held: Type.Boolean() },
    output: Work,
    audit: ({ id, held }) => ({ action: held ? 'task.hold' : 'task.release', subject: id }),
  }),
  requeue: endpoint({
    route: 'POST /slurm/jobs/:id/requeue',
    summary: 'Stop a running job or element, and queue it again',
    role: 'owner',
    input: { id: JobNumber },
    output: Work,
    audit: ({ id }) => ({ action: 'task.requeue', subject: id }),
  }),
  signal: endpoint({
    route: 'POST /slurm/jobs/:id/signal',
    summary: 'Send a signal to a running job or element',
    role: 'owner',
    input: { id: JobNumber, ...signalFields },
    output: Work,
    audit: ({ id, signal }) => ({ action: 'task.signal', subject: id, details: signal }),
  }),
  nodes: endpoint({
    route: 'GET /slurm/nodes',
    summary: 'List the trusted workers with their Slurm partitions',
    role: 'viewer',
    output: Type.Array(refTo(Worker)),
  }),
  shareHome: endpoint({
    route: 'POST /slurm/home',
    summary: 'Share your home directory on a managed node with your own jobs',
    description:
      'The caller listens on the abstract Unix socket `muster-home-HASH` of that machine, where HASH is the SHA-256 of the secret. The node takes the account from the socket.',
    role: 'submitter',
    input: {
      node_id: Type.String({ maxLength: 64 }),
      secret: Type.String({ minLength: 32, maxLength: 128 }),
    },
    output: Type.Object({
      name: Type.String(),
      path: Type.String(),
      obstacle: nullable(Type.String({ description: 'why other nodes cannot mount it' })),
    }),
    audit: ({ node_id: id }) => ({ action: 'share.home', subject: id }),
  }),
});
