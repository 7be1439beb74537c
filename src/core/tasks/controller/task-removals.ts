/** Deletes tasks that have ended, with their files on the controller and on nodes. */

import type { Events } from '../../../cluster/events/controller.ts';
import { taskEvent } from '../../../cluster/events/model/event-log.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { AttemptRecord, TaskRecord } from '../../../domain/tasks/records.ts';
import { resultsOf } from '../../../domain/tasks/results.ts';
import { endedStates, isTerminal } from '../../../domain/tasks/states.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { displayName } from '../../../lib/principals.ts';
import type { Call } from '../../../platform/controller.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { Removals, Target } from '../../../platform/removals/controller.ts';
import type { LossAcceptance, RemovalView } from '../../../platform/removals/model.ts';
import { scanTasks } from '../../../platform/store/controller/scan-tasks.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { TaskView } from '../api/tasks.ts';
import type { Checkpoints } from '../checkpoints/controller.ts';
import type { Pipelines } from '../pipelines/controller.ts';
import type { OnlyCopies } from './only-copies.ts';
import type { Queue } from './queue.ts';
import { filesOf, type Retention } from './retention.ts';
import type { TaskReader } from './task-reader.ts';

const targetOf = ({ id }: TaskRecord): Target => ({ kind: 'task', id, name: id });

export interface TaskRemovalsDeps {
  readonly removals: Removals;
  /** Called while a task that a user deletes is still stored with its attempts. */
  readonly beforeDelete: (task: TaskRecord) => Promise<void>;
  readonly links: Links;
  readonly queue: Queue;
  readonly store: Store;
  readonly clock: Clock;
  readonly events: Events;
  readonly retention: Retention;
  readonly onlyCopies: Pick<OnlyCopies, 'refresh'>;
  readonly checkpoints: Pick<Checkpoints, 'remove'>;
  readonly pipelines: Pick<Pipelines, 'assertUnneeded' | 'dependencies'>;
  readonly tasks: Pick<TaskReader, 'findAuthorised' | 'view' | 'nodeName'>;
}

export class TaskRemovals {
  readonly #deps: TaskRemovalsDeps;

  constructor(deps: TaskRemovalsDeps) {
    this.#deps = deps;
  }

  async preview(caller: AuthenticatedCaller, id: string): Promise<RemovalView> {
    return await this.#deps.removals.preview([
      targetOf(await this.#deps.tasks.findAuthorised(caller, id, endedStates)),
    ]);
  }

  /** Deletes a task that has ended, and returns its last view. */
  async remove(
    { caller, commit }: Call,
    id: string,
    acceptance: LossAcceptance,
  ): Promise<TaskView> {
    const { store, events, clock, queue } = this.#deps;
    const task = await this.#deps.tasks.findAuthorised(caller, id, endedStates);
    if (!isTerminal(task.state)) throw notEnded(task);
    this.#deps.pipelines.assertUnneeded(task);
    const consent = await this.#deps.removals.consent([targetOf(task)], acceptance);
    await this.#deps.beforeDelete(task);
    // A dependent task may have been submitted in the meantime.
    this.#deps.pipelines.assertUnneeded(task);
    const attempts = await queue.attempts(task);
    const { name } = task.spec;
    const named = commit.withAuditFields({ details: name === undefined ? null : `name ${name}` });
    await consent
      .audited('task', task.id, named)
      .commit(store, [{ kind: 'task.delete', id: task.id }]);
    const cause = `deleted by ${displayName(caller.principal.actor)}`;
    const node = this.#deps.tasks.nodeName(task.nodeId);
    events.record([
      { ...taskEvent(task, node, clock.wallNow(), caller.request?.id), what: 'deleted', cause },
    ]);
    await this.#deleteFiles(task, attempts);
    return this.#deps.tasks.view(task);
  }

  /** Deletes what a removed task has left on the controller and on nodes. */
  async #deleteFiles(task: TaskRecord, attempts: readonly AttemptRecord[]): Promise<void> {
    const { retention, checkpoints, links } = this.#deps;
    retention.release(filesOf(task));
    await checkpoints.remove(task.id);
    await this.#deps.onlyCopies.refresh([task.id]);
    for (const { attempt, nodeId } of attempts) {
      const data = { task_id: task.id, attempt };
      links.sendOrQueue(nodeId, { message_type: 'attempt_deleted', data });
    }
  }

  async previewRemovalOfElements(arrayId: string): Promise<RemovalView> {
    return await this.#deps.removals.preview(await this.#elementTargets(arrayId));
  }

  /** Only the elements with results can have dependants. Rejects if unfinished work reads them. */
  async #elementTargets(group: string): Promise<readonly Target[]> {
    const { store, pipelines } = this.#deps;
    const targets: Target[] = [];
    const needed = pipelines.dependencies();
    for await (const task of scanTasks(store, { group }, { limit: Number.MAX_SAFE_INTEGER })) {
      if (needed.has(task.id) || needed.has(group)) pipelines.assertUnneeded(task);
      if (resultsOf(task.outcome).length > 0) targets.push(targetOf(task));
    }
    return targets;
  }

  /**
   * Removes the tasks of a job array that has ended. The caller must have been authorised.
   * @param removeArray Runs after the checks, so that no retry can add tasks afterwards.
   */
  async removeElements(
    caller: AuthenticatedCaller,
    group: string,
    acceptance: LossAcceptance,
    removeArray: () => Promise<void>,
  ): Promise<void> {
    const { store, queue, removals, events, clock } = this.#deps;
    await removals.consent(await this.#elementTargets(group), acceptance);
    await removeArray();
    const cause = `deleted by ${displayName(caller.principal.actor)}`;
    for (;;) {
      const { items } = await store.tasks({ group }, { offset: 0, limit: taskLimits.pageSizeMax });
      const [first] = items;
      if (first === undefined) return;
      for (const task of items) await this.#deps.beforeDelete(task);
      const attempts = await Promise.all(items.map((task) => queue.attempts(task)));
      await store.commit(items.map(({ id }) => ({ kind: 'task.delete', id })));
      // One event for each page updates the live lists, without filling the event log.
      const event = taskEvent(
        first,
        this.#deps.tasks.nodeName(first.nodeId),
        clock.wallNow(),
        caller.request?.id,
      );
      events.record([{ ...event, what: 'deleted', cause }]);
      for (const [at, task] of items.entries()) await this.#deleteFiles(task, attempts[at] ?? []);
    }
  }
}

function notEnded({ id, state }: TaskRecord): MusterError {
  return new MusterError('CONFLICT', `the task is ${state}`, {
    details: 'only tasks that have ended can be deleted',
    suggestion: `cancel the task first with \`muster tasks cancel ${id}\``,
  });
}
