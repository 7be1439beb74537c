import { commandText } from '../../lib/command-text.ts';
import { type AttemptOutcome, withoutTails } from './outcome.ts';
import type { TaskSpec } from './spec.ts';
import type { AttemptState, TaskState } from './states.ts';

/** What a task is a part of: something that decides which tasks there should be. */
export interface TaskGroup {
  readonly id: string;
  /** Grows with each change of what the group is to run. */
  readonly generation: number;
  /** Which element of an array it is: `MUSTER_INDEX`. Absent: the group is a service. */
  readonly index?: number;
}

/** One task as the store keeps it. Times are wall-clock milliseconds since 1970. */
export interface TaskRecord {
  readonly id: string;
  readonly owner: string;
  readonly spec: TaskSpec;
  /** 1 low … 4 urgent. */
  readonly priority: number;
  readonly createdAt: number;
  /** Null: a person has submitted it. */
  readonly group: TaskGroup | null;
  state: TaskState;
  /** Why it is in this state, for people. */
  reason: string | null;
  /** Set when a cancel was asked for and the attempt has not ended yet: who asked, for people. */
  cancelReason: string | null;
  /** Number of the current or last attempt: the fencing epoch. 0 before the first. */
  attempt: number;
  /** Node of the current or last attempt. */
  nodeId: string | null;
  /** Attempts that ended as failed or timeout and were retried. */
  retries: number;
  /** Attempts that ended as lost or rejected. */
  losses: number;
  /** Not to be placed before this time (its start, or a back-off); null when ready. */
  notBefore: number | null;
  /** When the current or last attempt was given to its node. */
  assignedAt: number | null;
  startedAt: number | null;
  endedAt: number | null;
  /** Set once the task is terminal, or between attempts from the last one. */
  outcome: AttemptOutcome | null;
  /** Of an element of an array that has ended: its place among those, from 1. */
  rank: number | null;
}

/** A task as it is at its submission. */
export function newTask(
  about: Pick<TaskRecord, 'id' | 'owner' | 'spec' | 'priority' | 'createdAt'> & {
    readonly group?: TaskGroup;
  },
): TaskRecord {
  const { after = {}, start_at: startAt } = about.spec;
  const isAfter = Object.keys(after).length > 0;
  const notBefore = startAt === undefined ? null : Date.parse(startAt);
  const isWaiting = isAfter || (notBefore ?? 0) > about.createdAt;
  return {
    group: null,
    ...about,
    state: isWaiting ? 'pending' : 'queued',
    // What it runs after, the dispatcher knows by name.
    reason: isWaiting && !isAfter ? `it starts at ${startAt}` : null,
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

/** One ended attempt: history. The facts of the current one and of `completingAttempt` stand in its task. */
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
 * The attempt by which a task was completed; null: it was not. The task says all of it, so that it has no
 * record of its own: for most tasks that is a quarter of what would be stored.
 */
export function completingAttempt(task: TaskRecord): AttemptRecord | null {
  const { id: taskId, state, attempt, nodeId, reason, startedAt, endedAt, outcome } = task;
  if (state !== 'completed' || nodeId === null || endedAt === null) return null;
  const assignedAt = task.assignedAt ?? task.createdAt;
  const facts = outcome && withoutTails(outcome);
  return { taskId, attempt, nodeId, state, reason, assignedAt, startedAt, endedAt, outcome: facts };
}

/** One line of the append-only audit log. */
export interface AuditRecord {
  readonly at: number;
  /** Who: `local`, `key:ci`, `node:nas`. */
  readonly actor: string;
  /** Verb, e.g. `node.approve`. */
  readonly action: string;
  /** What it was done to. */
  readonly subject: string;
  /** Address it came from, or `local`. */
  readonly source: string;
  readonly result: 'ok' | 'denied' | 'failed';
  readonly details: string | null;
}

/** Characters of a command that tell it from others. */
const lengthMax = 100;

/** What people call a task: its name, else the beginning of its command. */
export function taskTitle({ name, command, image }: TaskSpec): string {
  const title = name ?? (commandText(command) || (image ?? ''));
  return title.length > lengthMax ? `${title.slice(0, lengthMax)}…` : title;
}

/** Why it is in its state, in the words of its reason or, where there is none, by how its command ended. */
export function causeOf({ state, reason, outcome }: TaskRecord): string | null {
  if (reason !== null || state !== 'failed' || outcome === null) return reason;
  const { exit_code: code, signal } = outcome;
  if (code !== null) return `exit code ${code}`;
  return signal === undefined ? null : `ended by ${signal}`;
}
