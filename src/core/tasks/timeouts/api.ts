/** The endpoint that extends the timeout of a task. */
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { Type } from '../../../lib/schema.ts';
import { defineEndpoints, endpoint, Id, refTo } from '../../../platform/http/api/endpoint.ts';
import { Task } from '../api/tasks.ts';

export const timeouts = defineEndpoints('tasks', {
  extend: endpoint({
    route: 'POST /tasks/:id/timeout',
    summary: 'Extend the timeout of a waiting or running task',
    description:
      'Also applies to later attempts, and to all ranks of a multi-node job. Policies must admit the new value.',
    role: 'owner',
    input: {
      id: Id,
      timeout_ms: Type.Integer({
        minimum: 1,
        maximum: taskLimits.timeoutMsMax,
        description: 'counted from the start of the attempt',
      }),
    },
    output: refTo(Task),
    audit: ({ id }) => ({ action: 'task.extend', subject: id }),
  }),
});
