/** The simulated controller's durable store. */

import type { ServiceRecord } from '../../src/apps/services/model/service.ts';
import type { VolumeRecord } from '../../src/apps/volumes/controller.ts';
import type { Batch } from '../../src/core/scheduler/outbox.ts';
import { endedAttempts } from '../../src/core/scheduler/testing/cluster.ts';
import type { NodeRecord } from '../../src/domain/nodes/node-record.ts';
import type { AttemptRecord, TaskRecord } from '../../src/domain/tasks/records.ts';
import { isTerminal } from '../../src/domain/tasks/states.ts';
import type { Write } from '../../src/platform/store/ports.ts';
import type { SimPolicy } from './constraints.ts';
import type { World } from './world.ts';

/** The fields of a node's record that a simulation chooses. */
export type SimNode = Pick<NodeRecord, 'id' | 'name' | 'draining' | 'isUntrusted' | 'labels'>;

/** The tasks and attempts in one commit. */
export type TaskChanges = Pick<Batch, 'inserts' | 'updates' | 'attempts'>;

export function taskChangesOf(writes: readonly Write[]): TaskChanges {
  return {
    inserts: writes.flatMap((write) => (write.kind === 'task.insert' ? write.task : [])),
    updates: writes.flatMap((write) => (write.kind === 'task.update' ? write.task : [])),
    attempts: writes.flatMap((write) => (write.kind === 'attempt.put' ? write.attempt : [])),
  };
}

/**
 * An in-memory store that survives every simulated fault. It rejects the writes that the real
 * storage engines reject.
 */
export class SimStore {
  readonly tasks = new Map<string, TaskRecord>();
  readonly attempts = new Map<string, AttemptRecord>();
  readonly nodes = new Map<string, NodeRecord>();
  policy: SimPolicy | null = null;
  /** Documents by collection, then by id. */
  readonly #collections = new Map<string, Map<string, unknown>>([['nodes', this.nodes]]);
  readonly #active = new Set<string>();
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  apply(writes: readonly Write[]): void {
    for (const write of writes) {
      if (write.kind === 'document.delete') this.#collection(write.collection).delete(write.id);
      if (write.kind === 'document.put')
        this.#collection(write.collection).set(write.id, structuredClone(write.body));
    }
    const batch = taskChangesOf(writes);
    for (const task of batch.inserts) {
      if (this.tasks.has(task.id)) this.#world.fail(`task ${task.id} is inserted twice`);
      this.#put(task);
    }
    for (const task of batch.updates) {
      if (!this.tasks.has(task.id)) this.#world.fail(`task ${task.id} was never inserted`);
      this.#put(task);
    }
    for (const attempt of endedAttempts(batch)) {
      if (!this.tasks.has(attempt.taskId)) this.#world.fail(`${keyOf(attempt)} has no task`);
      this.#assertIntegerTimes(
        keyOf(attempt),
        attempt.assignedAt,
        attempt.startedAt,
        attempt.endedAt,
      );
      this.attempts.set(keyOf(attempt), attempt);
    }
  }

  documents(collection: string): { readonly id: string; readonly body: unknown }[] {
    return [...this.#collection(collection)].map(([id, body]) => ({ id, body }));
  }

  services(): readonly ServiceRecord[] {
    // Only `Services` writes this collection.
    return [...this.#collection('services').values()] as ServiceRecord[];
  }

  /** Returns the id of the node that has the volume, or undefined if the volume does not exist. */
  volumeNode(name: string): string | undefined {
    // Only `Volumes` writes this collection.
    return (this.#collection('volumes').get(name) as VolumeRecord | undefined)?.nodeId;
  }

  #collection(name: string): Map<string, unknown> {
    const documents = this.#collections.get(name) ?? new Map<string, unknown>();
    this.#collections.set(name, documents);
    return documents;
  }

  /** Returns all non-terminal tasks, oldest first. */
  activeTasks(): TaskRecord[] {
    const tasks: TaskRecord[] = [];
    for (const id of this.#active) {
      const task = this.tasks.get(id);
      if (task) tasks.push({ ...task });
    }
    return tasks;
  }

  get activeCount(): number {
    return this.#active.size;
  }

  /** Whether a task other than a replica is active. */
  get hasBatchTasks(): boolean {
    return this.#active.values().some((id) => this.tasks.get(id)?.spec.lifetime !== 'service');
  }

  #put(task: TaskRecord): void {
    this.#assertIntegerTimes(task.id, task.notBefore, task.startedAt, task.endedAt);
    const { id, attempt, state, nodeId } = task;
    this.#world.note('controller', `stored: ${id}/${attempt} ${state} ${nodeId ?? ''}`);
    this.tasks.set(task.id, task);
    if (isTerminal(task.state)) this.#active.delete(task.id);
    else this.#active.add(task.id);
  }

  #assertIntegerTimes(subject: string, ...times: readonly (number | null)[]): void {
    for (const time of times) {
      if (time !== null && !Number.isSafeInteger(time)) {
        this.#world.fail(`${subject} has the non-integer time ${time}, which cannot be stored`);
      }
    }
  }
}

export interface AttemptKey {
  readonly taskId: string;
  readonly attempt: number;
}

export function keyOf({ taskId, attempt }: AttemptKey): string {
  return `${taskId}/${attempt}`;
}
