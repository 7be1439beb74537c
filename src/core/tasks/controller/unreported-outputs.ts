/** Tracks the files that running tasks have stored. No record refers to them until the task's result does. */

/** Ended tasks are forgotten when the number of tasks has doubled, and is at least this. */
const tasksMin = 1000;

export class UnreportedOutputs {
  /** Earlier uploads are not known. In wall-clock ms. */
  readonly since: number;
  readonly #isActive: (taskId: string) => boolean;
  readonly #byTask = new Map<string, Set<string>>();
  #tasksMax = tasksMin;

  constructor(since: number, isActive: (taskId: string) => boolean) {
    this.since = since;
    this.#isActive = isActive;
  }

  add(taskId: string, sha256: string): void {
    if (this.#byTask.size >= this.#tasksMax) this.#forgetEnded();
    this.#byTask.set(taskId, (this.#byTask.get(taskId) ?? new Set<string>()).add(sha256));
  }

  hashes(): ReadonlySet<string> {
    this.#forgetEnded();
    return new Set(this.#byTask.values().flatMap((hashes) => hashes));
  }

  #forgetEnded(): void {
    for (const id of this.#byTask.keys()) if (!this.#isActive(id)) this.#byTask.delete(id);
    this.#tasksMax = Math.max(tasksMin, 2 * this.#byTask.size);
  }
}
