/** The simulated controller's durable store. */
import type { AttemptRecord, TaskRecord } from '../../src/tasks/model/records.ts';
import type { Batch } from '../../src/tasks/model/scheduler/outbox.ts';
import { isTerminal } from '../../src/tasks/model/states.ts';
import { endedAttempts } from '../../src/tasks/testing/cluster.ts';
import type { World } from './world.ts';

/** A stored cluster member. */
export interface StoredMember {
  readonly id: string;
  readonly name: string;
  readonly draining: boolean;
}

/**
 * An in-memory store that survives every simulated fault. It rejects the writes that the real
 * storage engines reject.
 */
export class SimStore {
  readonly tasks = new Map<string, TaskRecord>();
  readonly attempts = new Map<string, AttemptRecord>();
  readonly members = new Map<string, StoredMember>();
  readonly #active = new Set<string>();
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  apply(batch: Batch): void {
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

  /** Returns all non-terminal tasks, oldest first. */
  activeTasks(): TaskRecord[] {
    const tasks: TaskRecord[] = [];
    for (const id of this.#active) {
      const task = this.tasks.get(id);
      if (task) tasks.push({ ...task });
    }
    return tasks.sort((a, b) => (a.id < b.id ? -1 : 1));
  }

  get activeCount(): number {
    return this.#active.size;
  }

  #put(task: TaskRecord): void {
    this.#assertIntegerTimes(task.id, task.notBefore, task.startedAt, task.endedAt);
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
