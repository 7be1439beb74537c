/** Deletes the old runs of schedules, so that a frequent schedule does not fill the store and its backups. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { resultBlobsOf } from '../../../domain/tasks/results.ts';
import { isTerminal } from '../../../domain/tasks/states.ts';
import type { Store } from '../../../platform/store/ports.ts';
import type { ScheduleProgress } from '../schedules/model.ts';

/** Tasks per query and per commit. The number is small because a single record can be 1 MB. */
const pageSize = 100;

interface ScheduleHistoryDeps {
  readonly store: Pick<Store, 'tasks' | 'commit'>;
  /** By schedule id. */
  progress(this: void): ReadonlyMap<string, ScheduleProgress>;
  /** The hashes of all files in the blob store. */
  storedFiles(this: void): Promise<ReadonlySet<string>>;
  checkpointFiles(this: void, taskId: string): readonly { readonly sha256: string }[];
  /** See `Pipelines.dependencies`. */
  dependencies(this: void): ReadonlySet<string>;
}

/**
 * Applies `taskLimits.scheduleRunsMax`. Usage is stored apart from the tasks, so its totals do not
 * change.
 */
export class ScheduleHistory {
  readonly #deps: ScheduleHistoryDeps;
  /** The progress at the last round. A schedule that has not run since then is skipped. */
  #pruned: ReadonlyMap<string, ScheduleProgress> = new Map();

  constructor(deps: ScheduleHistoryDeps) {
    this.#deps = deps;
  }

  async prune(): Promise<void> {
    let stored: Promise<ReadonlySet<string>> | undefined;
    const storedFiles = () => (stored ??= this.#deps.storedFiles());
    const progress = this.#deps.progress();
    for (const [id, { runs, failedTaskId }] of progress)
      if (runs > taskLimits.scheduleRunsMax && runs !== this.#pruned.get(id)?.runs)
        await this.#pruneSchedule(id, failedTaskId, storedFiles);
    this.#pruned = progress;
  }

  /**
   * @param failedTaskId The failure that the schedule reports. With overlapping runs, it may not be the
   * newest.
   */
  async #pruneSchedule(
    scheduleId: string,
    failedTaskId: string | undefined,
    storedFiles: () => Promise<ReadonlySet<string>>,
  ): Promise<void> {
    const { store, checkpointFiles } = this.#deps;
    const idAt = async (offset: number, states: readonly TaskRecord['state'][] = []) =>
      (await store.tasks({ scheduleId, states }, { offset, limit: 1 })).items[0]?.id;
    // The cursor is always a run that stays, because a deleted one would end the list.
    let after = await idAt(taskLimits.scheduleRunsMax - 1);
    const notable = [
      await idAt(0, ['completed']),
      await idAt(0, ['failed', 'timeout']),
      failedTaskId,
    ];
    while (after !== undefined) {
      const { items } = await store.tasks({ scheduleId }, { offset: 0, limit: pageSize, after });
      const filesOf = ({ id, outcome }: TaskRecord) => [
        ...resultBlobsOf(outcome),
        ...checkpointFiles(id),
      ];
      const stored = items.some((it) => filesOf(it).length > 0) ? await storedFiles() : undefined;
      const dependencies = this.#deps.dependencies();
      const stays = (run: TaskRecord) =>
        !isTerminal(run.state) ||
        notable.includes(run.id) ||
        dependencies.has(run.id) ||
        filesOf(run).some(({ sha256 }) => stored?.has(sha256));
      const expired = items.filter((it) => !stays(it));
      after = items.length < pageSize ? undefined : (items.findLast(stays)?.id ?? after);
      if (expired.length > 0)
        await store.commit(expired.map(({ id }) => ({ kind: 'task.delete', id })));
    }
  }
}
