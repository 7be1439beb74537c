/** Tracks which tasks have reserved which GPUs of a node. */

/** The GPUs that one task holds. */
export interface GpuReservation {
  readonly uuids: readonly string[];
  /** Memory reserved on each GPU, or null for exclusive use. */
  readonly memoryBytes: number | null;
  /** See `GpuDemand.isPacked`. */
  readonly isPacked?: boolean | undefined;
  /** What a packed task is known to need. No later reservation may count on that memory. */
  readonly expectedBytes?: number;
  readonly isService?: boolean;
}

export type PackedGpus = Pick<GpuReservation, 'uuids' | 'expectedBytes'>;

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
  readonly #withCompany = new Set<string>();

  reserve(taskId: string, reservation: GpuReservation): void {
    if (reservation.uuids.length === 0) return;
    for (const [otherId, { uuids, isService }] of this.#held) {
      if (otherId === taskId || !uuids.some((uuid) => reservation.uuids.includes(uuid))) continue;
      if (!isService) this.#withCompany.add(taskId);
      if (!reservation.isService) this.#withCompany.add(otherId);
    }
    this.#held.set(taskId, reservation);
  }

  /** Whether another job has held one of the task's GPUs at any time. Services do not count. */
  hadCompany(taskId: string): boolean {
    return this.#withCompany.has(taskId);
  }

  expectedBytesOf(taskId: string): number {
    return this.#held.get(taskId)?.expectedBytes ?? 0;
  }

  get hasPacked(): boolean {
    return this.#held.values().some(({ isPacked }) => isPacked);
  }

  release(taskId: string): void {
    this.#held.delete(taskId);
    this.#withCompany.delete(taskId);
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
