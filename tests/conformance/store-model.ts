/** Reference model of the store, for model-based property tests. */

import type { AttemptRecord, AuditRecord, TaskRecord } from '../../src/domain/tasks/records.ts';
import { isTerminal } from '../../src/domain/tasks/states.ts';
import type { Retention, Store, Write } from '../../src/platform/store/ports.ts';

/** The oracle of the property test: the expected contents of a store, in plain arrays and maps. */
export class StoreModel {
  tasks: TaskRecord[] = [];
  attempts: AttemptRecord[] = [];
  audit: AuditRecord[] = [];
  documents = new Map<string, unknown>();

  /** Applies the writes atomically. Returns false, and changes nothing, if any write is invalid. */
  commit(writes: readonly Write[]): boolean {
    const { tasks, attempts, audit, documents } = this;
    const before = structuredClone({ tasks, attempts, audit, documents });
    const applied = writes.every((write) => this.#apply(structuredClone(write)));
    if (!applied) Object.assign(this, before);
    return applied;
  }

  /** Deletes everything beyond the retention limits. */
  prune(retention: Retention): void {
    const finished = this.tasks
      .filter((task) => isTerminal(task.state))
      .toSorted((a, b) => (a.endedAt ?? a.createdAt) - (b.endedAt ?? b.createdAt));
    const expired = finished.slice(0, Math.max(0, finished.length - retention.finishedTasksMax));
    const ids = new Set(expired.map(({ id }) => id));
    this.tasks = this.tasks.filter(({ id }) => !ids.has(id));
    this.attempts = this.attempts.filter(({ taskId }) => !ids.has(taskId));
    this.audit = this.audit.slice(Math.max(0, this.audit.length - retention.auditMax));
  }

  #apply(write: Write): boolean {
    switch (write.kind) {
      case 'task.insert':
        if (this.tasks.some(({ id }) => id === write.task.id)) return false;
        this.tasks.push(write.task);
        return true;
      case 'task.update': {
        const index = this.tasks.findIndex(({ id }) => id === write.task.id);
        const before = this.tasks[index];
        if (before === undefined) return false;
        const { id, owner, spec, priority, createdAt, group } = before;
        this.tasks[index] = { ...write.task, id, owner, spec, priority, createdAt, group };
        return true;
      }
      case 'task.delete': {
        const task = this.tasks.find(({ id }) => id === write.id);
        if (task === undefined || !isTerminal(task.state)) return false;
        this.tasks = this.tasks.filter(({ id }) => id !== write.id);
        this.attempts = this.attempts.filter(({ taskId }) => taskId !== write.id);
        return true;
      }
      case 'attempt.put': {
        const { taskId, attempt } = write.attempt;
        if (!this.tasks.some(({ id }) => id === taskId)) return false;
        this.attempts = this.attempts.filter((a) => a.taskId !== taskId || a.attempt !== attempt);
        this.attempts.push(write.attempt);
        return true;
      }
      case 'document.put':
        this.documents.set(JSON.stringify([write.collection, write.id]), write.body);
        return true;
      case 'document.delete':
        this.documents.delete(JSON.stringify([write.collection, write.id]));
        return true;
      case 'audit.append':
        this.audit.push(write.audit);
        return true;
    }
  }
}

/** Reads the entire contents of a store, in a form comparable with `contentOfModel`. */
export async function contentOf(store: Store): Promise<unknown> {
  const all = { offset: 0, limit: 100_000, order: 'oldest', isCounted: true } as const;
  const { items: tasks, total } = await store.tasks({}, all);
  const attempts = await Promise.all(tasks.map(({ id }) => store.attempts(id)));
  const documents = await Promise.all(collections.map((name) => store.documents(name)));
  return {
    tasks,
    total,
    active: await store.activeTasks(),
    counts: await store.taskCounts(),
    attempts: attempts.flat(),
    documents,
    audit: (await store.audit(all)).items,
  };
}

/** Returns the model's contents in the same form as `contentOf`. */
export function contentOfModel(model: StoreModel): unknown {
  const counts: Record<string, number> = {};
  for (const { state } of model.tasks) counts[state] = (counts[state] ?? 0) + 1;
  return {
    tasks: model.tasks,
    total: model.tasks.length,
    active: model.tasks.filter(({ state }) => !isTerminal(state)),
    counts,
    attempts: model.tasks.flatMap(({ id }) =>
      model.attempts.filter((a) => a.taskId === id).toSorted((a, b) => a.attempt - b.attempt),
    ),
    documents: collections.map((collection) => documentsOf(model, collection)),
    audit: model.audit,
  };
}

/** The collections that the property test writes to. */
export const collections = ['nodes', 'api_keys', 'array-marks'] as const;

function documentsOf(model: StoreModel, collection: string) {
  return [...model.documents]
    .map(([key, body]) => ({ key: JSON.parse(key) as [string, string], body })) // Key format: see `#apply`.
    .filter(({ key }) => key[0] === collection)
    .map(({ key, body }) => ({ id: key[1], body }))
    .toSorted((a, b) => Buffer.compare(Buffer.from(a.id), Buffer.from(b.id)));
}
