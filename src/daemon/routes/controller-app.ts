import type { IdentitySource } from '../../accounts/ports.ts';
import { sessionRoutes, signinPages } from '../../accounts/routes/sessions.ts';
import { joinRoutes, programRoutes } from '../../cluster/enrolment/routes.ts';
import { deviceRoutes, deviceStream } from '../../cluster/inventory/routes.ts';
import { hypercoreRoutes } from '../../compat/hypercore/routes/spawn.ts';
import { showErrorLines, textRoutes } from '../../compat/retire-cluster/routes.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { ChannelAcceptor } from '../../lib/ports/network.ts';
import type { ConsoleFiles } from '../../lib/ports/process.ts';
import { mcpRoutes } from '../../mcp/routes/http.ts';
import { eventStream } from '../../observability/events/routes.ts';
import { metricsRoutes, RequestMetrics } from '../../observability/metrics/routes.ts';
import { userOf } from '../../platform/http/api/caller.ts';
import { type AppDeps, createApp } from '../../platform/http/app.ts';
import type { App } from '../../platform/http/app-types.ts';
import { Authenticator, type MemberOf, Peers } from '../../platform/http/authenticate.ts';
import { type Around, endpointRoutes } from '../../platform/http/endpoint-routes.ts';
import { errorHandler } from '../../platform/http/error-handler.ts';
import { describeApi } from '../../platform/http/openapi.ts';
import {
  authorityRoutes,
  type ClusterAuthorities,
  healthRoutes,
} from '../../platform/http/public-routes.ts';
import { BodyDeadline } from '../../platform/http/read-body.ts';
import { ApiServer, type ApiServerOptions, serverTiming } from '../../platform/http/server.ts';
import { FailedSignins, SigninGuard } from '../../platform/http/signin-throttle.ts';
import type { StoreHealth } from '../../tasks/controller/queue.ts';
import { logRoutes, nodeLogRoutes } from '../../tasks/routes/logs.ts';
import {
  blobRoutes,
  groupArchiveRoutes,
  keptRoutes,
  outputRoutes,
} from '../../tasks/routes/outputs.ts';
import { stdinRoutes, taskRoutes, taskStream } from '../../tasks/routes/tasks.ts';
import { connectionRoutes, terminalRoutes } from '../../tasks/terminals/routes.ts';
import { commandRoutes } from '../../web/routes/commands.ts';
import { consoleRoutes } from '../../web/routes/console.ts';
import { pageRoutes, showErrorPage } from '../../web/routes/pages.ts';
import type { Operations } from '../controller/operations.ts';
import { internalRoutes } from './internal.ts';

export interface ControllerAppDeps extends AppDeps {
  readonly operations: Operations;
  readonly clock: Clock;
  readonly failedSignins: FailedSignins;
  readonly console: ConsoleFiles;
  readonly channels: ChannelAcceptor;
  readonly version: string;
  authorities(): ClusterAuthorities;
  storeHealth(): StoreHealth;
  readonly stopping: AbortSignal;
}

/** The door of a controller: every route there is. */
export function createControllerApp(deps: ControllerAppDeps): App {
  const { operations, stopping } = deps;
  const signinGuard = new SigninGuard(deps.clock, deps.failedSignins);
  const app = createApp(deps);
  const requests = new RequestMetrics(app);
  const metrics = { prometheus: operations.prometheus, requests };
  const apiDocument = describeApi(app, deps.version);
  healthRoutes(app, deps.storeHealth);
  authorityRoutes(app, deps.authorities);
  app.register(async (api: App) => apiRoutes(api, deps, signinGuard), { prefix: '/api/v1' });
  app.get('/api/v1/openapi.json', { schema: { hide: true, needs: 'viewer' } }, async () =>
    apiDocument(),
  );
  eventStream(app, operations.events, stopping);
  deviceStream(app, operations.devices, stopping);
  taskStream(app, operations.liveTasks, stopping);
  metricsRoutes(app, metrics);
  mcpRoutes(app, deps);
  hypercoreRoutes(app, deps);
  app.register(
    async (text: App) => {
      text.setErrorHandler(errorHandler(showErrorLines));
      textRoutes(text, operations, stopping);
      metricsRoutes(text, metrics);
    },
    { prefix: '/text' },
  );
  internalRoutes(app, operations, stopping);
  connectionRoutes(app, deps);
  terminalRoutes(app, deps);
  consoleRoutes(app, deps.console);
  app.register(async (pages: App) => {
    pages.setErrorHandler(errorHandler(showErrorPage));
    pageRoutes(pages, apiDocument);
    signinPages(pages, { ...deps, signinGuard });
  });
  return app;
}

/** Adds the routes under `/api/v1`. */
function apiRoutes(api: App, deps: ControllerAppDeps, signinGuard: SigninGuard): void {
  const { operations, stopping } = deps;
  endpointRoutes(api, operations.answers, stopping, {
    'POST /users/:name/password': countFailures(signinGuard),
  });
  taskRoutes(api, operations);
  logRoutes(api, operations, stopping);
  outputRoutes(api, operations);
  keptRoutes(api, operations, stopping);
  groupArchiveRoutes(api, operations, stopping);
  nodeLogRoutes(api, operations.nodeLogs, stopping);
  deviceRoutes(api, operations.devices);
  commandRoutes(api, operations.commands, stopping);
  sessionRoutes(api, operations, signinGuard);
  joinRoutes(api, operations, deps.failedSignins);
  programRoutes(api, operations);
  blobRoutes(api, operations);
  stdinRoutes(api, operations);
}

/** Who changes their own password says the current one, which others may be guessing. */
function countFailures(guard: SigninGuard): NonNullable<Around[string]> {
  return async ({ caller }, input, answer) => {
    const user = userOf(caller);
    if (user === null || !('name' in input) || input.name !== user) return await answer();
    const who = { account: user, address: caller.source, isKnownThere: false };
    return await guard.attempt(who, answer);
  };
}

export interface ControllerServerOptions extends ApiServerOptions {
  readonly operations: Operations;
  readonly version: string;
  storeHealth(): StoreHealth;
  memberOf: MemberOf;
  readonly identities: IdentitySource;
}

/** The REST API, the pages and the local socket of a controller. */
export function createControllerServer(options: ControllerServerOptions): ApiServer {
  const { clock, timing = serverTiming } = options;
  const stopping = new AbortController();
  const bodies = new BodyDeadline(clock, timing);
  const failedSignins = new FailedSignins(clock);
  const app = createControllerApp({
    ...options,
    authenticator: new Authenticator({
      clock,
      failedSignins,
      peers: new Peers(options.memberOf),
      identities: options.identities,
      refused: (source, what) => void options.operations.signin.refused(source, what),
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
