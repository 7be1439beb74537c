/** The stored records of tasks, attempts and audit log entries. */

import { commandText } from '../../lib/command-text.ts';
import type { Owned } from '../../lib/principals.ts';
import type { ApiRole } from '../roles.ts';
import type { TaskOrigin } from './origin.ts';
import { type AttemptOutcome, withoutTails } from './outcome.ts';
import { coordinatorCommand, taskSpecOf } from './share-batch.ts';
import type { TaskSpec } from './spec.ts';
import type { AttemptState, TaskState } from './states.ts';

/** The kinds of object that create tasks. */
export type GroupKind = 'array' | 'schedule' | 'service';

/** The job array, schedule or service that created a task. */
export interface TaskGroup {
  readonly kind: GroupKind;
  readonly id: string;
  /** Incremented whenever the group's definition changes. */
  readonly generation: number;
  /** The element's index in a job array (`MUSTER_INDEX`). Absent for other groups. */
  readonly index?: number;
}

/** A stored task. Times are wall-clock milliseconds since 1970. */
export interface TaskRecord extends Owned {
  readonly id: string;
  readonly spec: TaskSpec;
  /** From 1 (low) to 4 (urgent). */
  readonly priority: number;
  /** Null if the task was submitted directly. */
  readonly group: TaskGroup | null;
  readonly origin?: TaskOrigin;
  /** Replaces `spec.timeout_ms`. It is stored apart from the record, and only while the task is active. */
  extendedTimeoutMs?: number;
  state: TaskState;
  /** Human-readable reason for the current state. */
  reason: string | null;
  /** Human-readable reason for a requested cancellation. The attempt may still be stopping. */
  cancelReason: string | null;
  /**
   * Number of the current or last attempt, or 0 before the first. Reports from nodes include this
   * number, so that a late report about an earlier attempt can be ignored (a fencing token).
   */
  attempt: number;
  /** Node of the current or last attempt. */
  nodeId: string | null;
  /** Attempts that ended as failed or timeout and were retried. */
  retries: number;
  /** Attempts that ended as lost or rejected. */
  losses: number;
  /** Earliest time for placement (`start_at` or a retry backoff), or null if the task is ready. */
  notBefore: number | null;
  /** When the current or last attempt was assigned to its node. */
  assignedAt: number | null;
  /** The role with which that attempt was assigned. The owner's role may have changed since. */
  assignedRole?: ApiRole;
  /** Attempts that waited in a bundle and were given back without having started. Absent means none. */
  givenBack?: number;
  /** The bundle of the latest attempt, if it had other tasks. */
  bundle?: string;
  startedAt: number | null;
  endedAt: number | null;
  /** Outcome of the last attempt that ended, or null if none has. */
  outcome: AttemptOutcome | null;
  /**
   * For a task of a job array, the order in which it ended: 1 for the array's first task to end,
   * and so on. Null for other tasks and until the task ends.
   */
  rank: number | null;
}

/** Returns the record of a newly submitted task. */
export function newTask(
  fields: Pick<TaskRecord, keyof Owned | 'id' | 'spec' | 'priority' | 'origin'> & {
    readonly group?: TaskGroup;
  },
): TaskRecord {
  const { after = {}, start_at: startAt } = fields.spec;
  const hasDependencies = Object.keys(after).length > 0;
  const notBefore = startAt === undefined ? null : Date.parse(startAt);
  const isWaiting = hasDependencies || (notBefore ?? 0) > fields.createdAt;
  return {
    group: null,
    ...fields,
    spec: taskSpecOf(fields.spec),
    state: isWaiting ? 'pending' : 'queued',
    // A task with dependencies gets its status text later from the dispatcher, which knows the
    // names of the dependencies.
    reason: isWaiting && !hasDependencies ? `scheduled to start at ${startAt}` : null,
    cancelReason: null,
    attempt: 0,
    nodeId: null,
    retries: 0,
    losses: 0,
    notBefore: isWaiting ? notBefore : null,
    assignedAt: null,
    startedAt: null,
    endedAt: null,
    outcome: null,
    rank: null,
  };
}

/**
 * The history record of an ended attempt. The current attempt and the one that completed the task
 * (see `completingAttempt`) are described by the task record instead.
 */
export interface AttemptRecord {
  readonly taskId: string;
  readonly attempt: number;
  readonly nodeId: string;
  readonly state: AttemptState;
  readonly reason: string | null;
  readonly assignedAt: number;
  readonly startedAt: number | null;
  readonly endedAt: number;
  readonly outcome: AttemptOutcome | null;
}

/**
 * Returns the attempt that completed a task, or null if the task has not completed. This attempt is
 * derived from the task record and not stored, which saves a quarter of the storage for most tasks.
 */
export function completingAttempt(task: TaskRecord): AttemptRecord | null {
  const { id: taskId, state, attempt, nodeId, reason, startedAt, endedAt, outcome } = task;
  if (state !== 'completed' || nodeId === null || endedAt === null) return null;
  const assignedAt = task.assignedAt ?? task.createdAt;
  const summary = outcome && withoutTails(outcome);
  return {
    taskId,
    attempt,
    nodeId,
    state,
    reason,
    assignedAt,
    startedAt,
    endedAt,
    outcome: summary,
  };
}

/** Returns the spec as a node receives it: with all its variables, without start conditions or role. */
export function assignedSpec({ spec, group }: Pick<TaskRecord, 'spec' | 'group'>): TaskSpec {
  const { env = {}, after: _after, start_at: _startAt, role_max: _roleMax, ...others } = spec;
  // A coordinator reads its batch through the API.
  if (spec.coordinates)
    return { ...others, env, command: [...coordinatorCommand], coordinates: { command: [] } };
  // Omit the job array's variables with `reuse`, because a reusable result must depend only on the
  // spec.
  if (group?.index === undefined || spec.reuse) return { ...others, env };
  return { ...others, env: { ...env, MUSTER_GROUP: group.id, MUSTER_INDEX: String(group.index) } };
}

/**
 * Returns the name of the tasks that may share a sandbox with this attempt: those of one job array, between
 * two retries of that array. A task's second attempt gets its own sandbox, as does a result that is to be
 * verified.
 */
export function seriesOf({
  group,
  attempt,
  givenBack = 0,
  spec,
}: Pick<TaskRecord, 'group' | 'attempt' | 'givenBack' | 'spec'>): string | undefined {
  const isRetry = attempt - givenBack > 1;
  const needsOwn = spec.fresh_sandbox || (spec.verify ?? spec.nodes) !== undefined;
  if (group?.index === undefined || isRetry || needsOwn) return undefined;
  return group.generation > 0 ? `${group.id}.${group.generation}` : group.id;
}

/** One entry of the append-only audit log. */
export interface AuditRecord {
  readonly at: number;
  /** The caller, such as `root`, `user:anna`, `key:ci` or `node:nas`. */
  readonly actor: string;
  /** The operation, such as `node.approve`. */
  readonly action: string;
  /** The target of the operation. */
  readonly subject: string;
  /** The caller's address, or `local`. */
  readonly source: string;
  readonly result: 'ok' | 'denied' | 'failed';
  readonly details: string | null;
  /** Absent if no API request caused the entry. */
  readonly requestId?: string;
}

/** Maximum length of a title: enough characters to distinguish commands. */
const lengthMax = 100;

/** Returns a task's display name: its name, or else its command or image, truncated. */
export function taskTitle({ name, command, image }: TaskSpec): string {
  const title = name ?? (commandText(command) || (image ?? ''));
  return title.length > lengthMax ? `${title.slice(0, lengthMax)}…` : title;
}

/** Returns a display name that every viewer may see: the task's name, or else its program. */
export function publicTitle({ name, command }: TaskSpec): string {
  if (name !== undefined) return name;
  // A script can start with an assignment such as TOKEN=VALUE, which must not be shown.
  const [program = command[0] ?? 'container'] =
    /^[\w./+-]+(?=\s|$)/.exec(commandText(command)) ?? [];
  return program.slice(program.lastIndexOf('/') + 1).slice(0, lengthMax);
}

/** Returns the task's reason or, for a failed task that has none, its exit code or signal. */
export function causeOf({ state, reason, outcome }: TaskRecord): string | null {
  if (reason !== null || state !== 'failed' || outcome === null) return reason;
  const { exit_code: code, signal } = outcome;
  if (code !== null) return `exit code ${code}`;
  return signal === undefined ? null : `ended by ${signal}`;
}

/**
 * Whether the task waits for a new attempt, and the last one ended without a result. If that
 * attempt's node turns out to have it still, the controller adopts it again. That does not apply to a rank
 * of a multi-node job, whose peers have been stopped.
 */
export function isAdoptable({ state, attempt, outcome, spec }: Readonly<TaskRecord>): boolean {
  if (spec.nodes !== undefined) return false;
  return (state === 'queued' || state === 'pending') && attempt > 0 && outcome === null;
}

/** Returns the task's rank in its multi-node job. This is unrelated to the field `TaskRecord.rank`. */
export function rankOf({ group }: Readonly<TaskRecord>): number {
  return group?.index ?? 0;
}
