/** Continues a pipeline after the retry of a failed step. */

import type { Authoriser } from '../../../../cluster/access/controller.ts';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../../../domain/tasks/records.ts';
import type { TaskSpec } from '../../../../domain/tasks/spec.ts';
import { isTerminal } from '../../../../domain/tasks/states.ts';
import { errorText, MusterError } from '../../../../lib/errors.ts';
import type { AuthenticatedCaller } from '../../../../platform/http/api/caller.ts';
import { commitWith } from '../../../../platform/store/controller/collection.ts';
import { scanTasks } from '../../../../platform/store/controller/scan-tasks.ts';
import {
  dependentsOf,
  wasBlockedByDependency,
  withDependencyIds,
} from '../../../scheduler/dependencies.ts';
import type { Admission } from '../../admission/admission.ts';
import type { JobArrays } from '../../arrays/controller/arrays.ts';
import type { ArrayRecord } from '../../arrays/model/array.ts';
import type { Queue } from '../../controller/queue.ts';

/** An upper bound on the time between the creation of two tasks of one batch. */
const batchMsMax = 60_000;

export type FailedStep = Pick<TaskRecord, 'id' | 'owner' | 'createdAt'>;

/** Its spec has only `after`, because an owner can have very many cancelled tasks. */
type CancelledStep = Pick<TaskRecord, 'id' | 'spec'> & { readonly wasBlocked: boolean };

interface ContinuationDeps {
  readonly access: Authoriser;
  readonly admission: Admission;
  readonly arrays: Pick<JobArrays, 'all' | 'progressOf' | 'save'>;
  readonly queue: Queue;
  /** Resubmits a task at most once, and returns the new id if it did. */
  readonly continueTask: (
    caller: AuthenticatedCaller,
    task: TaskRecord,
    spec: TaskSpec,
  ) => Promise<string | undefined>;
  /** The task that `continueTask` has submitted for this one. */
  readonly replacementOf: (task: TaskRecord) => Promise<TaskRecord | undefined>;
}

/**
 * Resubmits the owner's tasks and job arrays that were cancelled because `failed` did not complete.
 * @param retryId The id on which they depend instead. A job array keeps its id.
 */
export async function continuePipeline(
  deps: ContinuationDeps,
  caller: AuthenticatedCaller,
  failed: FailedStep,
  retryId: string,
): Promise<void> {
  const { access, arrays, queue } = deps;
  const { owner } = failed;
  // The tasks of a batch are created in any order, and each has its own time.
  const createdSince = failed.createdAt - batchMsMax;
  const cancelled = scanTasks(
    queue,
    { owner, createdSince, states: ['cancelled'], group: null },
    { limit: taskLimits.finishedTasksMax, order: 'oldest' },
  );
  const steps: CancelledStep[] = [];
  for await (const task of cancelled) {
    const { after } = task.spec;
    const wasBlocked = !task.group && wasBlockedByDependency(task);
    if (after) steps.push({ id: task.id, wasBlocked, spec: { command: [], after } });
  }
  const isBlocked = (array: ArrayRecord) => {
    const { blockedBecause, isBlockedOnRequest } = arrays.progressOf(array);
    return array.cancelReason === null && blockedBecause !== null && !isBlockedOnRequest;
  };
  const blocked = [
    ...steps.filter(({ wasBlocked }) => wasBlocked),
    ...arrays.all.filter((array) => array.owner === owner && isBlocked(array)),
  ];
  const earlier = await failedRetryOf(deps, failed.id, steps);
  const ids = new Map([[failed.id, retryId]]);
  for (const step of dependentsOf(failed.id, blocked)) {
    if (!Object.keys(step.spec.after ?? {}).some((id) => ids.has(id))) continue;
    const work = 'wasBlocked' in step ? await queue.task(step.id) : step;
    if (work === undefined) continue;
    try {
      access.require(caller, 'task.manage', work);
      const spec = withDependencyIds(work.spec, (id) => ids.get(id));
      const next = await ('state' in work
        ? deps.continueTask(caller, work, spec)
        : continueArray(deps, caller, work, spec));
      if (next !== undefined) ids.set(work.id, next);
    } catch (error) {
      const message = `the retry ${retryId} was submitted, but not the later step ${work.spec.name ?? work.id}`;
      throw new MusterError('CONFLICT', message, {
        details: errorText(error),
        suggestion: `submit the later steps again, with --after ${retryId}`,
      });
    }
  }
  // A repeated request with an idempotency key finds its own retry.
  if (earlier && earlier.id !== retryId) await continuePipeline(deps, caller, earlier, retryId);
}

/** Finds an earlier retry of the step that did not complete either. The later steps now depend on it. */
async function failedRetryOf(
  { queue, replacementOf }: ContinuationDeps,
  id: string,
  cancelled: readonly CancelledStep[],
): Promise<TaskRecord | undefined> {
  for (const step of cancelled) {
    const before = step.spec.after ?? {};
    const task = id in before ? await queue.task(step.id) : undefined;
    if (task === undefined) continue;
    const after = (await replacementOf(task))?.spec.after ?? before;
    const [added, ...others] = Object.keys(after).filter((one) => !(one in before));
    if (id in after || added === undefined || others.length > 0) continue;
    const retry = await queue.task(added);
    if (retry && isTerminal(retry.state) && retry.state !== 'completed') return retry;
  }
  return undefined;
}

async function continueArray(
  deps: ContinuationDeps,
  caller: AuthenticatedCaller,
  array: ArrayRecord,
  next: TaskSpec,
) {
  const { admission, arrays, queue } = deps;
  const request = { caller, work: array };
  const spec = admission.admit(next, request, ['defaults', 'validation', 'quota']);
  admission.check(['restart'], spec, request);
  queue.placement.checkPolicies(spec, array.owner);
  await arrays.save({ ...array, spec, repeats: array.repeats + 1 }, commitWith());
  return array.id;
}
