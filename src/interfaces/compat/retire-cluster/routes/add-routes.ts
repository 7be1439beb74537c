/** Registers all routes for clients of Retire-Cluster. */
import type { FastifyReply, FastifyRequest } from 'fastify';
import type { EventOperations } from '../../../../cluster/events/controller.ts';
import type { MetricsRoutesDeps } from '../../../../observability/metrics/routes.ts';
import type { RouteContext } from '../../../../platform/http/route-context.ts';
import type { CommandOperations } from '../../../web/controller.ts';
import { addDeviceRoutes, addLogStream } from './cluster.ts';
import { commandHandler } from './command.ts';
import { addDeviceDetailRoutes, type DeviceRoutesDeps } from './devices.ts';
import {
  addTaskRoutes,
  isTaskListRequest,
  listTasks,
  submitTask,
  type TaskRoutesDeps,
} from './tasks.ts';
import { addTextRoutes } from './text.ts';

interface RetireClusterDeps extends TaskRoutesDeps, DeviceRoutesDeps {
  readonly metrics: MetricsRoutesDeps;
  readonly events: EventOperations;
  readonly commands: CommandOperations;
}

export function addRetireClusterRoutes(context: RouteContext, deps: RetireClusterDeps): void {
  addTextRoutes(context, deps.metrics);
  addDeviceRoutes(context);
  addDeviceDetailRoutes(context, deps);
  addLogStream(context, deps.events);
  addTaskRoutes(context, deps);
  const runCommand = commandHandler(context, deps.commands);
  // Both systems use these paths. A field that only Retire-Cluster sends selects its format.
  context.app.addHook('preValidation', (request, reply, done) => {
    if (isPosted(request, '/api/v1/tasks', 'task_type'))
      respond(reply, submitTask(deps, request, reply));
    else if (isPosted(request, '/api/v1/command', 'command'))
      respond(reply, runCommand(request, reply));
    else if (isTaskListRequest(request)) respond(reply, listTasks(context, request, reply));
    else done();
  });
}

function isPosted({ body, routeOptions }: FastifyRequest, url: string, field: string): boolean {
  return typeof body === 'object' && body !== null && field in body && routeOptions.url === url;
}

function respond(reply: FastifyReply, response: Promise<object>): void {
  // Send errors too: if the payload is an error, Fastify calls the route's error handler.
  const send = (payload: unknown) => void reply.send(payload);
  response.then(send, send);
}
