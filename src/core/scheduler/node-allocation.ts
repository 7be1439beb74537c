/** The tasks that are assigned to one node. */

import type { AttemptLoad } from '../../domain/nodes/inventory.ts';
import type { Resources } from '../../domain/nodes/resources.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { addResources, noResources, subtractResources } from './placement/candidate.ts';
import type { Demand } from './placement/demand.ts';

/** A measurement can miss the memory that a task has just taken, so the best of this many counts. */
const poolSamples = 6;

/** Counts the CPUs, memory, groups and caches of a node's tasks. */
export class NodeAllocation {
  /**
   * The tasks on this node, by id. The value is the time at which the assignment was sent, or null
   * once the node has accepted it.
   */
  readonly tasks = new Map<string, number | null>();
  /** The tasks that wait for the reservation of another task in their bundle. */
  readonly waiting = new Set<string>();
  /** The tasks that are replicas of a service. */
  readonly replicas = new Set<string>();
  reserved: Resources = noResources;
  /** Whether a task has been assigned to the node since this controller started. */
  hasHadTask = false;
  readonly groups = new Map<string, number>();
  /** Caches used on this node since the controller started, least recently used first. */
  readonly caches = new Set<string>();
  /** Reserved memory by task id. */
  readonly #memoryBytes = new Map<string, number>();
  /** The part of the reserved memory that was in use at the last measurement. */
  #memoryUsedBytes = 0;
  /** The memory that each task used at the last measurement, by its id. */
  #usedBytes = new Map<string, number>();
  /** The recent values of `memoryPoolBytes`, newest last. */
  #pools: readonly number[] = [];
  /** The last job to end here, with the wall-clock time. */
  lastEnd = { taskId: '', at: Number.NEGATIVE_INFINITY };

  /** The memory that other programs leave for tasks. Infinity until it has been measured. */
  get memoryPoolBytes(): number {
    return this.#pools.length === 0 ? Number.POSITIVE_INFINITY : Math.max(...this.#pools);
  }

  usedBytesOf(taskId: string): number | undefined {
    return this.#usedBytes.get(taskId);
  }

  /** The memory that tasks have reserved but do not use yet. */
  get unusedMemoryBytes(): number {
    return this.reserved.memoryBytes - this.#memoryUsedBytes;
  }

  hold(taskId: string, demand: Demand, sentMs: number | null): void {
    this.tasks.set(taskId, sentMs);
    this.hasHadTask = true;
    this.#memoryBytes.set(taskId, demand.resources.memoryBytes);
    this.#countGroup(demand, 1);
    this.#touchCaches(demand);
    if (!this.waiting.has(taskId)) this.reserved = addResources(this.reserved, demand.resources);
  }

  /** Returns false if the node did not hold the task. */
  release(taskId: string, demand: Demand): boolean {
    if (!this.tasks.delete(taskId)) return false;
    this.replicas.delete(taskId);
    this.#memoryBytes.delete(taskId);
    this.#usedBytes.delete(taskId);
    this.#countGroup(demand, -1);
    if (!this.waiting.delete(taskId))
      this.reserved = subtractResources(this.reserved, demand.resources);
    return true;
  }

  recordLoads(attempts: readonly AttemptLoad[], availableBytes?: number): void {
    const measured = attempts.flatMap(({ task_id: id, memory_bytes: bytes }) =>
      bytes === undefined ? [] : [[id, bytes] as const],
    );
    this.#usedBytes = new Map(measured);
    if (availableBytes !== undefined) {
      const poolBytes = measured.reduce((sum, [, bytes]) => sum + bytes, availableBytes);
      // The tasks that have not been measured yet hold an unknown part of the rest.
      if (measured.length === attempts.length || poolBytes > this.memoryPoolBytes)
        this.#pools = [...this.#pools, poolBytes].slice(-poolSamples);
    }
    this.#memoryUsedBytes = attempts.reduce((sum, { task_id: taskId, memory_bytes: bytes = 0 }) => {
      return sum + Math.min(bytes, this.#memoryBytes.get(taskId) ?? 0);
    }, 0);
  }

  #touchCaches({ caches }: Demand): void {
    if (caches.length === 0) return;
    for (const name of caches) {
      this.caches.delete(name);
      this.caches.add(name);
    }
    for (const name of this.caches) {
      if (this.caches.size <= taskLimits.trackedCachesMax) return;
      this.caches.delete(name);
    }
  }

  #countGroup({ group }: Demand, change: number): void {
    if (group === null) return;
    const count = (this.groups.get(group) ?? 0) + change;
    if (count > 0) this.groups.set(group, count);
    else this.groups.delete(group);
  }
}
