import { isoTime, isoTimeOrNull } from '../../lib/wall-time.ts';
import type { AttemptView, TaskView } from '../api/tasks.ts';
import type { AttemptRecord, TaskRecord } from '../model/records.ts';

const priorityNames = ['normal', 'low', 'normal', 'high', 'urgent'] as const;

/** The name of a node by its id; null when it is not known any more. */
export type NodeNames = (nodeId: string) => string | null;

/** The brief view: what lists and the answer to a submission show. */
export function taskView(task: TaskRecord, nodeNames: NodeNames): TaskView {
  const { spec, outcome } = task;
  return {
    id: task.id,
    name: spec.name ?? null,
    state: task.state,
    reason: task.reason,
    owner: task.owner,
    priority: priorityNames[task.priority] ?? 'normal',
    driver: spec.driver ?? 'exec',
    command: spec.command,
    node: task.nodeId === null ? null : nodeNames(task.nodeId),
    node_id: task.nodeId,
    attempt: task.attempt,
    retries: task.retries,
    exit_code: outcome?.exit_code ?? null,
    signal: outcome?.signal ?? null,
    created_at: isoTime(task.createdAt),
    started_at: isoTimeOrNull(task.startedAt),
    ended_at: isoTimeOrNull(task.endedAt),
    execution_ms: outcome?.execution_ms ?? null,
    isolation_level: outcome?.isolation_level ?? null,
    outputs: outcome?.outputs ?? [],
    lacks_outputs: outcome?.lacks_outputs ?? false,
    usage: outcome?.usage ?? null,
    group: task.group?.index === undefined ? null : task.group.id,
    index: task.group?.index ?? null,
    stdout_bytes: outcome?.stdout?.size_bytes ?? 0,
    stderr_bytes: outcome?.stderr?.size_bytes ?? 0,
  };
}

/** The whole view: with what was asked for and every attempt. */
export function taskDetailView(
  task: TaskRecord,
  attempts: readonly AttemptRecord[],
  nodeNames: NodeNames,
): TaskView {
  return {
    ...taskView(task, nodeNames),
    spec: task.spec,
    attempts: attempts.map((attempt) => attemptView(attempt, nodeNames)),
  };
}

/** What stands in the place of a value that is nobody else's business. */
const hidden = '***';

/**
 * Without the values of its variables: passwords and keys travel in them. And without the hashes of its
 * inputs: who knows one can have the file, as the input of a task of their own.
 */
export function withoutSecrets(task: TaskView): TaskView {
  const { spec } = task;
  if (spec === undefined) return task;
  return { ...task, spec: specWithoutSecrets(spec) };
}

type SpecView = NonNullable<TaskView['spec']>;

export function specWithoutSecrets(spec: SpecView): SpecView {
  const { env, inputs } = spec;
  const names = Object.keys(env ?? {});
  return {
    ...spec,
    ...(env && { env: Object.fromEntries(names.map((name) => [name, hidden])) }),
    ...(inputs && { inputs: inputs.map((input) => ({ ...input, sha256: hidden })) }),
  };
}

function attemptView(attempt: AttemptRecord, nodeNames: NodeNames): AttemptView {
  return {
    attempt: attempt.attempt,
    state: attempt.state,
    node: nodeNames(attempt.nodeId),
    node_id: attempt.nodeId,
    reason: attempt.reason,
    exit_code: attempt.outcome?.exit_code ?? null,
    signal: attempt.outcome?.signal ?? null,
    assigned_at: isoTime(attempt.assignedAt),
    started_at: isoTimeOrNull(attempt.startedAt),
    ended_at: isoTimeOrNull(attempt.endedAt),
  };
}
