/**
 * Tracks the tasks with results that exist only on their node. The node keeps such results until this index
 * no longer has their task.
 */
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { resultsOf, type TaskResult } from '../../../domain/tasks/results.ts';
import { isTerminal } from '../../../domain/tasks/states.ts';
import type { Store, Write } from '../../../platform/store/ports.ts';

/** A document has the id of a task, and the id of its node as the body. */
const collection = 'only_copies';
/** Tasks per query. The number is small because a single record can be 1 MB. */
const pageSize = 100;

interface Deps {
  readonly store: Pick<Store, 'commit' | 'documents' | 'tasksOf'>;
  /** Whether the node is still a member of the cluster. */
  hasNode(nodeId: string): boolean;
  /** See `FetchedOutputs.unfetchedOf`. */
  unfetchedOf(task: TaskRecord): Promise<readonly TaskResult[]>;
}

interface AttemptRef {
  readonly task_id: string;
  readonly attempt: number;
}

export interface OnlyCopy {
  readonly task: TaskRecord;
  readonly result: TaskResult;
}

export class OnlyCopies {
  readonly #deps: Deps;
  readonly #nodeIds = new Map<string, string>();

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    for (const { id, body } of await this.#deps.store.documents(collection))
      this.#nodeIds.set(id, String(body));
  }

  /** Returns the writes that add the ended tasks to the index, for the commit that stores their results. */
  entriesFor(tasks: readonly TaskRecord[]): readonly Write[] {
    return tasks.flatMap(({ id, state, nodeId, outcome }): Write[] => {
      if (!isTerminal(state) || nodeId === null || !outcome?.only_on_node) return [];
      if (resultsOf(outcome).every(({ home }) => home !== 'node')) return [];
      this.#nodeIds.set(id, nodeId);
      return [{ kind: 'document.put', collection, id, body: nodeId }];
    });
  }

  has(taskId: string): boolean {
    const nodeId = this.#nodeIds.get(taskId);
    return nodeId !== undefined && this.#deps.hasNode(nodeId);
  }

  /** The ids of the tasks, by the id of their node. */
  byNode(): ReadonlyMap<string, readonly string[]> {
    const ids = this.#nodeIds.keys().filter((id) => this.has(id));
    return Map.groupBy(ids, (id) => this.#nodeIds.get(id) ?? '');
  }

  /** Resolves with the only copies of these tasks, and removes the tasks that have none from the index. */
  async refresh(taskIds: readonly string[]): Promise<readonly OnlyCopy[]> {
    const { store, unfetchedOf } = this.#deps;
    const indexed = taskIds.filter((id) => this.#nodeIds.has(id));
    const copies: OnlyCopy[] = [];
    for (let at = 0; at < indexed.length; at += pageSize) {
      const page = indexed.slice(at, at + pageSize);
      const obsolete = new Set(page);
      for (const task of await store.tasksOf(page)) {
        const onNode = (await unfetchedOf(task)).filter(({ home }) => home === 'node');
        copies.push(...onNode.map((result) => ({ task, result })));
        // The commit of an indexed task's result may still be in progress.
        if (onNode.length > 0 || !isTerminal(task.state)) obsolete.delete(task.id);
      }
      if (obsolete.size === 0) continue;
      await store.commit([...obsolete].map((id) => ({ kind: 'document.delete', collection, id })));
      for (const id of obsolete) this.#nodeIds.delete(id);
    }
    return copies;
  }

  /** Resolves with those of a node's attempts whose files it no longer has to keep. */
  async released(attempts: readonly AttemptRef[], nodeId: string): Promise<AttemptRef[]> {
    const needed = new Set<string>();
    for (let at = 0; at < attempts.length; at += pageSize) {
      const ids = attempts.slice(at, at + pageSize).map(({ task_id: id }) => id);
      await this.refresh(ids);
      for (const task of await this.#deps.store.tasksOf(ids))
        if (task.nodeId === nodeId && (!isTerminal(task.state) || this.has(task.id)))
          needed.add(`${task.id}.${task.attempt}`);
    }
    return attempts.filter(({ task_id: id, attempt }) => !needed.has(`${id}.${attempt}`));
  }
}
