/** Lists Slurm jobs, with one row for each element of a job array, and the nodes that run them. */

import { nodeView } from '../../../core/nodes/controller/operations.ts';
import {
  type ArrayRecord,
  indexOf,
  isEnding,
  positionOfIndex,
} from '../../../core/tasks/arrays/model/array.ts';
import { timeOf } from '../../../core/tasks/controller/task-filter.ts';
import { timedSpec } from '../../../domain/tasks/assignment.ts';
import { newTask, type TaskRecord } from '../../../domain/tasks/records.ts';
import { isTerminal } from '../../../domain/tasks/states.ts';
import { compareNames } from '../../../lib/compare-names.ts';
import { pick } from '../../../lib/pick.ts';
import { isoTime, isoTimeOrNull } from '../../../lib/wall-time.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Input } from '../../../platform/http/api/endpoint.ts';
import { scanElements } from '../../../platform/store/controller/scan-tasks.ts';
import { type JobView, nodeFields, type slurm, type WorkerView } from '../api.ts';
import { definedVariables } from '../model/allocation.ts';
import {
  activeJobStates,
  defaultPartition,
  detailVariables,
  jobStateOf,
} from '../model/job-state.ts';
import { partitionsOf } from '../model/partitions.ts';
import { type JobReference, parseJobId, splitList } from '../model/values.ts';
import type { SlurmDeps } from './deps.ts';
import type { JobRecord } from './numbers.ts';
import { callingTaskId } from './tokens.ts';

type Query = Input<(typeof slurm)['list']>;

/** Jobs and elements that one request examines. */
const pageSize = 500;

export function listNodes({ nodeDirectory, queue }: SlurmDeps): WorkerView[] {
  return nodeDirectory
    .list()
    .map((node) => nodeView(node))
    .filter(({ roles, trusted }) => roles.includes('worker') && trusted)
    .map((view) => {
      const node = queue.dispatcher.node(view.id);
      return {
        ...pick(view, nodeFields),
        partitions: node ? partitionsOf(node) : [defaultPartition],
      };
    })
    .sort((a, b) => compareNames(a.name, b.name));
}

export async function listJobs(deps: SlurmDeps, query: Query, caller: AuthenticatedCaller) {
  const { numbers } = deps;
  const { from = 0, active = false, duplicates = false } = query;
  const since = isoTime(query.ended_since === undefined ? 0 : timeOf(query.ended_since));
  const find = numbers.finder();
  const references =
    query.jobs === undefined
      ? undefined
      : Map.groupBy(splitList(query.jobs).map(parseJobId), ({ id }) => find(id));
  const isWanted = filterOf(deps, query, caller);
  const jobs: JobView[] = [];
  let left = pageSize;
  for (const job of numbers.all) {
    if (job.id + job.span <= from || references?.has(job) === false || !isWanted(job)) continue;
    if (left <= 0) return { jobs, next: job.id };
    const array = numbers.arrayOf(job);
    const { rows, count, next } =
      array && !array.spec.nodes
        ? await elementRows(deps, job, array, { from, left, active, duplicates })
        : { rows: await jobRows(deps, job, array, duplicates), count: 1, next: null };
    const mayRead =
      callingTaskId(caller) === undefined
        ? deps.access.mayRead(caller, job)
        : deps.access.owns(caller, job);
    for (const row of rows) {
      if (active ? !activeJobStates.includes(row.state) : (row.ended_at ?? since) < since) continue;
      if (references?.get(job)?.some((one) => refersTo(one, row)) === false) continue;
      jobs.push(mayRead ? row : { ...row, details: {} });
    }
    if (next !== null) return { jobs, next };
    left -= count;
  }
  return { jobs, next: null };
}

function filterOf({ access, numbers }: SlurmDeps, query: Query, caller: AuthenticatedCaller) {
  const [names, users] = [query.names, query.users].map((list) =>
    list === undefined ? undefined : new Set(list.split(',')),
  );
  return (job: JobRecord) => {
    if (names?.has(job.name) === false || users?.has(job.user) === false) return false;
    // People on different machines can have the same login name.
    if (users && job.user === query.me && !access.owns(caller, job)) return false;
    return !query.active || numbers.isActive(job);
  };
}

function refersTo({ id, ranges }: JobReference, { id: own, array }: JobView): boolean {
  if (!ranges) return id === own || id === array?.id;
  if (id !== array?.id) return false;
  return ranges.some(
    ({ first, last, step = 1 }) =>
      array.index >= first && array.index <= last && (array.index - first) % step === 0,
  );
}

/** The ranks of a multi-node job become one row, which has the result of the rank that ended the job. */
async function rankRows(
  deps: SlurmDeps,
  job: JobRecord,
  array: ArrayRecord,
): Promise<readonly JobView[]> {
  const page = { from: job.id, left: array.count, active: false, duplicates: false };
  const { rows } = await elementRows(deps, job, array, page);
  const row =
    rows.find(({ state }) => activeJobStates.includes(state)) ??
    rows.find(({ state }) => state !== 'COMPLETED' && state !== 'CANCELLED') ??
    rows[0];
  const node = rows.flatMap((one) => one.node ?? []).join() || null;
  return row ? [{ ...row, id: job.id, array: null, task_id: rows[0]?.task_id ?? null, node }] : [];
}

async function jobRows(
  deps: SlurmDeps,
  job: JobRecord,
  array: ArrayRecord | undefined,
  duplicates: boolean,
) {
  if (array) return await rankRows(deps, job, array);
  const task = await deps.queue.task(job.key);
  return task ? await runsOf(deps, job, task, duplicates) : [];
}

/** Returns the row of a task. With `duplicates`, the rows of its interrupted runs precede it. */
async function runsOf(
  deps: SlurmDeps,
  job: JobRecord,
  unsettled: TaskRecord,
  duplicates: boolean,
): Promise<readonly JobView[]> {
  const task = await settled(deps, unsettled);
  const row = rowOf(deps, job, task);
  if (row.restarts === 0 || !duplicates) return [row];
  const earlier = (await deps.context.store.attempts(task.id))
    .filter(({ outcome }) => outcome?.reason_code !== 'given_back')
    .filter(({ attempt }) => attempt <= row.restarts + (task.givenBack ?? 0))
    .map(({ attempt, state, nodeId, assignedAt, startedAt, endedAt, outcome }) => ({
      ...rowOf(deps, job, {
        ...task,
        state: 'failed',
        attempt,
        givenBack: 0,
        nodeId,
        assignedAt,
        startedAt,
        endedAt,
        outcome,
      }),
      ...(state === 'preempted'
        ? ({ state: 'REQUEUED', reason: 'None' } as const)
        : ({ state: 'NODE_FAIL', reason: 'NodeDown' } as const)),
    }));
  return [...earlier, row];
}

/** A task leaves the queue before its result is stored. An empty commit waits for that write. */
async function settled({ queue, context }: SlurmDeps, task: TaskRecord): Promise<TaskRecord> {
  if (isTerminal(task.state) || queue.dispatcher.task(task.id)) return task;
  await context.store.commit([]);
  return (await queue.task(task.id)) ?? task;
}

async function elementRows(
  deps: SlurmDeps,
  job: JobRecord,
  array: ArrayRecord,
  page: {
    readonly from: number;
    readonly left: number;
    readonly active: boolean;
    readonly duplicates: boolean;
  },
) {
  const { arrays, queue, context } = deps;
  const start = positionOfIndex(array, array.first + (page.from - job.id) * array.step);
  const end = Math.min(array.count, start + page.left);
  const numberAt = (position: number) =>
    job.id + (indexOf(array, position) - array.first) / array.step;
  const progress = arrays.progressOf(array);
  const live = queue.dispatcher.tasksInGroup(array.id).map(({ record }) => record);
  const query = { by: 'index', after: indexOf(array, start) - 1, limit: end - start } as const;
  const liveTasks = new Map(live.map((task) => [task.group?.index, task]));
  const storedRows = new Map<number | undefined, readonly JobView[]>();
  for await (const task of page.active ? [] : scanElements(context.store, array.id, query))
    if (!liveTasks.has(task.group?.index))
      storedRows.set(task.group?.index, await runsOf(deps, job, task, page.duplicates));
  const skipped = new Set(array.skipped);

  const { after: _after, ...released } = array.spec;
  const unstarted = newTask({
    ...job,
    id: '',
    priority: 0,
    spec: progress.isOpen ? released : array.spec,
  });
  const cancelled = rowOf(deps, job, {
    ...unstarted,
    state: 'cancelled',
    endedAt: progress.endedAt,
  });
  const isThrottled =
    live.filter(({ id, state }) => state !== 'pending' && !queue.dispatcher.activeTask(id)?.gate)
      .length === array.maxRunning;
  const pending = {
    ...rowOf(deps, job, unstarted),
    ...(isThrottled && { reason: 'JobArrayTaskLimit' }),
  };
  const rowsAt = async (position: number, index: number) => {
    const task = liveTasks.get(index);
    if (task) return await runsOf(deps, job, task, page.duplicates);
    const stored = storedRows.get(index);
    if (stored) return stored;
    if (skipped.has(index)) return [cancelled];
    // The task has been pruned from the history.
    if (position < progress.next) return [];
    return [isEnding(array, progress) ? cancelled : pending];
  };
  const rows: JobView[] = [];
  for (let position = start; position < end; position++) {
    const index = indexOf(array, position);
    for (const row of await rowsAt(position, index))
      rows.push({
        ...row,
        id: numberAt(position),
        array: { id: job.id, index, max_running: array.maxRunning },
      });
  }
  return { rows, count: end - start, next: end < array.count ? numberAt(end) : null };
}

function rowOf(
  { tasks, queue, gates, context }: SlurmDeps,
  job: JobRecord,
  task: TaskRecord,
): JobView {
  const { resources = {}, env = {}, nodes = 1, timeout_ms: timeoutMs = null } = timedSpec(task);
  const [state, usualReason] = jobStateOf(
    queue.dispatcher.waitsInBundle(task) ? { ...task, state: 'queued' } : task,
    context.clock.wallNow(),
  );
  const isHeld = task.state === 'queued' && queue.dispatcher.isHeldByWriter(task.id);
  const gate =
    state === 'PENDING' ? gates.reasonOf(job, queue.dispatcher.activeTask(task.id)) : undefined;
  const reason = gate ?? (isHeld ? 'ShareInUse' : usualReason);
  const { node, exit_code, signal, usage, ended_at } = tasks.view(task);
  const isPending = state === 'PENDING';
  const details = Object.entries(detailVariables).map(
    ([key, name]) => [key, env[name]?.slice(0, 1024)] as const,
  );
  return {
    id: job.id,
    array: null,
    task_id: task.id || null,
    name: job.name,
    user: job.user,
    state,
    reason,
    exit_code,
    signal,
    ended_at,
    node: isPending ? null : node,
    nodes,
    cpus: (resources.cpus ?? 1) * nodes,
    gpus: resources.gpus ?? 0,
    memory_bytes: resources.memory_bytes ?? null,
    timeout_ms: timeoutMs,
    restarts:
      task.spec.restart === 'no'
        ? 0
        : Math.max(
            0,
            task.attempt - (task.givenBack ?? 0) - (isPending && task.state !== 'assigned' ? 0 : 1),
          ),
    cpu_ms: usage?.cpu_ms ?? null,
    memory_peak_bytes: usage?.memory_peak_bytes ?? null,
    created_at: isoTime(job.createdAt),
    started_at: isPending ? null : isoTimeOrNull(task.startedAt ?? task.assignedAt),
    details: definedVariables(Object.fromEntries(details)),
  };
}
