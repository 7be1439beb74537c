/** Builds the rows of the job list, in which a job array or a program stands for all of its tasks. */

import { endedStates, type TaskState } from '../../../domain/tasks/states.ts';
import { pick } from '../../../lib/pick.ts';
import type { LiveJobView, TaskView } from '../api/tasks.ts';
import type { JobArrayView } from '../arrays/api.ts';
import { leadingWorker, runTimeOf } from '../programs/model.ts';

export type JobRow = Omit<LiveJobView, 'position'>;

export const runningStates: readonly TaskState[] = ['assigned', 'running'];
export const waitingStates: readonly TaskState[] = ['pending', 'queued'];
export const failedStates: readonly TaskState[] = ['failed', 'timeout'];

/** The sections of the task list and the job list, in order. Within a section, the newest comes first. */
export const sections: readonly (readonly TaskState[])[] = [
  runningStates,
  waitingStates,
  endedStates,
];

const sharedFields = ['id', 'name', 'state', 'reason', 'owner', 'command', 'created_at'] as const;
const ofSeveralTasks = { exit_code: null, signal: null, attempt: null, index: null } as const;

/** Maximum number of characters of a command to send. */
const commandLengthMax = 1000;

export function taskRow(task: TaskView): JobRow {
  return {
    ...pick(task, [...sharedFields, 'priority', 'exit_code', 'signal', 'attempt', 'index']),
    ...pick(task, ['started_at', 'execution_ms']),
    kind: task.is_replica ? 'replica' : 'task',
    nodes: nodesOf([task]),
    counts: null,
    calls: null,
    remaining_ms: null,
  };
}

/** @param workers At least one task, newest first. */
export function programRow(id: string, workers: readonly TaskView[]): JobRow {
  const first = workers.reduce((a, b) => (a.created_at < b.created_at ? a : b));
  const countOf = (states: readonly TaskState[]) =>
    workers.filter(({ state }) => states.includes(state)).length;
  const counts = {
    total: workers.length,
    running: countOf(runningStates),
    waiting: countOf(waitingStates),
    done: countOf(['completed']),
    failed: countOf(failedStates),
  };
  const { state, reason, command, program } = leadingWorker(workers);
  return {
    ...pick(first, [...sharedFields, 'priority']),
    ...ofSeveralTasks,
    kind: 'program',
    id,
    state,
    reason,
    command,
    calls: program?.calls ?? null,
    ...runTimeOf(workers),
    nodes: nodesOf(workers),
    counts,
    remaining_ms: null,
  };
}

/** @param runningOn The node of each running task. */
export function arrayRow(
  array: JobArrayView,
  priority: TaskView['priority'],
  runningOn: readonly string[],
): JobRow {
  const { count: total, running, done, failed, cancelled } = array;
  const waiting = array.ended_at === null ? total - running - done - failed - cancelled : 0;
  const hasStarted = running + done + failed > 0;
  const earlierNodes = (array.nodes ?? []).map(({ node }) => ({ name: node, running: 0 }));
  return {
    ...pick(array, [...sharedFields, 'remaining_ms']),
    ...ofSeveralTasks,
    kind: 'array',
    calls: null,
    priority,
    started_at: null,
    execution_ms: hasStarted && array.ended_at !== null ? (array.elapsed_ms ?? null) : null,
    nodes:
      running > 0 ? nodesOf(runningOn.map((node) => ({ node, state: 'running' }))) : earlierNodes,
    counts: { total, running, waiting, done, failed },
  };
}

/** Whether a job array has a task in one of these states. */
export function hasTasksIn({ counts, state }: JobRow, states: readonly TaskState[]): boolean {
  const { running = 0, waiting = 0, done = 0, failed = 0 } = counts ?? {};
  const present: readonly TaskState[] = [
    state,
    ...(running > 0 ? runningStates : []),
    ...(waiting > 0 ? waitingStates : []),
    ...(failed > 0 ? failedStates : []),
    ...(done > 0 ? (['completed'] as const) : []),
  ];
  return present.some((one) => states.includes(one));
}

function nodesOf(tasks: readonly Pick<TaskView, 'node' | 'state'>[]): JobRow['nodes'] {
  const running = tasks.filter(({ state }) => runningStates.includes(state));
  const names = (running.length > 0 ? running : tasks).flatMap(({ node }) => node ?? []);
  return [...Map.groupBy(names.toSorted(), (name) => name)].map(([name, { length }]) => ({
    name,
    running: running.length > 0 ? length : 0,
  }));
}

/** Truncates a command for display in a list. A full command can be 512 KiB long. */
export function truncateCommand(command: readonly string[]): readonly string[] {
  let left = commandLengthMax;
  const shown: string[] = [];
  for (const word of command) {
    if (left <= 0) return [...shown, '…'];
    shown.push(word.length > left ? `${word.slice(0, left)}…` : word);
    left -= word.length + 1;
  }
  return shown;
}
