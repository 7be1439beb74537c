import type { Operations } from '../../daemon/controller/operations.ts';
import { limits } from '../../lib/limits.ts';
import { Count, Type } from '../../lib/schema.ts';
import { knownCaller } from '../../platform/http/api/caller.ts';
import { closed, refTo } from '../../platform/http/api/endpoint.ts';
import type { App } from '../../platform/http/app-types.ts';
import { success } from '../../platform/http/envelope.ts';
import { lastIdOf, liveFields, sendLive } from '../../platform/http/live-stream.ts';
import {
  about,
  answers,
  answersContent,
  IdParams,
  pageFields,
  uploadBody,
} from '../../platform/http/route-schema.ts';
import { streamingRoutes } from '../../platform/http/streams.ts';
import { Spec, Task, taskFilter } from '../api/tasks.ts';
import type { LiveTaskOperations } from '../controller/live-tasks.ts';
import { taskFilterOf } from '../controller/tasks.ts';

const Batch = Type.Object(
  { tasks: Type.Array(refTo(Spec), { minItems: 1, maxItems: limits.batchTasksMax }) },
  closed,
);

const SubmitHeaders = Type.Object({
  'idempotency-key': Type.Optional(
    Type.String({
      minLength: 1,
      maxLength: limits.idempotencyKeyLengthMax,
      pattern: '^[!-~]+$',
      description:
        'a new one for every submission: one that is repeated with its key and unchanged is answered ' +
        'with the tasks of the first, as long as they are kept',
    }),
  ),
});

const FollowQuery = Type.Object({ ...taskFilter, ...pageFields, ...liveFields }, closed);

/** What may be sent twice: a submission that is repeated with its key makes no second task. */
export function taskRoutes(app: App, { tasks }: Operations): void {
  app.post(
    '/tasks',
    {
      schema: {
        ...about('tasks', 'Submit a task', 'submitter', 'Answered once it is on stable storage.'),
        headers: SubmitHeaders,
        body: refTo(Spec),
        response: answers(201, refTo(Task)),
      },
    },
    async (request, reply) => {
      reply.statusCode = 201;
      const { caller, body, headers } = request;
      return success(
        request,
        await tasks.submit(knownCaller(caller), body, headers['idempotency-key']),
      );
    },
  );
  app.post(
    '/tasks/batch',
    {
      schema: {
        ...about('tasks', 'Submit many tasks', 'submitter', 'All or none.'),
        headers: SubmitHeaders,
        body: Batch,
        response: answers(201, Type.Object({ ids: Type.Array(Type.String()) })),
      },
    },
    async (request, reply) => {
      reply.statusCode = 201;
      const { caller, body, headers } = request;
      const ids = await tasks.submitBatch(
        knownCaller(caller),
        body.tasks,
        headers['idempotency-key'],
      );
      return success(request, { ids });
    },
  );
  retryRoute(app, tasks);
}

/** `/stream/tasks`: a page of the list as it changes. */
export function taskStream(app: App, live: LiveTaskOperations, stopping: AbortSignal): void {
  app.get(
    '/stream/tasks',
    {
      schema: {
        ...about(
          'tasks',
          'Follow a page of the list of tasks, newest first',
          'viewer',
          'Server-sent events as of `/stream/devices`: one `snapshot` of the tables `tasks` and `totals`, ' +
            'then `task_update`. All that happens to all tasks is in `/stream/events`.',
        ),
        querystring: FollowQuery,
        response: answersContent('events', 'text/event-stream'),
      },
    },
    async (request, reply) => {
      const { query } = request;
      const { page, page_size: size, limit: framesMax = Number.POSITIVE_INFINITY } = query;
      const wanted = {
        filter: taskFilterOf(query),
        page: { offset: (page - 1) * size, limit: size },
      };
      return await sendLive({ request, reply, stopping, framesMax }, (follower, life) =>
        live.follow(knownCaller(request.caller), wanted, lastIdOf(request), follower, life),
      );
    },
  );
}

function retryRoute(app: App, tasks: Operations['tasks']): void {
  app.post(
    '/tasks/:id/retry',
    {
      config: { takesNoBody: true },
      schema: {
        ...about('tasks', 'Submit a new task with the same spec', 'owner'),
        params: IdParams,
        headers: SubmitHeaders,
        body: Type.Object({}, closed),
        response: answers(201, refTo(Task)),
      },
    },
    async (request, reply) => {
      reply.statusCode = 201;
      const { caller, params, headers } = request;
      return success(
        request,
        await tasks.retry(knownCaller(caller), params.id, headers['idempotency-key']),
      );
    },
  );
}

export function stdinRoutes(app: App, { files }: Operations): void {
  streamingRoutes(app, (scope) => {
    scope.put(
      '/tasks/:id/stdin',
      {
        schema: {
          ...about(
            'files',
            "Send a task's standard input",
            'owner',
            'For tasks with `"stdin": "stream"`; the end of the body is the end of the input. When it breaks ' +
              'off after its first byte, the task is cancelled.',
          ),
          params: IdParams,
          body: uploadBody,
          response: answers(200, Type.Object({ size_bytes: Count })),
        },
      },
      async (request) => {
        const { id } = request.params;
        const content = request.raw;
        return success(request, {
          size_bytes: await files.writeStdin(knownCaller(request.caller), id, content),
        });
      },
    );
  });
}
