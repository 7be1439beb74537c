/** Controller module that serves the resource usage and the dependency graph of tasks. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import type { ControllerModule } from '../../../platform/controller.ts';
import { scanTasks } from '../../../platform/store/controller/scan-tasks.ts';
import type { NodeMetrics } from '../../nodes/controller/metrics.ts';
import type { JobArrays } from '../arrays/controller/arrays.ts';
import type { ArrayRecord } from '../arrays/model/array.ts';
import { endStateOf } from '../arrays/model/array.ts';
import type { Queue } from '../controller/queue.ts';
import type { TaskReader } from '../controller/task-reader.ts';
import { type GraphNodeView, taskInsights } from './api.ts';
import { connectedGraph } from './controller.ts';

interface InsightsDeps {
  readonly queue: Queue;
  readonly arrays: JobArrays;
  readonly tasks: Pick<TaskReader, 'find'>;
  readonly metrics: NodeMetrics;
}

export function taskInsightsModule(deps: InsightsDeps): ControllerModule {
  const { queue, arrays, tasks, metrics } = deps;

  function arrayNode(array: ArrayRecord): GraphNodeView {
    const { id, spec } = array;
    const progress = arrays.progressOf(array);
    const isWaiting = spec.after !== undefined && !progress.isOpen;
    const activeState = isWaiting ? 'pending' : 'running';
    const state = progress.endedAt === null ? activeState : endStateOf(array, progress);
    return { id, kind: 'job_array', name: spec.name ?? null, state, after: spec.after ?? {} };
  }

  async function findNode(id: string): Promise<GraphNodeView | undefined> {
    const array = arrays.find(id);
    if (array) return arrayNode(array);
    const task = await queue.task(id);
    return task && taskNode(task);
  }

  /** Returns the tasks and job arrays that have dependencies and may be connected to this task. */
  async function candidatesFor({ id, owner, createdAt }: TaskRecord): Promise<GraphNodeView[]> {
    const limit = taskLimits.graphSearchMax;
    const later = scanTasks(
      queue,
      { owner, group: null, createdSince: createdAt },
      { limit, order: 'oldest' },
    );
    const earlier = scanTasks(queue, { owner, group: null }, { limit, after: id });
    const hasDependencies = ({ spec }: Pick<TaskRecord, 'spec'>) => spec.after !== undefined;
    const nodes: GraphNodeView[] = [];
    for (const scan of [later, earlier])
      for await (const task of scan) if (hasDependencies(task)) nodes.push(taskNode(task));
    return [...nodes, ...arrays.all.filter(hasDependencies).map(arrayNode)];
  }

  function* dependentsOf(id: string, candidates: readonly GraphNodeView[]): Iterable<string> {
    for (const task of queue.dispatcher.dependentsOf(id)) if (task.group === null) yield task.id;
    for (const node of candidates) if (Object.hasOwn(node.after, id)) yield node.id;
  }

  return {
    addEndpoints: (endpoints) =>
      endpoints.add(taskInsights, {
        async metrics({ id }, { caller }) {
          const task = await tasks.find(id, caller);
          const current =
            task.state === 'running' && task.nodeId !== null
              ? [{ nodeId: task.nodeId, attempt: task.attempt }]
              : [];
          for (const { nodeId } of current) metrics.watch(nodeId);
          const attempts = [...(await queue.attempts(task)), ...current];
          return attempts.flatMap(({ nodeId, attempt }) =>
            metrics.attemptUsage(nodeId, task.id, attempt).map((point) => ({ attempt, ...point })),
          );
        },
        async graph({ id }, { caller }) {
          const task = await tasks.find(id, caller);
          // An element has the dependencies of its job array.
          const array = task.group === null ? undefined : arrays.find(task.group.id);
          const start = array ? arrayNode(array) : taskNode(task);
          const candidates = await candidatesFor(task);
          return await connectedGraph(start, (other) => dependentsOf(other, candidates), findNode);
        },
      }),
  };
}

function taskNode({ id, state, spec }: Readonly<TaskRecord>): GraphNodeView {
  return { id, kind: 'task', name: spec.name ?? null, state, after: spec.after ?? {} };
}
