/** The fields of a spec that a retry may change. */
import { TaskSpec } from '../../../domain/tasks/spec.ts';

const { resources, timeout_ms } = TaskSpec.properties;
export const retryFields = { resources, timeout_ms };
export type RetryChanges = Pick<TaskSpec, keyof typeof retryFields>;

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
