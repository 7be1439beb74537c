/** Converts task and attempt records to their API views. */

import { timedSpec } from '../../../domain/tasks/assignment.ts';
import { type AttemptOutcome, attemptReasonCodes } from '../../../domain/tasks/outcome.ts';
import type { AttemptRecord, TaskRecord } from '../../../domain/tasks/records.ts';
import { submittedCommand } from '../../../domain/tasks/slurm-command.ts';
import { type VolumeMount, withoutControllerFields } from '../../../domain/tasks/spec.ts';
import { definedFields, pick } from '../../../lib/pick.ts';
import { isoTime, isoTimeOrNull } from '../../../lib/wall-time.ts';
import type { Estimate } from '../../scheduler/placement/run-history.ts';
import type { AttemptView, EstimateView, TaskView } from '../api/tasks.ts';
import { type ProgramReport, programEndedReason, programOf } from '../programs/model.ts';

const priorityNames = ['normal', 'low', 'normal', 'high', 'urgent'] as const;

/** Returns the name of the node with this id, or null if the node is no longer known. */
export type NodeNames = (nodeId: string | null) => string | null;

/** The view in lists and in the response to a submission. */
export function taskView(task: TaskRecord, nodeNames: NodeNames): TaskView {
  const { spec, outcome } = task;
  const timeoutMs = task.endedAt === null ? timedSpec(task).timeout_ms : undefined;
  const array = task.group?.index === undefined ? null : task.group.id;
  return {
    id: task.id,
    name: spec.name ?? null,
    state: task.state,
    reason: task.reason,
    owner: task.owner,
    priority: priorityNames[task.priority] ?? 'normal',
    driver: spec.driver ?? 'exec',
    command: submittedCommand(spec),
    ...definedFields({ image: spec.image }),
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
    ...(task.state === 'failed' && reasonCodeOf(outcome)),
    ...(timeoutMs !== undefined && { timeout_ms: timeoutMs }),
    ...filesOf(outcome),
    ...(outcome?.packages && { installed_packages: outcome.packages }),
    ...(outcome?.batch && { batch: outcome.batch }),
    usage: outcome?.usage ?? null,
    array,
    index: task.group?.index ?? null,
    is_replica: task.group !== null && spec.lifetime === 'service',
    stdout_bytes: outcome?.stdout?.size_bytes ?? 0,
    stderr_bytes: outcome?.stderr?.size_bytes ?? 0,
    ...(outcome?.reused_from && { reused_from: outcome.reused_from.task_id }),
  };
}

function filesOf(outcome: AttemptOutcome | null) {
  const { outputs = [], lacks_outputs: isMissing = false } = outcome ?? {};
  const details = [
    'output_metadata',
    'only_on_node',
    'undeclared_files',
    'changed_files',
    'opened_paths',
    'is_untrusted',
  ] as const;
  return { outputs, outputs_missing: isMissing, ...(outcome && pick(outcome, details)) };
}

/** The fields that present a function worker as a part of its program. Empty for any other task. */
export function workerFields(
  task: TaskRecord,
  report: ProgramReport | undefined,
): Partial<Pick<TaskView, 'program' | 'command'>> {
  const id = programOf(task);
  if (id === undefined) return {};
  const { MUSTER_WORKER: source, MUSTER_WORKER_FUNCTION: first = '' } = task.spec.env ?? {};
  const wasDisconnected = (task.cancelReason ?? task.reason) === programEndedReason;
  return {
    // The command only starts an interpreter with the source in this variable.
    ...(source !== undefined && { command: [report?.function || first || 'functions'] }),
    program: {
      id,
      ...(report && { calls: pick(report, ['calls_done', 'calls_total']) }),
      ...(wasDisconnected && { was_disconnected: true }),
    },
  };
}

/** The fields of a task that every viewer may see. */
const summaryFields = [
  'id',
  'name',
  'state',
  'owner',
  'priority',
  'driver',
  'node',
  'node_id',
  'attempt',
  'retries',
  'exit_code',
  'signal',
  'created_at',
  'started_at',
  'ended_at',
  'execution_ms',
  'isolation_level',
  'usage',
  'array',
  'index',
  'is_replica',
] as const;

/** The view for a caller who may not read the task. A reason can quote the task's output. */
export function taskSummary(task: TaskView): TaskView {
  return {
    ...pick(task, summaryFields),
    ...(task.program && { program: { id: task.program.id } }),
    reason: null,
    command: [],
    outputs: [],
    outputs_missing: false,
    stdout_bytes: 0,
    stderr_bytes: 0,
    is_summary: true,
  };
}

/** The detailed view, which adds the spec and all attempts. */
export function taskDetailView(
  task: TaskRecord,
  attempts: readonly AttemptRecord[],
  nodeNames: NodeNames,
): TaskView {
  return {
    ...taskView(task, nodeNames),
    has_receipt: (task.outcome?.receipt ?? task.outcome?.reused_from) !== undefined,
    request_id: task.origin?.requestId ?? null,
    trace_id: (task.origin?.span ?? task.origin?.parent)?.traceId ?? null,
    spec: withoutControllerFields(task.spec),
    attempts: attempts.map((attempt) => attemptView(attempt, nodeNames)),
  };
}

/** @param ranMs How long the task has been running, or null if it is not running. */
export function estimateView(estimate: Estimate, ranMs: number | null): EstimateView {
  const { runs, runMs, memoryPeakBytes, suggestedMemoryBytes } = estimate;
  return {
    runs,
    run_ms: runMs,
    remaining_ms: ranMs !== null && ranMs < runMs ? runMs - ranMs : null,
    memory_peak_bytes: memoryPeakBytes,
    suggested_memory_bytes: suggestedMemoryBytes,
  };
}

/** The placeholder for a redacted value. */
const redacted = '***';

/**
 * Redacts environment variable values, which may hold credentials, and file hashes, because anyone
 * who knows a hash can read the file by using it as an input of their own task.
 */
export function withoutSecrets(task: TaskView): TaskView {
  const { spec } = task;
  if (spec === undefined) return task;
  return { ...task, spec: specWithoutSecrets(spec) };
}

type SpecView = NonNullable<TaskView['spec']>;

export function specWithoutSecrets(spec: SpecView): SpecView {
  const { env, inputs, input_directories: directories, sync, files, volumes } = spec;
  const names = Object.keys(env ?? {});
  return {
    ...spec,
    ...(env && { env: Object.fromEntries(names.map((name) => [name, redacted])) }),
    ...(inputs && { inputs: inputs.map(withoutHash) }),
    ...(directories && { input_directories: directories.map(withoutHashes) }),
    ...(sync && { sync: withoutHashes(sync) }),
    ...(files && { files: files.map(withoutHash) }),
    ...(Array.isArray(volumes) && {
      volumes: volumes.map((mount: VolumeMount) => ({
        ...mount,
        ...(mount.seed && { seed: mount.seed.map(withoutHash) }),
      })),
    }),
  };
}

function withoutHashes<Tree extends NonNullable<SpecView['sync']>>(tree: Tree): Tree {
  const { archives, times } = tree;
  return {
    ...tree,
    archives: archives.map(withoutHash),
    ...(times && { times: withoutHash(times) }),
  };
}

function withoutHash<File>(file: File): File {
  return { ...file, sha256: redacted };
}

/** A newer node can report a code that this version does not know. */
function reasonCodeOf(outcome: AttemptOutcome | null): Pick<AttemptView, 'reason_code'> {
  const code = attemptReasonCodes.find((known) => known === outcome?.reason_code);
  return code ? { reason_code: code } : {};
}

function attemptView(attempt: AttemptRecord, nodeNames: NodeNames): AttemptView {
  return {
    attempt: attempt.attempt,
    state: attempt.state,
    node: nodeNames(attempt.nodeId),
    node_id: attempt.nodeId,
    reason: attempt.reason,
    ...reasonCodeOf(attempt.outcome),
    exit_code: attempt.outcome?.exit_code ?? null,
    signal: attempt.outcome?.signal ?? null,
    assigned_at: isoTime(attempt.assignedAt),
    started_at: isoTimeOrNull(attempt.startedAt),
    ended_at: isoTimeOrNull(attempt.endedAt),
  };
}
