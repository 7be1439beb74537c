/** API schema and endpoint for cluster events. */

import { nullable, Time, Type, type Wire } from '../../lib/schema.ts';
import { defineEndpoints, endpoint, namedObject, refTo } from '../../platform/http/api/endpoint.ts';
import { eventLimits } from './limits.ts';
import { eventKinds } from './model/event-log.ts';

/** A cluster event, such as a state change of a node or task. */
export const Event = namedObject('Event', {
  id: Type.String({ description: 'value for the Last-Event-ID header' }),
  at: Time,
  type: Type.String({ description: 'e.g. node.suspect or task.completed' }),
  node: nullable(Type.String()),
  node_id: nullable(Type.String()),
  task_id: nullable(Type.String()),
  task_name: nullable(
    Type.String({ description: 'name of the task, or its command if it has no name' }),
  ),
  is_replica: Type.Optional(
    Type.Boolean({ description: 'true if the task is a replica of a service' }),
  ),
  cause: nullable(Type.String()),
  request_id: nullable(
    Type.String({ description: 'the API request that created, cancelled or deleted the task' }),
  ),
});
export type EventView = Wire<typeof Event>;

export const EventKind = Type.Enum([...eventKinds], {
  description: 'only events of this kind; default: all',
});

/** The default number of events returned. */
export const countDefault = 100;

export const events = defineEndpoints('cluster', {
  list: endpoint({
    route: 'GET /events',
    summary: 'List recent events, oldest first',
    description:
      'The controller keeps only recent events, in memory. They are lost when it restarts.',
    role: 'viewer',
    input: {
      limit: Type.Optional(
        Type.Integer({
          minimum: 1,
          maximum: eventLimits.taskEventsMax,
          default: countDefault,
        }),
      ),
      kind: Type.Optional(EventKind),
    },
    output: Type.Array(refTo(Event)),
  }),
});
