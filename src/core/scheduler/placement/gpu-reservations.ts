/** Tracks which tasks have reserved which GPUs of a node. */

/** The GPUs that one task holds. */
export interface GpuReservation {
  readonly uuids: readonly string[];
  /** Memory reserved on each GPU, or null for exclusive use. */
  readonly memoryBytes: number | null;
}

export interface GpuHolder {
  readonly taskId: string;
  /** Null if the task has exclusive use of the GPU. */
  readonly memoryBytes: number | null;
}

/**
 * The GPU reservations of one node. A GPU has either one exclusive holder or any number of sharers.
 */
export class GpuReservations {
  readonly #held = new Map<string, GpuReservation>();

  reserve(taskId: string, reservation: GpuReservation): void {
    if (reservation.uuids.length > 0) this.#held.set(taskId, reservation);
  }

  release(taskId: string): void {
    this.#held.delete(taskId);
  }

  entries(): Iterable<readonly [taskId: string, reservation: GpuReservation]> {
    return this.#held;
  }

  /** Returns the UUIDs of the GPUs that the task holds. */
  of(taskId: string): readonly string[] {
    return this.#held.get(taskId)?.uuids ?? [];
  }

  /** The tasks that hold the GPU. */
  holdersOf(uuid: string | null | undefined): readonly GpuHolder[] {
    return [...this.#held]
      .filter(([, { uuids }]) => uuids.includes(uuid))
      .map(([taskId, { memoryBytes }]) => ({ taskId, memoryBytes }));
  }

  /** Whether no task holds the GPU. */
  isFree(uuid: string): boolean {
    return !this.#held.values().some(({ uuids }) => uuids.includes(uuid));
  }

  /** Whether the GPU has no exclusive holder. */
  isShareable(uuid: string): boolean {
    return this.holdersOf(uuid).every(({ memoryBytes }) => memoryBytes !== null);
  }

  /** Whether this reservation conflicts with an existing one. */
  conflictsWith({ uuids, memoryBytes }: GpuReservation): boolean {
    return uuids.some((uuid) =>
      memoryBytes === null ? !this.isFree(uuid) : !this.isShareable(uuid),
    );
  }
}
