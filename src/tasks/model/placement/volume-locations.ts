interface VolumePlace {
  readonly nodeId: string;
  /** Who uses it; null: nobody. */
  taskId: string | null;
}

/**
 * On which node each volume is, and which task uses it: one at a time, since two databases on the same files
 * would destroy them. A volume is wherever the first task that names it is placed.
 */
export class VolumePlaces {
  readonly #places = new Map<string, VolumePlace>();

  put(name: string, nodeId: string): void {
    this.#places.set(name, { nodeId, taskId: null });
  }

  delete(name: string): void {
    this.#places.delete(name);
  }

  /** The first of them that is on another node. */
  elsewhere(nodeId: string, names: readonly string[]): string | undefined {
    return names.find((name) => (this.#places.get(name)?.nodeId ?? nodeId) !== nodeId);
  }

  /** The first of them that a task uses. */
  inUse(names: readonly string[]): { readonly name: string; readonly taskId: string } | undefined {
    for (const name of names) {
      const taskId = this.#places.get(name)?.taskId ?? null;
      if (taskId !== null) return { name, taskId };
    }
    return undefined;
  }

  /** A node holds a task that uses these. */
  hold(taskId: string, names: readonly string[], nodeId: string): void {
    for (const name of names) {
      const place = this.#places.get(name);
      if (place) place.taskId = taskId;
      else this.#places.set(name, { nodeId, taskId });
    }
  }

  release(taskId: string, names: readonly string[]): void {
    for (const name of names) {
      const place = this.#places.get(name);
      if (place?.taskId === taskId) place.taskId = null;
    }
  }
}
