/** Reads the elements, the timeline and the failures of a job array. The work is bounded for any size. */

import { describeExit, type OutputTail, withoutTails } from '../../../../domain/tasks/outcome.ts';
import type { AttemptRecord, TaskRecord } from '../../../../domain/tasks/records.ts';
import { isTerminal } from '../../../../domain/tasks/states.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import { scanElements, scanTasks } from '../../../../platform/store/controller/scan-tasks.ts';
import type { Store } from '../../../../platform/store/ports.ts';
import type { DispatcherView } from '../../../scheduler/view.ts';
import type { TaskReader } from '../../controller/task-reader.ts';
import type { JobArrayActivityView, JobArrayElementView } from '../api.ts';
import {
  excerptBytesMax,
  groupedFailuresMax,
  timelineHistoriesMax,
  timelineItemLengthMax,
  timelineScannedTasksMax,
  timelineTasksMax,
} from '../limits.ts';
import {
  type ArrayProgress,
  type ArrayRecord,
  indexOf,
  isSkipped,
  positionOfIndex,
  valuesOf,
} from '../model/array.ts';
import { type Failure, groupFailures } from '../model/failures.ts';
import type { ArrayStreams } from './streams.ts';

interface InspectionDeps {
  readonly store: Pick<Store, 'elements' | 'tasks' | 'attempts'>;
  readonly tasks: Pick<TaskReader, 'view' | 'nameOfNode'>;
  readonly queue: { readonly dispatcher: DispatcherView };
  readonly clock: Clock;
  readonly arrays: { readonly streams: Pick<ArrayStreams, 'itemsAt'> };
}

/** Returns the elements at consecutive positions, each with its latest task. */
export async function listElements(
  { store, tasks, queue, arrays }: InspectionDeps,
  array: ArrayRecord,
  progress: ArrayProgress,
  { offset, limit }: { readonly offset: number; readonly limit: number },
): Promise<readonly JobArrayElementView[]> {
  const length = Math.max(0, Math.min(limit, array.count - offset));
  // Read the active tasks first. One that ends during the query is then in either list.
  const active = queue.dispatcher.tasksInGroup(array.id).map(({ record }) => record);
  const stored = await store.elements(array.id, {
    by: 'index',
    after: indexOf(array, offset) - 1,
    limit,
  });
  const latest = new Map([...stored, ...active].map((task) => [indexOfTask(task), task]));
  const positions = Array.from({ length }, (_, at) => offset + at);
  const items = await arrays.streams.itemsAt(array, positions);
  return Array.from({ length }, (_, at) => {
    const index = indexOf(array, offset + at);
    const task = latest.get(index);
    return {
      index,
      values: valuesOf(items.get(offset + at)),
      ...(task && { task: tasks.view(task) }),
      is_pruned: !task && offset + at < progress.next && !isSkipped(array, index),
      stdout: excerptOf(task?.outcome?.stdout),
      stderr: excerptOf(task?.outcome?.stderr),
    };
  });
}

export async function readActivity(
  deps: InspectionDeps,
  array: ArrayRecord,
  progress: ArrayProgress,
): Promise<JobArrayActivityView> {
  const [timeline, failures] = await Promise.all([
    readTimeline(deps, array, progress),
    readFailures(deps, array, progress),
  ]);
  return { ...timeline, failures };
}

async function readTimeline(
  { store, tasks, queue, clock, arrays }: InspectionDeps,
  array: ArrayRecord,
  { ended }: ArrayProgress,
): Promise<Omit<JobArrayActivityView, 'failures'>> {
  const active = queue.dispatcher
    .tasksInGroup(array.id)
    .flatMap(({ record }) => (mayHaveStarted(record) ? record : []));
  const { finished, isComplete } = await readLatestStarted(store, array.id, ended);
  const shown = [
    ...new Map(
      [...finished, ...active.slice(0, timelineTasksMax)].map((task) => [task.id, task]),
    ).values(),
  ];
  const retried = shown.filter((task) => task.attempt > 1 || isWaitingAgain(task));
  const withHistory = new Set(retried.slice(-timelineHistoriesMax));
  const valuesAt = await readValues(arrays, array, shown.map(indexOfTask));
  const all = await Promise.all(
    shown.map(async (task) => {
      const history = withHistory.has(task) ? await store.attempts(task.id) : [];
      const hasLast =
        isWaitingAgain(task) || history.some(({ attempt }) => attempt === task.attempt);
      const attempts: readonly Attempt[] = hasLast ? history : [...history, task];
      const index = indexOfTask(task);
      const item = valuesAt(index).join(' ').slice(0, timelineItemLengthMax);
      return attempts.flatMap(({ nodeId, state, startedAt, endedAt }) => {
        if (nodeId === null || startedAt === null) return [];
        const node = tasks.nameOfNode(nodeId);
        const endedMs = isTerminal(state) ? (endedAt ?? startedAt) : clock.wallNow();
        const times = { started_ms: Math.round(startedAt), ended_ms: Math.round(endedMs) };
        return { index, task_id: task.id, ...(item !== '' && { item }), node, state, ...times };
      });
    }),
  );
  const inOrder = all.flat().toSorted((a, b) => a.started_ms - b.started_ms);
  const firsts = new Map(inOrder.toReversed().map((attempt) => [attempt.index, attempt]));
  return {
    attempts: inOrder.map((attempt) => ({
      ...attempt,
      is_retry: firsts.get(attempt.index) !== attempt,
    })),
    is_partial:
      !isComplete || active.length > timelineTasksMax || retried.length > withHistory.size,
  };
}

/**
 * Reads the finished tasks backwards, because the tasks that a cancellation removes from the queue end last.
 * @param ended The rank of the task that ended last.
 */
async function readLatestStarted(store: InspectionDeps['store'], id: string, ended: number) {
  const started: TaskProgress[] = [];
  let readCount = 0;
  let rank = ended;
  while (rank > Math.max(0, ended - timelineScannedTasksMax) && started.length < timelineTasksMax) {
    const after = Math.max(0, rank - timelineTasksMax);
    const found = await Array.fromAsync(
      scanElements(store, id, { by: 'rank', after, limit: rank - after }),
      ({ spec: _spec, outcome: _outcome, ...progress }) => progress,
    );
    // If tasks have been deleted, the page reaches into the previous one.
    const page = found.filter((task) => (task.rank ?? 0) <= rank);
    started.unshift(...page.filter(mayHaveStarted));
    readCount += page.length;
    rank = after;
  }
  const isComplete = readCount === ended && started.length <= timelineTasksMax;
  return { finished: started.slice(-timelineTasksMax), isComplete };
}

/** A task without its large fields. */
type TaskProgress = Omit<TaskRecord, 'spec' | 'outcome'>;

function mayHaveStarted(task: TaskProgress): boolean {
  return task.startedAt !== null || task.attempt > 1 || isWaitingAgain(task);
}

type Attempt = Pick<TaskRecord | AttemptRecord, 'nodeId' | 'state' | 'startedAt' | 'endedAt'>;

function isWaitingAgain({ state, attempt }: TaskProgress): boolean {
  return attempt > 0 && (state === 'queued' || state === 'pending');
}

async function readFailures(
  { store, arrays }: InspectionDeps,
  array: ArrayRecord,
  { failed, since }: ArrayProgress,
): Promise<JobArrayActivityView['failures']> {
  if (failed === 0) return [];
  const filter = { group: array.id, states: ['failed', 'timeout'] } as const;
  const failures: Omit<Failure, 'values'>[] = [];
  for await (const task of scanTasks(store, filter, { limit: groupedFailuresMax })) {
    // A retry repeats every element that has failed before it.
    if ((task.rank ?? 0) <= since.ended) continue;
    failures.push({
      index: indexOfTask(task),
      taskId: task.id,
      exitCode: task.outcome?.exit_code ?? null,
      reason: task.reason ?? (task.outcome ? describeExit(withoutTails(task.outcome)) : task.state),
      stderr: excerptOf(task.outcome?.stderr),
    });
  }
  const indexes = failures.map(({ index }) => index);
  const valuesAt = await readValues(arrays, array, indexes);
  return groupFailures(
    failures.map((failure) => ({ ...failure, values: valuesAt(failure.index) })),
  );
}

/** Resolves with a function that returns the values of the elements with these indexes. */
async function readValues(
  { streams }: InspectionDeps['arrays'],
  array: ArrayRecord,
  indexes: readonly number[],
): Promise<(index: number) => readonly string[]> {
  const positions = indexes.map((index) => positionOfIndex(array, index)).sort((a, b) => a - b);
  const items = await streams.itemsAt(array, positions);
  return (index) => valuesOf(items.get(positionOfIndex(array, index)));
}

const indexOfTask = ({ group }: TaskProgress) => group?.index ?? 0;

function excerptOf(tail: OutputTail | undefined): string {
  const bytes = Buffer.from(tail?.tail_base64 ?? '', 'base64');
  const text = bytes.subarray(-excerptBytesMax).toString();
  return (tail?.size_bytes ?? 0) > excerptBytesMax ? `…${text}` : text;
}
