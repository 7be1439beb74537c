/**
 * Reports the end of a job that lost its node or its share, and so could not write the reason itself. An
 * ordinary task appends it: such a task waits for the share, and starts only after the job's stale mount has
 * been revoked. For a job that runs again, job.sh writes the reason instead.
 */
import { derivedSpec } from '../../../domain/tasks/admitted-spec.ts';
import { rankOf, type TaskRecord } from '../../../domain/tasks/records.ts';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { pick } from '../../../lib/pick.ts';
import { printable } from '../../../lib/printable.ts';
import { definedVariables } from '../model/allocation.ts';
import { jobStateOf } from '../model/job-state.ts';
import epilogueScript from '../scripts/epilogue.sh' with { type: 'text' };
import redirectScript from '../scripts/redirect.sh' with { type: 'text' };
import type { SlurmDeps } from './deps.ts';

const timeoutMs = 600_000;

/** @param task Any task that has ended. */
export async function submitEpilogue(
  { numbers, queue, identities }: SlurmDeps,
  task: TaskRecord,
): Promise<void> {
  const { spec, owner, outcome, startedAt, endedAt } = task;
  const { env = {} } = spec;
  const file = env['MUSTER_SLURM_ERROR'] ?? env['MUSTER_SLURM_OUTPUT'];
  if (file === undefined || startedAt === null || endedAt === null) return;
  if (jobStateOf(task, endedAt)[0] !== 'NODE_FAIL' && outcome?.reason_code !== 'share_lost') return;
  const job = numbers.jobOf(task);
  if (!job || identities.roleOfAnyOwner(owner) === null || identities.hasSuccessor(task)) return;
  const array = spec.nodes ? undefined : numbers.arrayOf(job);
  const id = job.id + (array ? (rankOf(task) - array.first) / array.step : 0);
  const epilogue = derivedSpec(task, {
    ...pick(spec, ['requirements', 'isolation', 'on_disconnect', 'role_max']),
    name: `epilogue-${id}`,
    command: ['/bin/sh', '-c', 'eval "$EPILOGUE"'],
    mounts: hostMountsOf(spec).filter(({ optional }) => !optional),
    resources: { cpus: 0.01 },
    limits: { cpus: spec.resources?.cpus ?? 1 },
    timeout_ms: Math.min(timeoutMs, spec.timeout_ms ?? timeoutMs),
    env: definedVariables({
      ...pick(env, ['SLURM_JOB_NAME', 'SLURM_JOB_USER', 'MUSTER_SLURM_DIRECTORY', 'TZ']),
      ...(array && { SLURM_ARRAY_JOB_ID: job.id, SLURM_ARRAY_TASK_ID: rankOf(task) }),
      SLURM_JOB_ID: id,
      SLURMD_NODENAME: queue.dispatcher.node(task.nodeId)?.name,
      EPILOGUE: redirectScript + epilogueScript,
      FILE: file,
      ENDED_AT: Math.floor(endedAt / 1000),
      CAUSE: `${task.state === 'failed' ? 'DUE TO NODE FAILURE ' : ''}(${printable(task.reason ?? task.state)})`,
    }),
  });
  await queue.submit(owner, [epilogue]);
}
