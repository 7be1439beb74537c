/** The list of the hand-written routes of tasks. */
import type { RouteContext } from '../../../platform/http/route-context.ts';
import type { tasksModule } from '../controller-module.ts';
import { programRoutes } from '../programs/routes.ts';
import { internalTaskRoutes } from './internal.ts';
import { logRoutes } from './logs.ts';
import { blobRoutes, bulkRoutes, outputRoutes, retainedFileRoutes } from './outputs.ts';
import { jobSearchRoute, stdinRoutes, taskRoutes, taskStreams } from './tasks.ts';

export function addTaskRoutes(
  { app, api, stopping }: RouteContext,
  { operations }: ReturnType<typeof tasksModule>,
): void {
  const { taskSubmissions, taskRetries, files, logs, liveTasks } = operations;
  taskStreams(app, liveTasks, stopping);
  internalTaskRoutes(app, operations, stopping);
  api((scope) => {
    taskRoutes(scope, taskSubmissions, taskRetries);
    jobSearchRoute(scope, liveTasks);
    logRoutes(scope, logs, stopping);
    outputRoutes(scope, files);
    retainedFileRoutes(scope, files, stopping);
    blobRoutes(scope, files);
    bulkRoutes(scope, files, stopping);
    stdinRoutes(scope, files);
    programRoutes(scope, operations.programs, stopping);
  });
}
