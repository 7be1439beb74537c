/**
 * Reads the job list, and counts its unfinished tasks.
 *
 * The store cannot group tasks by program. Each section of the list therefore has a head, in which its newest
 * tasks are grouped and merged with the job arrays, and a tail with one row for each older task.
 */

import type { Actor } from '../../../cluster/access/controller.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import type { TaskState } from '../../../domain/tasks/states.ts';
import type { Page, Paged, TaskFilter } from '../../../platform/store/ports.ts';
import type { DispatcherView } from '../../scheduler/view.ts';
import type { JobKind } from '../api/tasks.ts';
import type { JobArrayView } from '../arrays/api.ts';
import type { JobArrays } from '../arrays/controller/arrays.ts';
import type { ArrayRecord } from '../arrays/model/array.ts';
import { programOf } from '../programs/model.ts';
import {
  arrayRow,
  failedStates,
  hasTasksIn,
  type JobRow,
  programRow,
  runningStates,
  sections,
  taskRow,
} from './job-rows.ts';
import type { TaskReader } from './task-reader.ts';

/** The number of tasks in the head of a section, unless they exceed `taskReadBytesMax`. */
export const groupedTasksMax = 500;

export interface JobFilter extends TaskFilter {
  /** Matches only the job arrays, or only the replicas. */
  readonly kind?: Extract<JobKind, 'array' | 'replica'>;
  /** Matches the workers of this program, each in its own row. */
  readonly program?: string;
}

export interface JobListDeps {
  readonly tasks: Pick<TaskReader, 'records' | 'viewFor' | 'nameOfNode'>;
  readonly arrays: Pick<JobArrays, 'all' | 'progressOf' | 'unfinished'>;
  readonly dispatcher: DispatcherView;
  viewOfArray(this: void, reader: Actor, array: ArrayRecord): JobArrayView;
}

/** Counts the unfinished tasks as the job list shows them. @param backlog See `JobArrays.backlog`. */
export function countJobs(dispatcher: DispatcherView, backlog: number) {
  const counts = { running: 0, waiting: backlog, replicas_running: 0 };
  for (const task of dispatcher.activeTasks()) {
    if (task.group?.kind === 'service')
      counts.replicas_running += Number(isRunning(dispatcher, task));
    else counts[isRunning(dispatcher, task) ? 'running' : 'waiting'] += 1;
  }
  return counts;
}

/** Counts the failed tasks as the job list shows them. */
export async function countFailed({ tasks, arrays }: JobListDeps): Promise<number> {
  const filter = { states: failedStates, group: null, isReplica: false };
  const { total } = await tasks.records(filter, { offset: 0, limit: 0 });
  return arrays.all.reduce((sum, array) => sum + arrays.progressOf(array).failed, total);
}

export async function readJobs(
  deps: JobListDeps,
  reader: Actor,
  filter: JobFilter,
  { offset, limit }: Page,
): Promise<Paged<JobRow>> {
  const parts = await Promise.all(sections.map((states) => readSection(deps, filter, states)));
  // A task that changes state between two queries is returned twice or not at all. The event of that
  // change causes another read.
  const newest = new Map(parts.flatMap(({ head }) => head).map((task) => [task.id, task]));
  for (const task of await otherWorkers(deps, filter, [...newest.values()]))
    newest.set(task.id, task);
  const heads = [
    ...groupedRows(deps, reader, [...newest.values()], filter),
    ...arrayRows(deps, reader, filter),
  ].toSorted((a, b) => Date.parse(b.created_at) - Date.parse(a.created_at));
  const items: JobRow[] = [];
  let total = 0;
  for (const { section, query, head: newestOfSection, tailCount } of parts) {
    const head = heads.filter(({ state }) => section.includes(state));
    items.push(...head.slice(Math.max(0, offset - total)).slice(0, limit - items.length));
    total += head.length;
    const skipped = Math.max(0, offset - total);
    if (skipped < tailCount && items.length < limit) {
      const rest = { offset: newestOfSection.length + skipped, limit: limit - items.length };
      const tail = await deps.tasks.records(query, rest);
      items.push(...tail.items.map((task) => rowOf(deps, reader, task)));
    }
    total += tailCount;
  }
  return { items, total };
}

async function readSection(
  { tasks }: JobListDeps,
  { kind, program, ...filter }: JobFilter,
  section: readonly TaskState[],
) {
  const states = section.filter((state) => filter.states?.includes(state) ?? true);
  const query = { group: null, ...filter, states, isReplica: kind === 'replica' };
  if (states.length === 0 || kind === 'array') return { section, query, head: [], tailCount: 0 };
  const { items, total } = await tasks.records(query, {
    offset: 0,
    limit: groupedTasksMax,
    bytesMax: taskLimits.taskReadBytesMax,
  });
  if (program === undefined)
    return { section, query, head: items, tailCount: total - items.length };
  return {
    section,
    query,
    head: items.filter((task) => programOf(task) === program),
    tailCount: 0,
  };
}

/** A filter by state selects a program, but the row of the program counts its workers in all states. */
export async function otherWorkers(
  deps: JobListDeps,
  filter: JobFilter,
  matches: readonly TaskRecord[],
): Promise<readonly TaskRecord[]> {
  const { states: matched, program } = filter;
  const programs = new Set(matches.filter(programOf).map(rowKeyOf));
  if (matched === undefined || program !== undefined || programs.size === 0) return [];
  const states = sections.flat().filter((state) => !matched.includes(state));
  const parts = await Promise.all(
    sections.map((section) => readSection(deps, { ...filter, states }, section)),
  );
  return parts.flatMap(({ head }) => head).filter((task) => programs.has(rowKeyOf(task)));
}

/** Any user can set the id of a program, so the owner is part of the key. */
function rowKeyOf(task: TaskRecord): string {
  return `${task.owner} ${programOf(task) ?? task.id}`;
}

export function groupedRows(
  deps: JobListDeps,
  reader: Actor,
  tasks: readonly TaskRecord[],
  filter: JobFilter,
): readonly JobRow[] {
  if (filter.program !== undefined) return tasks.map((task) => rowOf(deps, reader, task));
  const groups = Map.groupBy(tasks, rowKeyOf);
  return [...groups.values()].flatMap(([first, ...others]) => {
    if (first === undefined) return [];
    const program = programOf(first);
    if (program === undefined) return rowOf(deps, reader, first);
    return programRow(
      program,
      [first, ...others].map((task) => deps.tasks.viewFor(reader, task)),
    );
  });
}

export function rowOf({ tasks, dispatcher }: JobListDeps, reader: Actor, task: TaskRecord): JobRow {
  const view = tasks.viewFor(reader, task);
  return taskRow(dispatcher.waitsInBundle(task) ? { ...view, state: 'queued' } : view);
}

export function arrayRows(deps: JobListDeps, reader: Actor, filter: JobFilter): readonly JobRow[] {
  const { arrays, tasks, dispatcher } = deps;
  const { kind = 'array', program, group, name, owner, nodeId: node, states, scheduleId } = filter;
  if (kind !== 'array' || (program ?? scheduleId) !== undefined || group !== undefined) return [];
  return arrays.all
    .filter(
      (array) =>
        (name ?? array.spec.name) === array.spec.name && (owner ?? array.owner) === array.owner,
    )
    .map((array) => {
      const runningOn = dispatcher
        .tasksInGroup(array.id)
        .filter(({ record }) => isRunning(dispatcher, record))
        .flatMap(({ record: { nodeId } }) => (nodeId === null ? [] : tasks.nameOfNode(nodeId)));
      return arrayRow(deps.viewOfArray(reader, array), array.spec.priority ?? 'normal', runningOn);
    })
    .filter((row) => states === undefined || hasTasksIn(row, states))
    .filter(
      (row) => node === undefined || row.nodes.some((it) => it.name === tasks.nameOfNode(node)),
    );
}

function isRunning(dispatcher: DispatcherView, task: TaskRecord): boolean {
  return runningStates.includes(task.state) && !dispatcher.waitsInBundle(task);
}
