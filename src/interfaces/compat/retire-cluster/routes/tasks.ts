/** The routes of Retire-Cluster's REST API for tasks, which it submits by task type. */

import type { FastifyReply, FastifyRequest } from 'fastify';
import type { OutputStreamName } from '../../../../core/tasks/api/logs.ts';
import type { TaskView } from '../../../../core/tasks/api/tasks.ts';
import type { LogOperations } from '../../../../core/tasks/controller/logs/logs.ts';
import type { TaskRetries } from '../../../../core/tasks/controller/task-retries.ts';
import type { TaskSubmissions } from '../../../../core/tasks/controller/task-submissions.ts';
import { SubmitHeaders } from '../../../../core/tasks/routes/tasks.ts';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import { TaskSpec } from '../../../../domain/tasks/spec.ts';
import { isTerminal, type TaskState } from '../../../../domain/tasks/states.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { optional, Type } from '../../../../lib/schema.ts';
import { authenticatedCaller } from '../../../../platform/http/api/caller.ts';
import { closed } from '../../../../platform/http/api/endpoint.ts';
import { success, successPage } from '../../../../platform/http/envelope.ts';
import type { RouteContext } from '../../../../platform/http/route-context.ts';
import { IdParams } from '../../../../platform/http/route-schema.ts';
import { type CompatContext, compatContext } from '../../routes/compat-context.ts';
import { assertBody } from '../../routes/request-body.ts';
import {
  payloadSchemaOf,
  resultDataOf,
  specOf,
  TaskRequest,
  taskTypeNames,
} from '../model/task-types.ts';
import { restPageFields } from './views.ts';

export interface TaskRoutesDeps {
  readonly taskSubmissions: Pick<TaskSubmissions, 'submit'>;
  readonly taskRetries: Pick<TaskRetries, 'retry'>;
  readonly logs: LogOperations;
}

/** Resolves with the response body. */
async function submitTask(
  submissions: TaskRoutesDeps['taskSubmissions'],
  request: FastifyRequest,
  reply: FastifyReply,
): Promise<object> {
  const { body, caller, headers } = request;
  assertBody(TaskRequest, body);
  assertBody(payloadSchemaOf(body.task_type), body.payload ?? {});
  // Retire-Cluster queues a task until a suitable device joins.
  const spec = { ...specOf(body), queue_if_unsatisfiable: true };
  assertBody(TaskSpec, spec);
  assertBody(SubmitHeaders, headers);
  const { 'idempotency-key': key = body.task_id } = headers;
  if (body.task_id !== undefined && body.task_id !== key) {
    throw new MusterError('INVALID_ARGUMENT', 'task_id differs from the Idempotency-Key header', {
      suggestion: 'send only one of them',
    });
  }
  const task = await submissions.submit(authenticatedCaller(caller), spec, key);
  reply.code(201);
  return success(request, {
    task_id: task.id,
    task: statusOf(task),
    submitted_at: task.created_at,
  });
}

const Text = Type.String({ maxLength: 128 });
const listFilters = optional({ status: Text, task_type: Text, device_id: Text });
const ListQuery = Type.Object({ ...listFilters, ...restPageFields }, closed);

export function addTaskRoutes(context: RouteContext, deps: TaskRoutesDeps): void {
  const schema = { hide: true, tags: ['tasks'], needs: 'viewer' } as const;
  const byId = { schema: { ...schema, params: IdParams } };
  const submitting = { ...schema, needs: 'submitter' } as const;
  const changing = { schema: { ...submitting, params: IdParams } };
  context.api((app) => {
    app.post('/tasks', { schema: submitting }, (request, reply) =>
      submitTask(deps.taskSubmissions, request, reply),
    );
    app.get('/tasks', { schema: { ...schema, querystring: ListQuery } }, async (request, reply) => {
      const { status, task_type: name, device_id: node, ...page } = request.query;
      const state = status === 'success' ? 'completed' : status;
      const { items, total } = await compatContext(context, reply).call('GET /tasks', {
        ...page,
        ...(state && { state }),
        ...(name && { name }),
        ...(node && { node }),
      });
      return successPage(request, page, { items: items.map(statusOf), total });
    });
    app.post('/tasks/:id/cancel', changing, async (request, reply) => {
      const { call } = compatContext(context, reply);
      return success(request, statusOf(await call('POST /tasks/:id/cancel', request.params)));
    });
    app.post('/tasks/:id/retry', changing, async (request) =>
      success(
        request,
        statusOf(
          await deps.taskRetries.retry(authenticatedCaller(request.caller), request.params.id),
        ),
      ),
    );
    app.get('/tasks/types', { schema }, async (request) =>
      success(request, {
        supported_types: taskTypeNames,
        builtin_types: taskTypeNames,
        custom_types: [],
        total_count: taskTypeNames.length,
      }),
    );
    app.get('/tasks/statistics', { schema }, async (request, reply) => {
      const { tasks } = await compatContext(context, reply).call('GET /status', {});
      const { completed, ...others } = tasks;
      return success(request, {
        queue_stats: {
          total_tasks: Object.values(tasks).reduce((sum, count) => sum + count, 0),
          by_status: { ...others, success: completed },
        },
        current_load: { pending_tasks: tasks.pending + tasks.queued, running_tasks: tasks.running },
      });
    });
    for (const path of ['/tasks/:id', '/tasks/:id/status'])
      app.get(path, byId, async (request, reply) => {
        const { call } = compatContext(context, reply);
        return success(request, statusOf(await call('GET /tasks/:id', request.params)));
      });
    app.get('/tasks/:id/result', byId, async (request, reply) =>
      success(request, await resultOf(compatContext(context, reply), deps.logs, request.params.id)),
    );
  });
}

function statusName(state: TaskState): string {
  return state === 'completed' ? 'success' : state;
}

function statusOf(task: TaskView) {
  return {
    task_id: task.id,
    task_type: task.name,
    status: statusName(task.state),
    priority: task.priority,
    created_at: task.created_at,
    assigned_device_id: task.node,
    started_at: task.started_at,
    completed_at: task.ended_at,
    execution_time_seconds: task.execution_ms === null ? null : task.execution_ms / 1000,
    retry_count: task.retries,
    is_terminal: isTerminal(task.state),
  };
}

/** Rejects with NOT_FOUND until the task has ended, as Retire-Cluster does. */
async function resultOf(context: CompatContext, logs: LogOperations, id: string) {
  const task = await context.call('GET /tasks/:id', { id });
  if (!isTerminal(task.state)) {
    throw new MusterError('NOT_FOUND', `task ${task.id} has no result yet`, {
      suggestion: `wait for it: GET /api/v1/tasks/${task.id}/wait`,
    });
  }
  const read = async (stream: OutputStreamName) => {
    const query = { taskId: task.id, streams: [stream], tailBytes: taskLimits.tailBytesMax };
    if (task[`${stream}_bytes`] === 0) return '';
    return (await logs.readTail(context.caller, query, context.signal)).bytes.toString();
  };
  const stdout = await read('stdout');
  const stderr = await read('stderr');
  const { command, exit_code: exitCode, usage } = task;
  const isCompleted = task.state === 'completed';
  return {
    ...statusOf(task),
    worker_device_id: task.node,
    result_data: isCompleted
      ? resultDataOf(task.name, { command, exitCode, stdout, stderr })
      : null,
    error_message: isCompleted ? null : task.reason,
    error_traceback: isCompleted ? null : stderr,
    // This is the format of the `task_result` message.
    result: {
      output: stdout.replace(/\n$/, ''),
      exit_code: exitCode,
      metrics: {
        cpu_time: usage?.cpu_ms === undefined ? null : usage.cpu_ms / 1000,
        memory_peak: usage?.memory_peak_bytes ?? null,
      },
    },
  };
}
