/** HTTP routes that submit tasks, stream the task list and receive standard input. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import { filterLengthMax } from '../../../lib/list-query.ts';
import { definedFields } from '../../../lib/pick.ts';
import { Count, optional, type Static, Type } from '../../../lib/schema.ts';
import {
  type AuthenticatedCaller,
  authenticatedCaller,
} from '../../../platform/http/api/caller.ts';
import { closed, refTo } from '../../../platform/http/api/endpoint.ts';
import type { App } from '../../../platform/http/app-types.ts';
import { success } from '../../../platform/http/envelope.ts';
import { lastIdOf, liveFields, sendLive } from '../../../platform/http/live-stream.ts';
import {
  contentResponses,
  IdParams,
  jsonResponses,
  pageFields,
  routeMetadata,
  uploadBody,
} from '../../../platform/http/route-schema.ts';
import { streamingRoutes } from '../../../platform/http/streams.ts';
import { PolicyWarnings, Spec, Task, taskFilter } from '../api/tasks.ts';
import type { FileOperations } from '../controller/files.ts';
import type { LiveTaskOperations, Selection } from '../controller/live-tasks.ts';
import { taskFilterOf } from '../controller/task-filter.ts';
import type { TaskRetries } from '../controller/task-retries.ts';
import type { TaskSubmissions } from '../controller/task-submissions.ts';
import { TaskRetry } from '../model/retry-changes.ts';

const Batch = Type.Object(
  { tasks: Type.Array(refTo(Spec), { minItems: 1, maxItems: taskLimits.batchTasksMax }) },
  closed,
);

/** The headers of a submission. */
export const SubmitHeaders = Type.Object({
  'idempotency-key': Type.Optional(
    Type.String({
      minLength: 1,
      maxLength: taskLimits.idempotencyKeyLengthMax,
      pattern: '^[!-~]+$',
      description:
        'a unique key for each submission. Repeating a request with the same key and body returns the ' +
        'original tasks, as long as they are retained',
    }),
  ),
});

const TasksQuery = Type.Object({ ...taskFilter, ...pageFields, ...liveFields }, closed);
const jobFilter = optional({
  kind: Type.Enum(['array', 'replica'], { description: 'list only job arrays, or only replicas' }),
  program: Type.String({ maxLength: 64, description: 'list the workers of this program' }),
  schedule: Type.String({
    maxLength: 64,
    description: 'list the runs of the schedule with this id',
  }),
  filter: Type.String({
    maxLength: filterLengthMax,
    description: 'terms that a row must match, such as `train took>60000`',
  }),
  sort: Type.String({
    maxLength: 32,
    description: 'a column, such as `took`, with a leading `-` for descending order',
  }),
});
const JobsQuery = Type.Object({ ...TasksQuery.properties, ...jobFilter }, closed);

/** Each page costs a read of the whole history, so pages are large. */
const searchPageSize = 10_000;
const SearchQuery = Type.Object({ ...taskFilter, ...jobFilter, page: pageFields.page }, closed);

function selectionOf(
  { principal: { id, actor, role } }: AuthenticatedCaller,
  query: Static<typeof SearchQuery>,
  size: number,
): Omit<Selection, 'list'> {
  const { kind, program, schedule: scheduleId, filter, sort, page } = query;
  return {
    reader: { principal: { id, actor, role } },
    filter: { ...taskFilterOf(query), ...definedFields({ kind, program, scheduleId }) },
    ...((filter ?? sort) !== undefined && { search: definedFields({ filter, sort }) }),
    page: { offset: (page - 1) * size, limit: size },
  };
}

const streams = [
  {
    list: 'tasks',
    summary: 'Stream one page of the task list, running tasks first',
    description:
      'Server-sent events as in `/stream/nodes`: one `snapshot` of the `tasks` and `totals` ' +
      'tables, then `task_update`. For the events of all tasks, use `/stream/events`.',
    querystring: TasksQuery,
  },
  {
    list: 'jobs',
    summary: 'Stream one page of the job list, running jobs first',
    description:
      'Like `/stream/tasks`, with the tables `jobs` and `totals`. A job array is one row, and so are ' +
      'the function workers of one program. Replicas are omitted unless `kind` is `replica`.',
    querystring: JobsQuery,
  },
] as const;

/**
 * Registers the submission routes. A request repeated with its idempotency key creates no new task.
 */
export function taskRoutes(app: App, submissions: TaskSubmissions, retries: TaskRetries): void {
  app.post(
    '/tasks',
    {
      schema: {
        ...routeMetadata(
          'tasks',
          'Submit a task',
          'submitter',
          'Returns once the task is durably stored.',
        ),
        headers: SubmitHeaders,
        body: refTo(Spec),
        response: jsonResponses(201, refTo(Task)),
      },
    },
    async (request, reply) => {
      reply.statusCode = 201;
      const { caller, body, headers } = request;
      return success(
        request,
        await submissions.submit(authenticatedCaller(caller), body, headers['idempotency-key']),
      );
    },
  );
  app.post(
    '/tasks/batch',
    {
      schema: {
        ...routeMetadata(
          'tasks',
          'Submit a batch of tasks',
          'submitter',
          'Creates all of the tasks or none.',
        ),
        headers: SubmitHeaders,
        body: Batch,
        response: jsonResponses(
          201,
          Type.Object({ ids: Type.Array(Type.String()), policy_warnings: PolicyWarnings }),
        ),
      },
    },
    async (request, reply) => {
      reply.statusCode = 201;
      const { caller, body, headers } = request;
      const ids = await submissions.submitBatch(
        authenticatedCaller(caller),
        body.tasks,
        headers['idempotency-key'],
      );
      const warnings = submissions.policyWarnings(authenticatedCaller(caller), body.tasks);
      return success(request, { ids, ...warnings });
    },
  );
  retryRoute(app, retries);
}

/** Registers `/stream/tasks` and `/stream/jobs`, which stream the changes to one page of a list. */
export function taskStreams(app: App, live: LiveTaskOperations, stopping: AbortSignal): void {
  for (const { list, summary, description, querystring } of streams) {
    const schema = {
      ...routeMetadata('tasks', summary, 'viewer', description),
      // Both queries are valid values of the wider one.
      querystring: querystring as typeof JobsQuery,
      response: contentResponses('Server-sent events', 'text/event-stream'),
    };
    app.get(`/stream/${list}`, { schema }, async (request, reply) => {
      const { query } = request;
      const { page_size: size, limit: framesMax = Number.POSITIVE_INFINITY } = query;
      const caller = authenticatedCaller(request.caller);
      const selection = { list, ...selectionOf(caller, query, size) };
      return await sendLive({ request, reply, stopping, framesMax }, (follower, signal) =>
        live.follow(caller, selection, lastIdOf(request), follower, signal),
      );
    });
  }
}

/** Registers `/jobs`, from which the console exports its list. */
export function jobSearchRoute(app: App, live: LiveTaskOperations): void {
  const schema = {
    ...routeMetadata(
      'tasks',
      'List all jobs that match a filter',
      'viewer',
      `The rows of \`/stream/jobs\`, ${searchPageSize} on each page.`,
    ),
    querystring: SearchQuery,
    response: jsonResponses(
      200,
      Type.Object({ items: Type.Array(Type.Unsafe<object>({ type: 'object' })), total: Count }),
    ),
  };
  app.get('/jobs', { schema }, async (request) => {
    const caller = authenticatedCaller(request.caller);
    const selection = selectionOf(caller, request.query, searchPageSize);
    const { items, total } = await live.search(caller, { list: 'jobs', ...selection });
    return success(request, { items: [...items], total });
  });
}

function retryRoute(app: App, retries: TaskRetries): void {
  app.post(
    '/tasks/:id/retry',
    {
      config: { isBodyOptional: true },
      schema: {
        ...routeMetadata(
          'tasks',
          'Run a task again as a new task, optionally with other resources or on another node',
          'owner',
        ),
        params: IdParams,
        headers: SubmitHeaders,
        body: TaskRetry,
        response: jsonResponses(201, refTo(Task)),
      },
    },
    async (request, reply) => {
      reply.statusCode = 201;
      const { caller, params, headers } = request;
      return success(
        request,
        await retries.retry(
          authenticatedCaller(caller),
          params.id,
          headers['idempotency-key'],
          request.body,
        ),
      );
    },
  );
}

export function stdinRoutes(app: App, files: FileOperations): void {
  streamingRoutes(app, (scope) => {
    scope.put(
      '/tasks/:id/stdin',
      {
        schema: {
          ...routeMetadata(
            'files',
            "Send a task's standard input",
            'owner',
            'For tasks with `"stdin": "stream"`. The end of the body closes stdin. If the upload is ' +
              'interrupted after its first byte, the task is cancelled. After a change of leader, send the input again from its start.',
          ),
          params: IdParams,
          body: uploadBody,
          response: jsonResponses(200, Type.Object({ size_bytes: Count })),
        },
      },
      async (request) => {
        const { id } = request.params;
        const content = request.raw;
        return success(request, {
          size_bytes: await files.writeStdin(authenticatedCaller(request.caller), id, content),
        });
      },
    );
  });
}
