/** Builders of complete, distinct records for store tests. */

import type { CollectionName } from '../../../domain/cluster/collection-names.ts';
import {
  type AttemptRecord,
  type AuditRecord,
  newTask as submitted,
  type TaskRecord,
} from '../../../domain/tasks/records.ts';
import { makeTaskId } from '../../../lib/ids.ts';
import type { Write } from '../ports.ts';

const firstDayMs = Date.UTC(2026, 0, 1);

export function taskId(n: number): string {
  return makeTaskId(firstDayMs + n, n & 0xfffff, 7);
}

export function newTask(n: number, changes: Partial<TaskRecord> = {}): TaskRecord {
  const spec = { command: ['echo', String(n)] };
  const about = {
    id: taskId(n),
    owner: 'local',
    ownerId: 'local/0',
    spec,
    priority: 2,
    createdAt: firstDayMs + n,
  };
  return { ...submitted(about), ...changes };
}

/** Returns a task with every field set, as after a successful retry. */
export function finishedTask(n: number, changes: Partial<TaskRecord> = {}): TaskRecord {
  return newTask(n, {
    state: 'completed',
    reason: 'done',
    cancelReason: 'asked by local',
    attempt: 2,
    nodeId: 'nas',
    retries: 1,
    losses: 3,
    notBefore: firstDayMs + n + 5,
    assignedAt: firstDayMs + n + 9,
    assignedRole: 'admin',
    givenBack: 1,
    bundle: 'b.1',
    startedAt: firstDayMs + n + 10,
    endedAt: firstDayMs + n + 20,
    outcome: {
      exit_code: 0,
      execution_ms: 10.5,
      isolation_level: 2,
      stdout: { size_bytes: 3, tail_base64: 'YWJj' },
      stderr: { size_bytes: 0, tail_base64: '' },
      outputs: [{ path: 'out/a', sha256: 'a'.repeat(64), size_bytes: 1 }],
      usage: { cpu_ms: 4, memory_peak_bytes: 5 },
    },
    ...changes,
  });
}

export function newAttempt(
  task: number,
  attempt: number,
  changes: Partial<AttemptRecord> = {},
): AttemptRecord {
  return {
    taskId: taskId(task),
    attempt,
    nodeId: 'nas',
    state: 'failed',
    reason: null,
    assignedAt: firstDayMs + attempt,
    startedAt: null,
    endedAt: firstDayMs + attempt + 9,
    outcome: { exit_code: 1, execution_ms: 9 },
    ...changes,
  };
}

export function newAudit(n: number, changes: Partial<AuditRecord> = {}): AuditRecord {
  return {
    at: firstDayMs + n,
    actor: 'local',
    action: 'task.submit',
    subject: taskId(n),
    source: '127.0.0.1',
    result: 'ok',
    details: null,
    ...changes,
  };
}

export function insert(task: TaskRecord): Write {
  return { kind: 'task.insert', task };
}

export function update(task: TaskRecord): Write {
  return { kind: 'task.update', task };
}

export function put(collection: CollectionName, id: string, body: unknown): Write {
  return { kind: 'document.put', collection, id, body };
}
