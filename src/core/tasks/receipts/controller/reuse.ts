/**
 * Finds earlier results for tasks with `reuse`.
 *
 * An index in the store maps the hash of `reuseIdentity` to the last task that completed with it. An
 * entry is only a hint: the task, its receipt and its files are checked before a result is reused.
 */
import { createHash } from 'node:crypto';
import type { NodeRecord } from '../../../../domain/nodes/node-record.ts';
import type { TaskRecord } from '../../../../domain/tasks/records.ts';
import { isWhollyStored, resultBlobsOf } from '../../../../domain/tasks/results.ts';
import { toMusterError } from '../../../../lib/errors.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { Log } from '../../../../lib/ports/log.ts';
import type { Store, Write } from '../../../../platform/store/ports.ts';
import { isTrustedFor } from '../../../scheduler/placement/trust.ts';
import { reuseIdentity, reuseObstacle } from '../model/reuse.ts';
import { verifiedEnvelope } from './signature.ts';

const collection = 'reusable_results';
const pruneIntervalMs = 6 * 3600_000;
/** Tasks per query when pruning. The number is small because a single record can be 1 MB. */
const pageSize = 100;
const concurrentLookups = 8;

export interface ReuseDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly log: Log;
  accountOf(owner: string): string;
  nodeOf(nodeId: string | null): NodeRecord | undefined;
  /** Resolves with undefined if the file is not stored. Marks it as recently used. */
  fileSize(sha256: string): Promise<number | undefined>;
  /** See `Pipelines.digest`. */
  receivedSha256(spec: TaskRecord['spec']): Promise<string>;
  /** When the node's programs last changed, on its own clock. 0 if it is offline or does not report that. */
  softwareChangedAt(nodeId: string): Promise<number>;
  /** Receives the result of a lookup; see `Queue.finishLookup`. */
  onLookup(taskId: string, earlier: TaskRecord | null): void;
}

export class Reuse {
  readonly #deps: ReuseDeps;
  readonly #waiting = new Set<Readonly<TaskRecord>>();
  readonly #softwareTimes = new Map<string, Promise<number>>();
  #lookupCount = 0;
  #cancelPrune: () => void = () => {};
  #isStopped = true;

  constructor(deps: ReuseDeps) {
    this.#deps = deps;
  }

  start(): void {
    this.#isStopped = false;
    this.#schedulePrune();
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelPrune();
  }

  /** Starts the lookups for these tasks. `onLookup` is called once for each. */
  lookUp(tasks: readonly Readonly<TaskRecord>[]): void {
    if (tasks.length > 0) this.#softwareTimes.clear();
    for (const task of tasks) this.#waiting.add(task);
    while (this.#waiting.size > 0 && this.#lookupCount < concurrentLookups) void this.#work();
  }

  /** Returns the index entries for those of the tasks whose results can be reused. */
  entriesFor(tasks: readonly TaskRecord[]): readonly Write[] {
    return (
      tasks
        .filter(({ state, outcome }) => state === 'completed' && outcome?.receipt !== undefined)
        // Skip a job array's element that lacks `reuse`, because it received variables that are not in
        // its spec.
        .filter(
          ({ spec, group }) => spec.reuse || (group?.index === undefined && !reuseObstacle(spec)),
        )
        .map((task) => ({ kind: 'document.put', collection, id: this.#keyOf(task), body: task.id }))
    );
  }

  /** Never rejects. If a lookup fails, the task runs. */
  async #work(): Promise<void> {
    this.#lookupCount += 1;
    for (const task of this.#waiting) {
      this.#waiting.delete(task);
      if (this.#isStopped) continue;
      const earlier = await this.#find(task).catch((error: unknown) => {
        this.#warn('failed to look up a reusable result', error);
        return null;
      });
      this.#deps.onLookup(task.id, earlier);
    }
    this.#lookupCount -= 1;
  }

  async #find(task: Readonly<TaskRecord>): Promise<TaskRecord | null> {
    const { store, nodeOf, fileSize } = this.#deps;
    const key = this.#keyOf(
      task,
      task.spec.task_inputs?.length ? await this.#deps.receivedSha256(task.spec) : undefined,
    );
    const id = await store.document(collection, key);
    const earlier = typeof id === 'string' ? await store.task(id) : undefined;
    if (earlier?.state !== 'completed' || this.#keyOf(earlier) !== key) return null;
    if (!isWhollyStored(earlier.outcome)) return null;
    // A node may have been removed or marked as untrusted because its results were wrong.
    const node = nodeOf(earlier.nodeId);
    if (node?.state !== 'active' || !isTrustedFor(node, task.spec)) return null;
    if (verifiedEnvelope(earlier, node) === null) return null;
    const usesNodePrograms = task.spec.image === undefined;
    const startedAt = earlier.outcome?.receipt?.started_at ?? 0;
    if (usesNodePrograms && (await this.#softwareChangedAt(node.id)) > startedAt) return null;
    for (const { sha256 } of resultBlobsOf(earlier.outcome))
      if ((await fileSize(sha256)) === undefined) return null;
    return earlier;
  }

  /** Requests the time once for all lookups that are waiting, which can be thousands. */
  #softwareChangedAt(nodeId: string): Promise<number> {
    const time = this.#softwareTimes.get(nodeId) ?? this.#deps.softwareChangedAt(nodeId);
    this.#softwareTimes.set(nodeId, time);
    return time;
  }

  #keyOf(
    { owner, spec, outcome }: Readonly<TaskRecord>,
    receivedSha256 = outcome?.receipt?.received_sha256,
  ): string {
    const identity = reuseIdentity(this.#deps.accountOf(owner), spec, receivedSha256);
    return createHash('sha256').update(identity).digest('hex');
  }

  #schedulePrune(): void {
    this.#cancelPrune = this.#deps.clock.after(pruneIntervalMs, () => {
      this.#schedulePrune();
      this.prune().catch((error: unknown) => this.#warn('failed to prune reusable results', error));
    });
  }

  /** Deletes the index entries of tasks that have left the history. */
  async prune(): Promise<void> {
    const { store } = this.#deps;
    const entries = await store.documents(collection);
    for (let start = 0; start < entries.length; start += pageSize) {
      const page = entries.slice(start, start + pageSize);
      const tasks = await store.tasksOf(page.map(({ body }) => String(body)));
      const obsolete = page.filter(({ body }) => !tasks.some(({ id }) => id === body));
      if (obsolete.length > 0)
        await store.commit(obsolete.map(({ id }) => ({ kind: 'document.delete', collection, id })));
    }
  }

  #warn(message: string, error: unknown): void {
    this.#deps.log.warn(message, { problem: toMusterError(error).message });
  }
}
