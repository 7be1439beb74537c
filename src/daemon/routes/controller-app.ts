/**
 * The controller's API server: the declared endpoints of all modules, and the hand-written routes.
 */
import { sessionRoutes, signinPages } from '../../accounts/routes/sessions.ts';
import { executableRoutes, joinRoutes } from '../../cluster/enrolment/routes.ts';
import { deviceRoutes, deviceStream } from '../../cluster/inventory/routes.ts';
import { membershipRoutes } from '../../cluster/routes.ts';
import { hypercoreRoutes } from '../../compat/hypercore/routes/spawn.ts';
import { sendPlainTextError, textRoutes } from '../../compat/retire-cluster/routes.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { ChannelAcceptor } from '../../lib/ports/network.ts';
import type { ConsoleFiles } from '../../lib/ports/process.ts';
import { mcpRoutes } from '../../mcp/routes/http.ts';
import { eventStream } from '../../observability/events/routes.ts';
import { metricsRoutes, RequestMetrics } from '../../observability/metrics/routes.ts';
import { userOf } from '../../platform/http/api/caller.ts';
import { type AppDeps, createApp } from '../../platform/http/app.ts';
import type { App } from '../../platform/http/app-types.ts';
import { Authenticator, Peers } from '../../platform/http/authenticate.ts';
import { BodyDeadline } from '../../platform/http/body-deadline.ts';
import { type EndpointMiddleware, endpointRoutes } from '../../platform/http/endpoint-routes.ts';
import { errorHandler } from '../../platform/http/error-handler.ts';
import { describeApi } from '../../platform/http/openapi.ts';
import {
  type ClusterAuthorities,
  caCertificateRoutes,
  healthRoutes,
} from '../../platform/http/public-routes.ts';
import { ApiServer, type ApiServerOptions } from '../../platform/http/server.ts';
import { serverTiming } from '../../platform/http/server-timing.ts';
import { FailedSignins, SigninGuard } from '../../platform/http/signin-throttle.ts';
import { internalTaskRoutes } from '../../tasks/routes/internal.ts';
import { logRoutes, nodeLogRoutes } from '../../tasks/routes/logs.ts';
import {
  blobRoutes,
  groupArchiveRoutes,
  outputRoutes,
  retainedFileRoutes,
} from '../../tasks/routes/outputs.ts';
import { stdinRoutes, taskRoutes, taskStream } from '../../tasks/routes/tasks.ts';
import { connectionRoutes, terminalRoutes } from '../../tasks/terminals/routes.ts';
import { commandRoutes } from '../../web/routes/commands.ts';
import { consoleRoutes } from '../../web/routes/console.ts';
import { pageRoutes, sendErrorPage } from '../../web/routes/pages.ts';
import type { Controller } from '../controller/controller.ts';

export interface ControllerAppDeps extends AppDeps {
  readonly controller: Controller;
  readonly clock: Clock;
  readonly failedSignins: FailedSignins;
  readonly console: ConsoleFiles;
  readonly channels: ChannelAcceptor;
  readonly version: string;
  authorities(): ClusterAuthorities;
  readonly stopping: AbortSignal;
}

/** Creates the HTTP application with all of a controller's routes. */
export function createControllerApp(deps: ControllerAppDeps): App {
  const { controller, stopping } = deps;
  const { modules, endpoints } = controller;
  const { tasks, logs, liveTasks } = modules.tasks.operations;
  const signinGuard = new SigninGuard(deps.clock, deps.failedSignins);
  const app = createApp(deps);
  const requests = new RequestMetrics(app);
  const metrics = { prometheus: modules.metrics.operations, requests };
  const apiDocument = describeApi(app, deps.version);
  healthRoutes(app, () => modules.scheduler.queue.storeHealth());
  caCertificateRoutes(app, deps.authorities);
  app.register(async (api: App) => apiRoutes(api, deps, signinGuard), { prefix: '/api/v1' });
  app.get('/api/v1/openapi.json', { schema: { hide: true, needs: 'viewer' } }, async () =>
    apiDocument(),
  );
  eventStream(app, modules.eventLog.operations, stopping);
  deviceStream(app, modules.inventory.operations, stopping);
  taskStream(app, liveTasks, stopping);
  metricsRoutes(app, metrics);
  mcpRoutes(app, { ...deps, endpoints, operations: { tasks, logs } });
  hypercoreRoutes(app, { ...deps, operations: { endpoints, logs } });
  app.register(
    async (text: App) => {
      text.setErrorHandler(errorHandler(sendPlainTextError));
      textRoutes(text, endpoints, stopping);
      metricsRoutes(text, metrics);
    },
    { prefix: '/text' },
  );
  internalTaskRoutes(app, modules.tasks.operations, stopping);
  membershipRoutes(app, { leave: modules.nodes.leave, running: modules.cluster.instance.running });
  connectionRoutes(app, { ...deps, operations: modules.terminals.operations });
  terminalRoutes(app, { ...deps, operations: modules.terminals.operations });
  consoleRoutes(app, deps.console);
  app.register(async (pages: App) => {
    pages.setErrorHandler(errorHandler(sendErrorPage));
    pageRoutes(pages, apiDocument);
    signinPages(pages, {
      ...deps,
      signinGuard,
      operations: { signin: modules.accounts.signin, endpoints },
    });
  });
  return app;
}

/** Adds the routes under `/api/v1`. */
function apiRoutes(api: App, deps: ControllerAppDeps, signinGuard: SigninGuard): void {
  const { controller, stopping } = deps;
  const { modules, endpoints } = controller;
  const { tasks, files, logs } = modules.tasks.operations;
  endpointRoutes(api, endpoints, stopping, {
    'POST /users/:name/password': countFailures(signinGuard),
  });
  taskRoutes(api, tasks);
  logRoutes(api, logs, stopping);
  outputRoutes(api, files);
  retainedFileRoutes(api, files, stopping);
  groupArchiveRoutes(api, modules.arrays.operations(), stopping);
  nodeLogRoutes(api, modules.nodeLogs.operations, stopping);
  deviceRoutes(api, modules.inventory.operations);
  commandRoutes(api, modules.web.operations, stopping);
  sessionRoutes(api, { signin: modules.accounts.signin, endpoints }, signinGuard);
  joinRoutes(api, modules.joining.join, deps.failedSignins);
  executableRoutes(api, modules.install.operations, modules.joining.join);
  blobRoutes(api, files);
  stdinRoutes(api, files);
}

/**
 * Throttles changes of one's own password like sign-ins, because they can be used to guess the
 * current password.
 */
function countFailures(guard: SigninGuard): NonNullable<EndpointMiddleware[string]> {
  return async ({ caller }, input, handle) => {
    const user = userOf(caller);
    if (user === null || !('name' in input) || input.name !== user) return await handle();
    const attempt = { account: user, address: caller.source, isKnownThere: false };
    return await guard.attempt(attempt, handle);
  };
}

export interface ControllerServerOptions extends ApiServerOptions {
  readonly controller: Controller;
  readonly version: string;
}

/** Creates the server for a controller's REST API, web pages and local socket. */
export function createControllerServer(options: ControllerServerOptions): ApiServer {
  const { clock, timing = serverTiming } = options;
  const { accounts, joining } = options.controller.modules;
  const stopping = new AbortController();
  const bodies = new BodyDeadline(clock, timing);
  const failedSignins = new FailedSignins(clock);
  const app = createControllerApp({
    ...options,
    authenticator: new Authenticator({
      clock,
      failedSignins,
      peers: new Peers((certificate) => joining.enrolment.memberOf(certificate)),
      identities: accounts.identities,
      refused: (source, what) => void accounts.signin.recordInvalidCredential(source, what),
    }),
    bodies,
    failedSignins,
    stopping: stopping.signal,
  });
  return new ApiServer({
    ...options,
    makeApp: async () => {
      await app.ready();
      return { routing: app.routing };
    },
    isLazy: false,
    credentials: options.credentials(),
    timing,
    stopping,
    close: async () => bodies.stop(),
  });
}
