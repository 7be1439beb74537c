/** API schemas and endpoints for the resource usage and the dependency graph of a task. */

import { taskStates } from '../../../domain/tasks/states.ts';
import { nullable, Type, type Wire } from '../../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';

const UsageSample = namedObject('UsageSample', {
  attempt: Type.Integer({ minimum: 1 }),
  at_ms: Type.Number({ description: 'milliseconds since the Unix epoch' }),
  cpu_percent: nullable(Type.Number({ description: 'mean; 100 is one core' })),
  memory_bytes: nullable(Type.Number({ description: 'peak' })),
  gpu_memory_bytes: nullable(Type.Number({ description: 'peak of the sum over all GPUs' })),
});
export type UsageSampleView = Wire<typeof UsageSample>;

const GraphNode = namedObject('TaskGraphNode', {
  id: Type.String(),
  kind: Type.Enum(['task', 'job_array']),
  name: nullable(Type.String()),
  state: Type.Enum([...taskStates]),
  after: Type.Record(Type.String(), Type.Enum(['ok', 'any', 'failed', 'not_ok']), {
    description: 'the required outcome of each dependency, by id',
  }),
});
export type GraphNodeView = Wire<typeof GraphNode>;

const Graph = namedObject('TaskGraph', {
  nodes: Type.Array(refTo(GraphNode), { description: 'each comes after its dependencies' }),
  is_truncated: Type.Boolean({ description: 'whether connected tasks were omitted' }),
});
export type GraphView = Wire<typeof Graph>;

export const taskInsights = defineEndpoints('tasks', {
  metrics: endpoint({
    route: 'GET /tasks/:id/metrics',
    summary: 'Show the resource usage of a task over time',
    description:
      'Returns the samples of all attempts, oldest first. The controller holds them in memory, for the latest attempts on each node.',
    role: 'viewer',
    input: { id: Id },
    output: Type.Array(refTo(UsageSample)),
  }),
  graph: endpoint({
    route: 'GET /tasks/:id/graph',
    summary: 'Show the dependency graph of a task',
    description:
      'Returns the tasks and job arrays that are connected to the task by `after`, in either direction. Deleted tasks are omitted.',
    role: 'viewer',
    input: { id: Id },
    output: refTo(Graph),
  }),
});
