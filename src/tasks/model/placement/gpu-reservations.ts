/** The GPUs that one task holds. */
export interface GpuReservation {
  readonly uuids: readonly string[];
  /** Of each of them; null: it has them for itself. */
  readonly memoryBytes: number | null;
}

export interface GpuHolder {
  readonly taskId: string;
  /** Null: it has the GPU for itself. */
  readonly memoryBytes: number | null;
}

/** Who holds which GPUs of one node. A GPU has one holder for itself, or any number that share it. */
export class GpuReservations {
  readonly #held = new Map<string, GpuReservation>();

  reserve(taskId: string, reservation: GpuReservation): void {
    if (reservation.uuids.length > 0) this.#held.set(taskId, reservation);
  }

  release(taskId: string): void {
    this.#held.delete(taskId);
  }

  /** UUIDs of what the task holds. */
  of(taskId: string): readonly string[] {
    return this.#held.get(taskId)?.uuids ?? [];
  }

  /** The tasks that hold the GPU. */
  holdersOf(uuid: string): readonly GpuHolder[] {
    return [...this.#held]
      .filter(([, { uuids }]) => uuids.includes(uuid))
      .map(([taskId, { memoryBytes }]) => ({ taskId, memoryBytes }));
  }

  /** Does nobody hold the GPU? */
  isFree(uuid: string): boolean {
    return !this.#held.values().some(({ uuids }) => uuids.includes(uuid));
  }

  /** Could somebody who shares use it: is nobody there who has it for himself? */
  isShareable(uuid: string): boolean {
    return this.holdersOf(uuid).every(({ memoryBytes }) => memoryBytes !== null);
  }

  /** Would this reservation take what others hold? */
  conflictsWith({ uuids, memoryBytes }: GpuReservation): boolean {
    return uuids.some((uuid) =>
      memoryBytes === null ? !this.isFree(uuid) : !this.isShareable(uuid),
    );
  }
}
