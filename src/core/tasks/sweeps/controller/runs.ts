/** Reads the runs of job arrays. The ended ones stay in memory, so a repeated request reads only new ones. */

import { hash } from 'node:crypto';
import { figuresOf } from '../../../../domain/tasks/figures.ts';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../../../domain/tasks/records.ts';
import type { TaskSpec } from '../../../../domain/tasks/spec.ts';
import { elementId } from '../../../../lib/ids.ts';
import { KeyedSlots } from '../../../../lib/slots.ts';
import type { Store } from '../../../../platform/store/ports.ts';
import type { DispatcherView } from '../../../scheduler/view.ts';
import type { JobArrays } from '../../arrays/controller/arrays.ts';
import { type ArrayRecord, positionOfIndex, valuesOf } from '../../arrays/model/array.ts';
import { sweepLimits } from '../limits.ts';
import { parametersFor } from '../model/parameters.ts';
import type { Run } from '../model/table.ts';

export interface RunsDeps {
  readonly store: Pick<Store, 'elements' | 'tasks'>;
  readonly dispatcher: Pick<DispatcherView, 'tasksInGroup'>;
  readonly arrays: Pick<JobArrays, 'streams'>;
  nameOfNode(this: void, id: string): string;
}

interface Ended {
  /** By index. */
  readonly runs: Map<number, Run>;
  /** The rank of the last task that was read. */
  rank: number;
  /** The number of tasks that were read, including those that a retry has replaced. */
  count: number;
}

/** Tasks per query. A single record can take 1 MiB. */
const pageSize = taskLimits.pageSizeMax;
const codeLength = 7;

/** Identifies the files that all items get, and the image. Null if there are none. */
function codeOf({
  sync,
  inputs = [],
  input_directories: directories = [],
  image,
}: TaskSpec): string | null {
  const parts = [
    ...(sync?.archives ?? []).map(({ sha256 }) => sha256),
    ...directories.flatMap(({ path, archives }) =>
      archives.map(({ sha256 }) => `${path} ${sha256}`),
    ),
    ...inputs.map(({ path, sha256 }) => `${path} ${sha256}`),
    ...(image === undefined ? [] : [image]),
  ];
  return parts.length === 0
    ? null
    : hash('sha256', parts.toSorted().join('\0')).slice(0, codeLength);
}

export class Runs {
  readonly #deps: RunsDeps;
  /** By the id of the job array, least recently used first. */
  readonly #ended = new Map<string, Ended>();
  readonly #locks = new KeyedSlots(1);

  constructor(deps: RunsDeps) {
    this.#deps = deps;
  }

  /** Resolves with the latest run of each item, in index order. */
  async of(array: ArrayRecord): Promise<readonly Run[]> {
    using _ = await this.#locks.take(array.id);
    // Read the active tasks first. One that ends during the queries is then in either list.
    const tasks = this.#deps.dispatcher.tasksInGroup(array.id).map(({ record }) => record);
    const active = await this.#runsOf(array, tasks);
    const { runs } = await this.#readEnded(array);
    const latest = new Map(runs);
    for (const run of active)
      if (runs.get(run.index)?.taskId !== run.taskId) latest.set(run.index, run);
    return [...latest.values()].sort((a, b) => a.index - b.index);
  }

  async #readEnded(array: ArrayRecord): Promise<Ended> {
    const { store } = this.#deps;
    const known = this.#ended.get(array.id);
    this.#ended.delete(array.id);
    const ended = known ?? { runs: new Map(), rank: 0, count: 0 };
    for (let isFull = true; isFull;) {
      const tasks = await store.elements(array.id, {
        by: 'rank',
        after: ended.rank,
        limit: pageSize,
      });
      for (const run of await this.#runsOf(array, tasks)) ended.runs.set(run.index, run);
      ended.rank = tasks.at(-1)?.rank ?? ended.rank;
      ended.count += tasks.length;
      isFull = tasks.length === pageSize;
    }
    if (known) {
      const { total = 0 } = await store.tasks(
        { group: array.id },
        { offset: 0, limit: 1, isCounted: true },
      );
      // Tasks have been removed or pruned.
      if (total < ended.count) return await this.#readEnded(array);
    }
    this.#ended.set(array.id, ended);
    this.#evict();
    return ended;
  }

  #evict(): void {
    let count = this.#ended.values().reduce((sum, { runs }) => sum + runs.size + 1, 0);
    for (const [id, { runs }] of this.#ended) {
      if (count <= sweepLimits.cachedRowsMax) return;
      this.#ended.delete(id);
      count -= runs.size + 1;
    }
  }

  async #runsOf(array: ArrayRecord, tasks: readonly TaskRecord[]): Promise<readonly Run[]> {
    if (tasks.length === 0) return [];
    const { arrays, nameOfNode } = this.#deps;
    const positionOf = ({ group }: TaskRecord): number => positionOfIndex(array, group?.index ?? 0);
    const items = await arrays.streams.itemsAt(
      array,
      tasks.map(positionOf).sort((a, b) => a - b),
    );
    const parametersOf = parametersFor(array.spec.command);
    const common = new Set(array.spec.inputs?.map(({ path }) => path));
    const code = codeOf(array.spec);
    return tasks.map((task) => {
      const { spec, outcome, nodeId } = task;
      const index = task.group?.index ?? 0;
      const values = valuesOf(items.get(positionOf(task)));
      const ended = task.endedAt === null ? null : outcome;
      return {
        id: elementId(array.id, index),
        taskId: task.id,
        index,
        parameters: values.length > 0 ? parametersOf(values) : [['index', String(index)]],
        figures: ended?.stdout && figuresOf(ended.stdout),
        state: task.state,
        node: nodeId === null ? null : nameOfNode(nodeId),
        durationMs: ended && Math.round(ended.execution_ms),
        usage: ended?.usage,
        gpuCount: spec.resources?.gpus ?? Number(ended?.usage?.gpu_utilization !== undefined),
        isReused: ended?.reused_from !== undefined,
        // A retry can have replaced some of the files.
        code:
          task.group?.generation === array.repeats
            ? code
            : codeOf({
                ...array.spec,
                inputs: spec.inputs?.filter(({ path }) => common.has(path)) ?? [],
              }),
      };
    });
  }
}
