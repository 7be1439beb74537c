/** The endpoints behind Slurm's commands, which give tasks and job arrays a job number. */

import { Spec } from '../../core/tasks/api/tasks.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { Count, nullable, optional, Texts, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  closed,
  defineEndpoints,
  endpoint,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { slurmLimits } from './limits.ts';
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
  node: nullable(Type.String()),
  cpus: Type.Number(),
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

export const slurm = defineEndpoints('tasks', {
  submit: endpoint({
    route: 'POST /slurm/jobs',
    summary: 'Submit a task or job array with a Slurm job number',
    description:
      'Used by `sbatch` and `srun`. Adds the mounts, the network and `SLURM_JOB_ID` to the spec.',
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
            need: Type.Enum(['write', 'read', 'optional', 'named', 'software', 'hint']),
            variable: Type.Optional(
              Type.String({ maxLength: 64, description: 'the search path that has the software' }),
            ),
          },
          closed,
        ),
        { maxItems: slurmLimits.slurmPathsMax },
      ),
      idempotency_key: Type.String({ minLength: 1, maxLength: taskLimits.idempotencyKeyLengthMax }),
      ...optional({
        array: list('as for `--array`: indexes and ranges'),
        dependency: list('as for `--dependency`: conditions'),
        locks: Type.Array(nullable(Path), {
          maxItems: slurmLimits.slurmPathsMax,
          description: 'real paths that the job locks; null for a path that is unknown',
        }),
        exclusive: Type.Boolean({ description: 'reserve all CPUs of a node' }),
      }),
    },
    output: Type.Object({
      id: Count,
      work_id: Type.String({ description: 'id of the task or job array' }),
      invisible_paths: Texts,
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
      id: Type.String({ maxLength: 64 }),
      indexes: Type.Optional(
        Type.Array(Count, {
          maxItems: slurmLimits.slurmArrayElementsMax,
          description: 'only these elements of a job array',
        }),
      ),
    },
    output: Type.Object({ work_id: Type.String() }),
    audit: ({ id }) => ({ action: 'task.cancel', subject: id }),
  }),
});
