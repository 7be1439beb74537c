/** Tracks the CPUs, memory and GPUs that the attempts on one worker have reserved. */

import type { Resources } from '../../../domain/nodes/resources.ts';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import {
  addResources,
  noResources,
  subtractResources,
} from '../../scheduler/placement/candidate.ts';
import type { Demand } from '../../scheduler/placement/demand.ts';
import {
  type GpuReservation,
  GpuReservations,
} from '../../scheduler/placement/gpu-reservations.ts';

/** The attempts of a bundle share one reservation of CPUs and memory, until the last of them has ended. */
export class Reservations {
  #reserved: Resources = noResources;
  /** The number of attempts in each bundle that have not ended. */
  readonly #bundles = new Map<string, number>();
  readonly #gpus = new GpuReservations();

  reserve(assignment: Assignment, demand: Demand): void {
    if (this.#countInBundle(assignment, 1) === 1)
      this.#reserved = addResources(this.#reserved, demand.resources);
    this.#gpus.reserve(assignment.taskId, gpuReservation(assignment, demand));
  }

  release(assignment: Assignment, demand: Demand): void {
    if (this.#countInBundle(assignment, -1) <= 0)
      this.#reserved = subtractResources(this.#reserved, demand.resources);
    this.#gpus.release(assignment.taskId);
  }

  /** Returns why the assignment does not fit beside the current reservations, or null if it fits. */
  shortage(assignment: Assignment, demand: Demand, capacity: Resources): string | null {
    const { gpus = [] } = assignment;
    const isReserved = this.#bundles.has(assignment.bundle);
    const total = isReserved ? noResources : addResources(this.#reserved, demand.resources);
    if (total.milliCpus > capacity.milliCpus) return 'not enough free CPUs';
    if (total.memoryBytes > capacity.memoryBytes) return 'not enough free memory';
    if (gpus.length < (demand.gpus?.count ?? 0)) return 'too few GPUs were assigned';
    if (this.#gpus.conflictsWith(gpuReservation(assignment, demand)))
      return 'the assigned GPUs are in use';
    return null;
  }

  /** Returns the new number of attempts in the bundle, or `change` for an attempt without one. */
  #countInBundle({ bundle }: Assignment, change: 1 | -1): number {
    if (bundle === undefined) return change;
    const count = (this.#bundles.get(bundle) ?? 0) + change;
    if (count > 0) this.#bundles.set(bundle, count);
    else this.#bundles.delete(bundle);
    return count;
  }
}

function gpuReservation({ gpus = [] }: Assignment, demand: Demand): GpuReservation {
  return { uuids: gpus, memoryBytes: demand.gpus?.memoryBytes ?? null };
}
