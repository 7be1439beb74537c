/** Tracks the location and current user of each volume, for placement. */

interface VolumeLocation {
  readonly nodeId: string;
  /** The task that is using the volume, or null if it is free. */
  taskId: string | null;
}

/**
 * Records each volume's node and the task that uses it. Only one task may use a volume at a time,
 * because two databases on the same files would corrupt them. A volume is created on the node where
 * the first task that names it is placed.
 */
export class VolumeLocations {
  readonly #locations = new Map<string, VolumeLocation>();
  readonly #created = new Set<string>();

  put(name: string, nodeId: string): void {
    this.#locations.set(name, { nodeId, taskId: null });
  }

  delete(name: string): void {
    this.#locations.delete(name);
    this.#created.delete(name);
  }

  /** Records that the volume's node has created its directory. */
  markCreated(name: string): void {
    this.#created.add(name);
  }

  /** Returns those of the volumes whose directories have been created. */
  created(names: readonly string[]): readonly string[] {
    return names.filter((name) => this.#created.has(name));
  }

  /** Returns the first of the volumes that is on a different node. */
  findOnOtherNode(nodeId: string, names: readonly string[]): string | undefined {
    return names.find((name) => (this.#locations.get(name)?.nodeId ?? nodeId) !== nodeId);
  }

  /** Returns the first of the volumes that is in use, and the task that is using it. */
  inUse(names: readonly string[]): { readonly name: string; readonly taskId: string } | undefined {
    for (const name of names) {
      const taskId = this.#locations.get(name)?.taskId ?? null;
      if (taskId !== null) return { name, taskId };
    }
    return undefined;
  }

  /** Marks the volumes as used by a task. A new volume is located on the task's node. */
  hold(taskId: string, names: readonly string[], nodeId: string): void {
    for (const name of names) {
      const location = this.#locations.get(name);
      if (location) location.taskId = taskId;
      else this.#locations.set(name, { nodeId, taskId });
    }
  }

  release(taskId: string, names: readonly string[]): void {
    for (const name of names) {
      const location = this.#locations.get(name);
      if (location?.taskId === taskId) location.taskId = null;
    }
  }
}
