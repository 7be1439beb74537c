/** Derives the spec of a retry from the earlier task. */
import { assignedSpec, type TaskRecord } from '../../../domain/tasks/records.ts';
import { TaskSpec } from '../../../domain/tasks/spec.ts';
import { isTerminal } from '../../../domain/tasks/states.ts';
import { MusterError } from '../../../lib/errors.ts';
import { optional, type Static, Type } from '../../../lib/schema.ts';
import { elsewhere } from '../../scheduler/placement/selector.ts';

const { resources, timeout_ms } = TaskSpec.properties;
export const retryFields = { resources, timeout_ms };
export type RetryChanges = Pick<TaskSpec, keyof typeof retryFields>;

export const TaskRetry = Type.Object(
  {
    ...retryFields,
    ...optional({
      elsewhere: Type.Boolean({
        description:
          'repeat a finished task from its start on another node, with a receipt, for `GET /tasks/{id}/compare`; its pipeline does not continue',
      }),
    }),
  },
  { additionalProperties: false },
);
export type TaskRetry = Static<typeof TaskRetry>;

/** Resources that `changes` does not name keep their values, except that a count replaces `all_gpus`. */
export function withRetryChanges(spec: TaskSpec, changes: RetryChanges): TaskSpec {
  const kept = { ...spec.resources };
  if (changes.resources?.gpus !== undefined) delete kept.all_gpus;
  return {
    ...spec,
    ...(changes.resources && { resources: { ...kept, ...changes.resources } }),
    ...(changes.timeout_ms !== undefined && { timeout_ms: changes.timeout_ms }),
  };
}

/** Returns the spec that repeats a finished task on a node other than `node`, where it ran. */
export function specForAnotherNode(
  task: TaskRecord,
  node: { readonly id: string; readonly name: string } | undefined,
): TaskSpec {
  if (!isTerminal(task.state) || task.outcome === null || node === undefined) throw noResult(task);
  if (task.spec.lifetime === 'service') {
    throw new MusterError('CONFLICT', 'a replica of a service cannot be run again as a task', {
      suggestion: 'use muster services restart',
    });
  }
  const {
    reuse: _reuse,
    verify: _verify,
    queue_if_unsatisfiable: _queue,
    ...spec
  } = assignedSpec(task);
  const { role_max: roleMax } = task.spec;
  return {
    ...spec,
    ...(roleMax && { role_max: roleMax }),
    receipt: true,
    requirements: elsewhere(spec, node),
  };
}

export function noResult({ id, state }: TaskRecord): MusterError {
  return new MusterError('CONFLICT', 'the task has no result', {
    details: `${id} is ${state}`,
    suggestion: isTerminal(state)
      ? `see: muster tasks show ${id}`
      : `wait for it: muster tasks wait ${id}`,
  });
}
