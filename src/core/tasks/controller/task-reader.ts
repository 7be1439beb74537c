/** Finds tasks, and shows each caller as much of them as its rights allow. */

import type { Actor, Authoriser } from '../../../cluster/access/controller.ts';
import type { Enrolment } from '../../../cluster/membership/enrolment/controller/enrolment.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { isTerminal, type TaskState } from '../../../domain/tasks/states.ts';
import type { NumberedWork } from '../../../lib/ids.ts';
import { isArrayId } from '../../../lib/ids.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Paged, Store, TaskFilter, TaskPage } from '../../../platform/store/ports.ts';
import type { NodeDirectory } from '../../nodes/controller/directory.ts';
import type { TaskView } from '../api/tasks.ts';
import type { JobArrays } from '../arrays/controller/arrays.ts';
import type { Checkpoints } from '../checkpoints/controller.ts';
import type { Programs } from '../programs/controller.ts';
import type { Schedules } from '../schedules/controller.ts';
import { findTask } from './find-task.ts';
import type { Queue } from './queue.ts';
import {
  estimateView,
  type NodeNames,
  taskDetailView,
  taskSummary,
  taskView,
  withoutSecrets,
  workerFields,
} from './task-views.ts';

export interface TaskReaderDeps {
  readonly access: Authoriser;
  /** Whether a grant gives the caller access to the task. */
  readonly isGranted: (caller: Actor, task: TaskRecord) => boolean;
  readonly resolveJobNumber: (text: string) => NumberedWork | undefined;
  readonly nodeDirectory: NodeDirectory;
  readonly queue: Queue;
  readonly enrolment: Pick<Enrolment, 'node' | 'listNodes'>;
  readonly store: Store;
  readonly clock: Clock;
  readonly programs: Pick<Programs, 'reportFor'>;
  readonly checkpoints: Pick<Checkpoints, 'view'>;
  readonly arrays: Pick<JobArrays, 'all' | 'find'>;
  readonly schedules: Pick<Schedules, 'find' | 'progressOf'>;
}

export class TaskReader {
  readonly #deps: TaskReaderDeps;

  constructor(deps: TaskReaderDeps) {
    this.#deps = deps;
  }

  /** Resolves a task reference; see `findTask`. */
  async find(
    text: string,
    caller?: AuthenticatedCaller,
    states?: readonly TaskState[],
  ): Promise<TaskRecord> {
    return await findTask(this.#deps, text, caller, states);
  }

  /** The id of the job array that has this Slurm job number. */
  arrayNumbered(text: string): string | undefined {
    return this.#deps.resolveJobNumber(text)?.array;
  }

  /** Like `find`, but rejects with PERMISSION_DENIED if the caller may see only the task's summary. */
  async findReadable(
    caller: AuthenticatedCaller,
    text: string,
    states?: readonly TaskState[],
  ): Promise<TaskRecord> {
    const task = await this.find(text, caller, states);
    this.#deps.access.requireRead(caller, task, () => this.#deps.isGranted(caller, task));
    return task;
  }

  /**
   * Like `find`, but rejects with PERMISSION_DENIED unless the caller is the owner or an admin.
   */
  async findAuthorised(
    caller: AuthenticatedCaller,
    text: string,
    states?: readonly TaskState[],
  ): Promise<TaskRecord> {
    const task = await this.find(text, caller, states);
    this.#deps.access.require(caller, 'task.manage', task);
    return task;
  }

  /** Finds a task, or the job array that has this id or name. */
  async findWork(caller: AuthenticatedCaller, text: string) {
    const { arrays } = this.#deps;
    const array = isArrayId(text) ? arrays.find(text.toLowerCase()) : undefined;
    if (array !== undefined) return array;
    const task = await this.find(text, caller);
    // If the name belongs to the tasks of a job array, it means the whole array.
    if (task.group?.index === undefined || (task.spec.name !== text && text !== '@last'))
      return task;
    return arrays.find(task.group.id) ?? { ...task, id: task.group.id };
  }

  /** Reads a page of records, which only `viewFor` may show to a caller. */
  async records(filter: TaskFilter, page: TaskPage): Promise<Paged<TaskRecord>> {
    const { items, total = 0 } = await this.#readRecords(filter, { ...page, isCounted: true });
    return { items, total };
  }

  /** Reads a page of tasks as `viewFor` shows them. */
  async viewsFor(caller: Actor, filter: TaskFilter, page: TaskPage) {
    const { items, total } = await this.#readRecords(filter, page);
    return { items: items.map((task) => this.viewFor(caller, task)), total };
  }

  #readRecords(filter: TaskFilter, page: TaskPage) {
    const nodeId = filter.nodeId && this.nodeId(filter.nodeId);
    return this.#deps.queue.tasks(nodeId === undefined ? filter : { ...filter, nodeId }, page);
  }

  /** Returns only a summary if the caller may not read the task. */
  viewFor(caller: Actor, task: TaskRecord): TaskView {
    return this.#mayRead(caller, task) ? this.view(task) : taskSummary(this.view(task));
  }

  #mayRead(caller: Actor, task: TaskRecord): boolean {
    return this.#deps.access.mayRead(caller, task, this.#deps.isGranted(caller, task));
  }

  view(task: TaskRecord): TaskView {
    const report = this.#deps.programs.reportFor(task);
    return Object.assign(taskView(task, this.nodeName), workerFields(task, report));
  }

  /** Returns a node's name, or its id if the node is no longer known. */
  nameOfNode(nodeId: string): string {
    return this.nodeName(nodeId) ?? nodeId;
  }

  /** The view with attempts and an estimate, or only a summary if the caller may not read the task. */
  async detail(caller: AuthenticatedCaller, task: TaskRecord): Promise<TaskView> {
    if (!this.#mayRead(caller, task)) return { ...taskSummary(this.view(task)), is_owner: false };
    const attempts = await this.#deps.queue.attempts(task);
    const found = taskDetailView(task, attempts, this.nodeName);
    const { queue, clock } = this.#deps;
    const { spec, owner, state, nodeId, startedAt } = task;
    const estimate = isTerminal(state) ? null : queue.dispatcher.estimate(spec, owner, nodeId);
    const ranMs = state === 'running' && startedAt !== null ? clock.wallNow() - startedAt : null;
    const checkpoint = this.#deps.checkpoints.view(task);
    const view = {
      ...found,
      ...workerFields(task, this.#deps.programs.reportFor(task)),
      ...(checkpoint && { checkpoint }),
      reason: this.pendingCancellation(task) ?? found.reason,
      ...(estimate && { estimate: estimateView(estimate, ranMs) }),
    };
    const isOwn = this.#deps.access.owns(caller, task);
    const seesAll = this.#deps.access.may(caller, 'task.readSpec', task);
    return { ...(seesAll ? view : withoutSecrets(view)), is_owner: isOwn };
  }

  /**
   * Returns the status text for a task that was cancelled but has not stopped yet, or null for any
   * other task. The text names who cancelled the task, and mentions if its node is unreachable.
   */
  pendingCancellation({ state, cancelReason, nodeId }: TaskRecord): string | null {
    if (cancelReason === null || isTerminal(state)) return null;
    const node = this.#deps.nodeDirectory.list().find(({ id }) => id === nodeId);
    const isUnreachable = node !== undefined && node.state !== 'online';
    return `being stopped (${cancelReason})${isUnreachable ? `, but ${node.name} is unreachable: ${node.cause}` : ''}`;
  }

  /** Returns a node's name, even if the node has been removed. */
  readonly nodeName: NodeNames = (id) => this.#deps.enrolment.node(id)?.name ?? null;

  /** Returns the id of the active node that has this name, or else the argument. */
  nodeId(nameOrId: string): string {
    const nodes = this.#deps.enrolment.listNodes();
    const named = nodes.find(({ name, state }) => name === nameOrId && state === 'active');
    return named?.id ?? nameOrId;
  }
}
