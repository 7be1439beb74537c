/** Submits multi-node jobs in the simulation, and checks their invariants. */

import type { ArrayTerms } from '../../src/core/scheduler/active-task.ts';
import type { Batch } from '../../src/core/scheduler/outbox.ts';
import { arrayTerms } from '../../src/core/scheduler/testing/cluster.ts';
import type {
  NewGroupTask,
  ReconcileResult,
  Reconciler,
} from '../../src/core/tasks/controller/reconciler.ts';
import type { TaskRecord } from '../../src/domain/tasks/records.ts';
import type { TaskSpec } from '../../src/domain/tasks/spec.ts';
import { isTerminal } from '../../src/domain/tasks/states.ts';
import type { Moment } from '../../src/domain/tasks/timing.ts';
import { admitted } from '../../src/domain/testing.ts';
import type { Step } from '../../src/platform/store/controller/collection.ts';
import type { SimStore, TaskChanges } from './store.ts';
import type { World } from './world.ts';

/** Creates the ranks of multi-node jobs. Unlike a job array, it can give each rank a different command. */
export class GangSubmitter implements Reconciler {
  readonly #ranks: NewGroupTask[] = [];
  /** By job id. */
  readonly #taskIds = new Map<string, string[]>();

  /** Returns a list that receives the ids of the ranks in the next turn of the commit loop. */
  add(id: string, specs: readonly TaskSpec[]): readonly string[] {
    for (const [index, spec] of specs.entries()) {
      const group = { kind: 'array', id, generation: 0, index } as const;
      this.#ranks.push({ owner: 'local', spec: admitted(spec), group });
    }
    const taskIds: string[] = [];
    this.#taskIds.set(id, taskIds);
    return taskIds;
  }

  /** The ids of plain job arrays begin with `a`. */
  termsOf(id: string): ArrayTerms | undefined {
    return id.startsWith('a') ? arrayTerms(id) : undefined;
  }

  reconcile(): ReconcileResult {
    return { start: this.#ranks.splice(0), stop: [], steps: [] };
  }

  stepsForBatch(_at: Moment, { inserts }: Batch): readonly Step[] {
    for (const { id, group } of inserts) this.#taskIds.get(group?.id ?? '')?.push(id);
    return [];
  }

  wakeAt(): number {
    return Number.POSITIVE_INFINITY;
  }
}

/**
 * Checks the state that each changed job will have in the store. Call it before the batch is applied.
 * @param isCancelRequested Whether a client has cancelled a rank of the job with this id.
 */
export function checkGangs(
  world: World,
  store: SimStore,
  { inserts, updates }: TaskChanges,
  isCancelRequested: (jobId: string) => boolean,
): void {
  const changed = [...inserts, ...updates].filter(({ spec }) => spec.nodes !== undefined);
  for (const [id, own] of Map.groupBy(changed, ({ group }) => group?.id ?? '')) {
    const stored = store.activeTasks().filter(({ group }) => group?.id === id);
    const ranks = [...new Map([...stored, ...own].map((task) => [task.id, task])).values()];
    const fail = (problem: string) =>
      world.fail(
        `${id} ${problem}: ${ranks.map((it) => `${it.id}/${it.attempt} ${it.state}`).join()}`,
      );
    const distinct = (of: (task: TaskRecord) => unknown) => new Set(ranks.map(of)).size;
    const count = (...states: string[]) => ranks.filter((it) => states.includes(it.state)).length;
    if (ranks.length !== own[0]?.spec.nodes) fail('lacks a rank');
    if (distinct(({ attempt }) => attempt) > 1) fail('was assigned in part');
    if (distinct(({ retries }) => retries) > 1) fail('was retried in part');
    if (distinct(({ state }) => isTerminal(state)) > 1) fail('has ended in part');
    if (distinct(({ id: task, nodeId }) => nodeId ?? task) < ranks.length)
      fail('has two ranks on one node');
    if (count('queued') > 0 && count('assigned', 'running') > 0) fail('is queued in part');
    if (count('failed', 'timeout') > 1) fail('has several failed ranks');
    if (count('cancelled') > 0 && count('failed', 'timeout') === 0 && !isCancelRequested(id))
      fail('is cancelled without a cause');
  }
}
