import { limits } from '../../lib/limits.ts';
import { nullable, Time, Type, type Wire } from '../../lib/schema.ts';
import { defineEndpoints, endpoint, namedObject, refTo } from '../../platform/http/api/endpoint.ts';
import { eventKinds } from './model/event-log.ts';

/** Something that happened in the cluster. */
export const Event = namedObject('Event', {
  id: Type.String({ description: 'for Last-Event-ID' }),
  at: Time,
  type: Type.String({ description: 'e.g. node.suspect or task.completed' }),
  node: nullable(Type.String()),
  node_id: nullable(Type.String()),
  task_id: nullable(Type.String()),
  task_name: nullable(Type.String({ description: 'its name, else its command' })),
  cause: nullable(Type.String()),
});
export type EventView = Wire<typeof Event>;

export const EventKind = Type.Enum([...eventKinds], {
  description: 'only events about these; default: all',
});

/** How many are listed unless somebody says. */
export const countDefault = 100;

export const events = defineEndpoints('cluster', {
  list: endpoint({
    route: 'GET /events',
    summary: 'List what happened, the oldest first',
    description:
      'As far as the controller remembers: it keeps the newest, and forgets them when it ends.',
    role: 'viewer',
    input: {
      limit: Type.Optional(
        Type.Integer({ minimum: 1, maximum: limits.taskEventsMax, default: countDefault }),
      ),
      kind: Type.Optional(EventKind),
    },
    output: Type.Array(refTo(Event)),
  }),
});
