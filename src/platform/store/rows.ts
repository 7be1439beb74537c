/** Converts records to and from rows, for all store implementations. */

import type { AttemptOutcome } from '../../domain/tasks/outcome.ts';
import type {
  AttemptRecord,
  AuditRecord,
  TaskGroup,
  TaskRecord,
} from '../../domain/tasks/records.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { isTerminal } from '../../domain/tasks/states.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Retention, Write } from './ports.ts';

/**
 * A row is a flat list of cells in a fixed order. It shares nothing with the record, is cheap to
 * send to a thread, and has the same meaning in every store implementation. A new column goes at the end,
 * because the journal contains shorter rows during a rolling upgrade.
 */

export type Cell = string | number | null;
export type Row = readonly Cell[];

/**
 * An encoded write: its kind, followed by the cells in the order documented at `encodeWrite`. Only
 * SQLite's pruning creates `audit.delete`, whose cell is the entry's row number.
 */
export type EncodedWrite = readonly [Write['kind'] | 'audit.delete', ...Cell[]];

/** The task columns, in the order that queries select them and `decodeTask` reads them. */
export const taskColumns = [
  'id',
  'owner',
  'name',
  'priority',
  'created_at',
  'group_id',
  'generation',
  'element',
  'state',
  'reason',
  'cancel_reason',
  'attempt',
  'node_id',
  'retries',
  'losses',
  'not_before',
  'assigned_at',
  'started_at',
  'ended_at',
  'outcome',
  'finished_at',
  'rank',
  'assigned_role',
  'given_back',
  'bundle',
  'spec',
  'origin',
  'owner_id',
] as const;
export type TaskColumn = (typeof taskColumns)[number];

export const attemptColumns = [
  'task_id',
  'attempt',
  'node_id',
  'state',
  'reason',
  'assigned_at',
  'started_at',
  'ended_at',
  'outcome',
] as const;

export const auditColumns = [
  'at',
  'actor',
  'action',
  'subject',
  'source',
  'result',
  'details',
  'request_id',
] as const;

/**
 * Encodes a write. The cells for each kind are:
 * - `task.insert`: `taskColumns`
 * - `task.update`: id, then `taskColumns` from state to bundle
 * - `task.delete`: id
 * - `attempt.put`: `attemptColumns`
 * - `document.put`: collection, id, body
 * - `document.delete`: collection, id
 * - `audit.append`: `auditColumns`
 *
 * Throws INVALID_ARGUMENT for a key that is not valid text, a time or count that is not an integer,
 * or a body that cannot be serialised as JSON.
 */
export function encodeWrite(write: Write): EncodedWrite {
  switch (write.kind) {
    case 'task.insert':
      return [write.kind, ...encodeTask(write.task)];
    case 'task.update':
      return [write.kind, key(write.task.id), ...encodeProgress(write.task)];
    case 'task.delete':
      return [write.kind, key(write.id)];
    case 'attempt.put':
      return [write.kind, ...encodeAttempt(write.attempt)];
    case 'document.put':
      return [write.kind, key(write.collection), key(write.id), json(write.body)];
    case 'document.delete':
      return [write.kind, key(write.collection), key(write.id)];
    case 'audit.append':
      return [write.kind, ...encodeAudit(write.audit)];
  }
}

function encodeTask(task: TaskRecord): Cell[] {
  return [
    key(task.id),
    text(task.owner),
    task.spec.name === undefined ? null : text(task.spec.name),
    integer(task.priority),
    integer(task.createdAt),
    task.group === null ? null : key(task.group.id),
    task.group === null ? null : integer(task.group.generation),
    optionalInteger(task.group?.index ?? null),
    ...encodeProgress(task),
    json(task.spec),
    optionalJson(task.origin ?? null),
    text(task.ownerId),
  ];
}

/** Encodes the columns that an update replaces. */
function encodeProgress(task: TaskRecord): Cell[] {
  const finishedAt = isTerminal(task.state) ? (task.endedAt ?? task.createdAt) : null;
  return [
    task.state,
    optionalText(task.reason),
    optionalText(task.cancelReason),
    integer(task.attempt),
    optionalText(task.nodeId),
    integer(task.retries),
    integer(task.losses),
    optionalInteger(task.notBefore),
    optionalInteger(task.assignedAt),
    optionalInteger(task.startedAt),
    optionalInteger(task.endedAt),
    optionalJson(task.outcome),
    optionalInteger(finishedAt),
    optionalInteger(task.rank),
    task.assignedRole ?? null,
    optionalInteger(task.givenBack ?? null),
    task.bundle ?? null,
  ];
}

function encodeAttempt(attempt: AttemptRecord): Cell[] {
  return [
    key(attempt.taskId),
    integer(attempt.attempt),
    text(attempt.nodeId),
    attempt.state,
    optionalText(attempt.reason),
    integer(attempt.assignedAt),
    optionalInteger(attempt.startedAt),
    integer(attempt.endedAt),
    optionalJson(attempt.outcome),
  ];
}

function encodeAudit(audit: AuditRecord): Cell[] {
  return [
    integer(audit.at),
    text(audit.actor),
    text(audit.action),
    text(audit.subject),
    text(audit.source),
    audit.result,
    optionalText(audit.details),
    optionalText(audit.requestId ?? null),
  ];
}

// The casts below are safe because the encoders above wrote these rows.

type TaskRow = readonly [
  id: string,
  owner: string,
  name: string | null,
  priority: number,
  createdAt: number,
  groupId: string | null,
  generation: number | null,
  element: number | null,
  state: TaskRecord['state'],
  reason: string | null,
  cancelReason: string | null,
  attempt: number,
  nodeId: string | null,
  retries: number,
  losses: number,
  notBefore: number | null,
  assignedAt: number | null,
  startedAt: number | null,
  endedAt: number | null,
  outcome: string | null,
  finishedAt: number | null,
  rank: number | null,
  assignedRole: NonNullable<TaskRecord['assignedRole']> | null,
  givenBack: number | null,
  bundle: string | null,
  spec: string,
  origin: string | null,
  ownerId: string,
];

export function decodeTask(row: Row): TaskRecord {
  const [id, owner, , priority, createdAt, ...more] = row as TaskRow; // Written by `encodeTask`.
  const [groupId, generation, element, ...progress] = more;
  const [state, reason, cancelReason, attempt, nodeId, retries, losses, ...ends] = progress;
  const [notBefore, assignedAt, startedAt, endedAt, outcome, , rank, assignedRole, ...rest] = ends;
  const [givenBack, bundle, spec, origin, ownerId] = rest;
  return {
    id,
    owner,
    ownerId,
    spec: JSON.parse(spec) as TaskSpec, // Written by `encodeTask`.
    priority,
    createdAt,
    group: groupId === null ? null : groupOf(groupId, generation ?? 0, element),
    state,
    reason,
    cancelReason,
    attempt,
    nodeId,
    retries,
    losses,
    notBefore,
    assignedAt,
    startedAt,
    endedAt,
    outcome: decodeOutcome(outcome),
    rank,
    ...(assignedRole !== null && { assignedRole }),
    ...(givenBack !== null && { givenBack }),
    ...(bundle !== null && { bundle }),
    ...(origin !== null && { origin: JSON.parse(origin) as NonNullable<TaskRecord['origin']> }), // Written by `encodeTask`.
  };
}

/** Returns the first task rows, as `TaskPage.bytesMax` describes. It does not read the other rows. */
export function firstTaskRows(rows: Iterable<Row>, bytesMax = Number.POSITIVE_INFINITY): Row[] {
  const first: Row[] = [];
  let bytes = 0;
  for (const row of rows) {
    first.push(row);
    for (const column of largeColumns) bytes += String(row[column] ?? '').length;
    if (bytes >= bytesMax) break;
  }
  return first;
}

const largeColumns = [taskColumns.indexOf('spec'), taskColumns.indexOf('outcome')];

/** The kind is not stored. A schedule's id starts with `s`, and a service's id is hexadecimal. */
function groupOf(id: string, generation: number, element: number | null): TaskGroup {
  if (element !== null) return { kind: 'array', id, generation, index: element };
  return { kind: id.startsWith('s') ? 'schedule' : 'service', id, generation };
}

/** Returns an SQL condition that tests whether `groupOf` gives a row of `table` the kind `service`. */
export function replicaCondition(table: string, isReplica: boolean): string {
  const isService = `${table}.element is null and substr(coalesce(${table}.group_id, 's'), 1, 1) <> 's'`;
  return isReplica ? isService : `not (${isService})`;
}

type AttemptRow = readonly [
  taskId: string,
  attempt: number,
  nodeId: string,
  state: AttemptRecord['state'],
  reason: string | null,
  assignedAt: number,
  startedAt: number | null,
  endedAt: number,
  outcome: string | null,
];

export function decodeAttempt(row: Row): AttemptRecord {
  const [taskId, attempt, nodeId, state, reason, ...times] = row as AttemptRow; // From `encodeAttempt`.
  const [assignedAt, startedAt, endedAt, outcome] = times;
  return {
    taskId,
    attempt,
    nodeId,
    state,
    reason,
    assignedAt,
    startedAt,
    endedAt,
    outcome: decodeOutcome(outcome),
  };
}

/** The text that the `outcome` column contains if the task has an output file with this SHA-256. */
export function outputMarker(sha256: string): string {
  return `"sha256":${JSON.stringify(sha256)}`;
}

function decodeOutcome(outcome: string | null): AttemptOutcome | null {
  return outcome === null ? null : (JSON.parse(outcome) as AttemptOutcome); // Written by an encoder.
}

type AuditRow = readonly [
  at: number,
  actor: string,
  action: string,
  subject: string,
  source: string,
  result: AuditRecord['result'],
  details: string | null,
  requestId: string | null,
];

export function decodeAudit(row: Row): AuditRecord {
  const [at, actor, action, subject, source, result, details, requestId] = row as AuditRow; // From `encodeAudit`.
  return {
    at,
    actor,
    action,
    subject,
    source,
    result,
    details,
    ...(requestId !== null && { requestId }),
  };
}

export interface StoredDocument {
  readonly id: string;
  readonly body: unknown;
}

/** Decodes a row of id and body. */
export function decodeDocument([id, body]: Row): StoredDocument {
  return { id: String(id), body: JSON.parse(String(body)) };
}

/** Whether the text has no NUL or lone surrogate, which not every database can store. */
export function isStorable(value: string): boolean {
  return value.isWellFormed() && !value.includes('\0');
}

/** A key must round-trip exactly, so unstorable characters are rejected. */
function key(value: string): string {
  if (isStorable(value)) return value;
  throw new MusterError('INVALID_ARGUMENT', 'this name cannot be stored', {
    details: `${JSON.stringify(value)} contains a NUL character or a lone surrogate`,
    suggestion: 'use another name',
  });
}

/** In display text, unstorable characters are replaced by U+FFFD. */
function text(value: string): string {
  return isStorable(value) ? value : value.toWellFormed().replaceAll('\0', '\uFFFD');
}

function optionalText(value: string | null): string | null {
  return value === null ? null : text(value);
}

function integer(value: number): number {
  if (Number.isSafeInteger(value)) return value;
  throw new MusterError('INVALID_ARGUMENT', 'times and counts must be integers', {
    details: `got ${value}`,
  });
}

function optionalInteger(value: number | null): number | null {
  return value === null ? null : integer(value);
}

function json(value: unknown): string {
  const encoded = tryStringify(value);
  if (typeof encoded === 'string') return encoded;
  throw new MusterError('INVALID_ARGUMENT', 'the value cannot be serialised as JSON', {
    details: encoded === undefined ? `the value has type ${typeof value}` : encoded.message,
  });
}

/**
 * Calls `JSON.stringify`, which returns undefined for functions and symbols and throws on cycles.
 */
function tryStringify(value: unknown): string | undefined | Error {
  try {
    return JSON.stringify(value);
  } catch (error) {
    return error instanceof Error ? error : new TypeError(String(error));
  }
}

function optionalJson(value: unknown): string | null {
  return value === null ? null : json(value);
}

/** The limits of one table. See `Retention` in ports.ts. */
export interface RowBounds {
  readonly max: number;
  readonly perOwnerMin: number;
}

/** Returns the limits of the table of tasks, and the two parameters of the condition for a deletion. */
export function taskBoundsOf(retention: Retention) {
  const { finishedTasksMax, perOwnerMin = 0, keptIds = [] } = retention;
  const { finishedBefore = Number.MAX_SAFE_INTEGER } = retention;
  const bounds: RowBounds = { max: finishedTasksMax + keptIds.length, perOwnerMin };
  return { bounds, spared: [JSON.stringify(keptIds), Math.floor(finishedBefore)] as const };
}

/**
 * Returns how many of each owner's rows may be pruned from an oversized table. Each owner's newest
 * `perOwnerMin` rows are protected from the activity of other owners. With many owners, the protected
 * number is reduced so that the table can always shrink to `max`.
 * @param held The number of rows of each owner.
 */
export function evictableRows(
  held: ReadonlyMap<string, number>,
  { max, perOwnerMin }: RowBounds,
): Map<string, number> {
  const equalShare = Math.floor(max / Math.max(1, held.size));
  return new Map(
    [...held]
      .map(([owner, rows]) => [owner, rows - Math.min(perOwnerMin, equalShare)] as const)
      .filter(([, rows]) => rows > 0),
  );
}

/** Decrements the owner's count of prunable rows. Returns false if the owner has none left. */
export function takeEvictable(evictable: Map<string, number>, owner: string): boolean {
  const left = evictable.get(owner) ?? 0;
  if (left > 1) evictable.set(owner, left - 1);
  else evictable.delete(owner);
  return left > 0;
}

export function taskExists(id: Cell): MusterError {
  return new MusterError('CONFLICT', `task ${id} already exists`);
}

export function taskMissing(id: Cell): MusterError {
  return new MusterError('NOT_FOUND', `there is no task ${id}`, {
    suggestion: 'the task may have been pruned from the history: see muster tasks list',
  });
}
