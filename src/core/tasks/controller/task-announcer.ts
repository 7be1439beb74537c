/** Reports the stored changes of tasks to the event log, the observer and watchers. */

import { type ClusterEvent, taskEvent } from '../../../cluster/events/model/event-log.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { isTerminal } from '../../../domain/tasks/states.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { NodeDirectory } from '../../nodes/controller/directory.ts';
import type { Batch, StoredEvent } from '../../scheduler/outbox.ts';

/** Measures and traces tasks. */
export interface TaskObserver {
  /** Whether new tasks get spans. */
  readonly isTracing: boolean;
  /** Called with the time that a task was ready to run before an attempt was assigned. */
  onAssigned(waitMs: number): void;
  /** Called when the end of a task is durable. */
  onEnded(task: TaskRecord): void;
}

interface TaskAnnouncerDeps {
  readonly clock: Clock;
  readonly nodeDirectory: Pick<NodeDirectory, 'record'>;
  readonly emitEvents: (events: readonly ClusterEvent[]) => void;
  readonly observer: TaskObserver | undefined;
  readonly onEnded: ((task: TaskRecord) => void) | undefined;
}

export class TaskAnnouncer {
  readonly #deps: TaskAnnouncerDeps;
  /** The ids of the requests that cancelled unfinished tasks, by task id. */
  readonly #cancelRequests = new Map<string, string>();
  readonly #watchers = new Map<string, Set<(task: TaskRecord) => void>>();

  constructor(deps: TaskAnnouncerDeps) {
    this.#deps = deps;
  }

  /**
   * Calls `listener` whenever the task, or any task in the group, changes. Returns an unsubscribe
   * function.
   */
  watch(id: string, listener: (task: TaskRecord) => void): () => void {
    const listeners = this.#watchers.get(id) ?? new Set();
    listeners.add(listener);
    this.#watchers.set(id, listeners);
    return () => {
      listeners.delete(listener);
      if (listeners.size === 0) this.#watchers.delete(id);
    };
  }

  /** Records the request that has cancelled a task, until the task ends. */
  recordCancelRequest(taskId: string, requestId: string): void {
    this.#cancelRequests.set(taskId, requestId);
  }

  cancelRequestOf(taskId: string): string | undefined {
    return this.#cancelRequests.get(taskId);
  }

  /** Call this only after the batch is durable. */
  announce(batch: Batch): void {
    const at = this.#deps.clock.wallNow();
    const nodeOf = ({ nodeId }: TaskRecord) =>
      (nodeId && this.#deps.nodeDirectory.record(nodeId)?.name) ?? null;
    this.#deps.emitEvents(
      batch.changed.map((task) =>
        taskEvent(task, nodeOf(task), at, this.#cancelRequests.get(task.id)),
      ),
    );
    for (const task of batch.changed) {
      if (!isTerminal(task.state)) continue;
      this.#cancelRequests.delete(task.id);
      this.#deps.observer?.onEnded(task);
      this.#deps.onEnded?.(task);
    }
    for (const event of batch.events) this.#report(event, at);
    if (this.#watchers.size === 0) return;
    for (const task of batch.changed) {
      for (const id of [task.id, task.group?.id ?? '']) {
        for (const listener of this.#watchers.get(id) ?? []) listener(task);
      }
    }
  }

  #report(event: StoredEvent, at: number): void {
    if (event.type === 'assigned') return this.#deps.observer?.onAssigned(event.waitMs);
    const { nodeId, taskId, description: cause } = event;
    const node = this.#deps.nodeDirectory.record(nodeId)?.name ?? null;
    this.#deps.emitEvents([{ kind: 'node', what: 'outvoted', node, nodeId, taskId, cause, at }]);
  }
}
