/** Runs a task again as a new task, and continues the pipeline that its failure has stopped. */

import type { Authoriser } from '../../../cluster/access/controller.ts';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import type { Enrolment } from '../../../cluster/membership/enrolment/controller/enrolment.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { submittedSpecOf } from '../../../domain/tasks/share-batch.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { isTerminal } from '../../../domain/tasks/states.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { Admission } from '../admission/admission.ts';
import type { TaskView } from '../api/tasks.ts';
import type { JobArrays } from '../arrays/controller/arrays.ts';
import type { Checkpoints } from '../checkpoints/controller.ts';
import {
  inputReplacer,
  inputsOfAnotherUser,
  specForAnotherNode,
  type TaskRetry,
  withCommand,
  withRetryChanges,
} from '../model/retry-changes.ts';
import { continuePipeline, type FailedStep } from '../pipelines/controller/continuation.ts';
import { programOf } from '../programs/model.ts';
import type { Queue } from './queue.ts';
import { idsOfKey } from './submit-once.ts';
import type { TaskReader } from './task-reader.ts';
import type { TaskSubmissions } from './task-submissions.ts';

const continuationKey = ({ id }: TaskRecord) => `continue ${id}`;

interface TaskRetriesDeps {
  readonly admission: Admission;
  readonly access: Authoriser;
  readonly queue: Queue;
  readonly enrolment: Pick<Enrolment, 'node'>;
  readonly identities: Pick<Identities, 'heldSince'>;
  readonly store: Store;
  readonly checkpoints: Pick<Checkpoints, 'isResumable'>;
  readonly arrays: Pick<JobArrays, 'all' | 'progressOf' | 'save'>;
  readonly tasks: Pick<TaskReader, 'findAuthorised'>;
  readonly taskSubmissions: Pick<TaskSubmissions, 'submit' | 'submitForOwner'>;
}

export class TaskRetries {
  readonly #deps: TaskRetriesDeps;

  constructor(deps: TaskRetriesDeps) {
    this.#deps = deps;
  }

  /**
   * Submits a new task with the same spec. It keeps the original owner, so that another user's
   * program does not gain access to the caller's caches and memory regions.
   * @param key An idempotency key, as for `TaskSubmissions.submit`.
   * @param request Without `elsewhere`, the new task resumes from the checkpoint of a task that has ended
   *   without completing, and its pipeline continues.
   */
  async retry(
    caller: AuthenticatedCaller,
    id: string,
    key?: string,
    request: TaskRetry = {},
  ): Promise<TaskView> {
    const task = await this.#deps.tasks.findAuthorised(caller, id);
    const base = request.elsewhere
      ? specForAnotherNode(task, this.#deps.enrolment.node(task.nodeId))
      : await this.#resumedSpec(task);
    const { inputs = [], command } = request;
    if ((inputs.length > 0 || command) && !this.#deps.access.owns(caller, task))
      throw inputsOfAnotherUser(task.owner);
    const changed = withRetryChanges(command ? withCommand(base, command) : base, request);
    const spec = inputReplacer(base.inputs ?? [], inputs)(changed);
    // The name belongs to the job array, and would otherwise lead to this separate task.
    const { name: _, ...unnamed } = spec;
    const isElement = task.group?.kind === 'array';
    const retried = await this.#resubmit(caller, task, isElement ? unnamed : spec, key);
    if (!request.elsewhere && !command && isTerminal(task.state) && task.state !== 'completed')
      await this.continuePipeline(caller, task, retried.id);
    return retried;
  }

  /** See {@link continuePipeline}. */
  async continuePipeline(
    caller: AuthenticatedCaller,
    failed: FailedStep,
    retryId: string,
  ): Promise<void> {
    const continueTask = this.#continueTask.bind(this);
    const replacementOf = this.#replacementOf.bind(this);
    await continuePipeline({ ...this.#deps, continueTask, replacementOf }, caller, failed, retryId);
  }

  /** Returns the new id, or undefined if the retry of another dependency has already replaced the task. */
  async #continueTask(caller: AuthenticatedCaller, task: TaskRecord, spec: TaskSpec) {
    if (await this.#replacementOf(task)) return undefined;
    return (await this.#resubmit(caller, task, spec, continuationKey(task))).id;
  }

  async #replacementOf(task: TaskRecord): Promise<TaskRecord | undefined> {
    const { identities, store } = this.#deps;
    // `TaskSubmissions` derives one id for the owner, and another for an admin.
    const ids = [identities.heldSince(task.owner) ?? 0, task.createdAt].flatMap((since) =>
      idsOfKey(task.owner, continuationKey(task), since, 1),
    );
    return (await store.tasksOf(ids))[0];
  }

  async #resubmit(
    caller: AuthenticatedCaller,
    task: TaskRecord,
    spec: TaskSpec,
    key: string | undefined,
  ): Promise<TaskView> {
    if (spec.nodes !== undefined) {
      throw new MusterError('CONFLICT', 'one rank of a multi-node job cannot be retried alone', {
        suggestion: `retry the job: muster tasks retry ${task.group?.id}`,
      });
    }
    if (programOf(task) !== undefined) {
      throw new MusterError('CONFLICT', 'a function worker cannot be retried', {
        details: `${task.id} gets its calls from a program, which starts its own workers`,
        suggestion: `run ${spec.name ?? 'the program'} again`,
      });
    }
    if (spec.stdin === 'stream') {
      throw new MusterError('CONFLICT', 'a task with streamed stdin cannot be retried', {
        details: `the stdin of ${task.id} was deleted when the task ended`,
        suggestion: 'submit a new task and send the input again',
      });
    }
    const hasFailed = task.state === 'failed' || task.state === 'timeout';
    const failedOn = hasFailed ? (task.nodeId ?? undefined) : undefined;
    if (this.#deps.access.owns(caller, task))
      return await this.#deps.taskSubmissions.submit(caller, spec, key, [task.spec], failedOn);
    return await this.#deps.taskSubmissions.submitForOwner(caller, task, spec, key, failedOn);
  }

  async #resumedSpec({ id, spec, state }: TaskRecord): Promise<TaskSpec> {
    if (spec.checkpoint === undefined) return submittedSpecOf(spec);
    const { resume_from: earlier, ...checkpoint } = spec.checkpoint;
    const isUnfinished = isTerminal(state) && state !== 'completed';
    for (const source of [isUnfinished ? id : undefined, earlier]) {
      if (source !== undefined && (await this.#deps.checkpoints.isResumable(source)))
        return { ...spec, checkpoint: { ...checkpoint, resume_from: source } };
    }
    return { ...spec, checkpoint };
  }
}
