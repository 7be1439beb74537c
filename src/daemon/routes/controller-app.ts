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
import { type AppParts, createApp } from '../../platform/http/app.ts';
import type { App } from '../../platform/http/app-types.ts';
import { Authenticator, type MemberOf, Peers } from '../../platform/http/authenticate.ts';
import { type Around, verbRoutes } from '../../platform/http/endpoint-routes.ts';
import { describeApi } from '../../platform/http/openapi.ts';
import {
  authorityRoutes,
  type ClusterAuthorities,
  healthRoutes,
} from '../../platform/http/public-routes.ts';
import { BodyDeadline } from '../../platform/http/read-body.ts';
import { Door, type DoorOptions, doorTiming } from '../../platform/http/server.ts';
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

export interface ControllerAppParts extends AppParts {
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
export function createControllerApp(parts: ControllerAppParts): App {
  const { operations, stopping } = parts;
  const signinGuard = new SigninGuard(parts.clock, parts.failedSignins);
  const requests = new RequestMetrics();
  const app = createApp({ ...parts, counter: requests });
  const metrics = { prometheus: operations.prometheus, requests };
  const apiDocument = describeApi(app, parts.version);
  const api = app.within({ prefix: '/api/v1' });
  healthRoutes(app, parts.storeHealth);
  authorityRoutes(app, parts.authorities);
  verbRoutes(api, operations.answers, stopping, {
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
  joinRoutes(api, operations, parts.failedSignins);
  programRoutes(api, operations);
  api.get('/openapi.json', { hide: true, needs: 'viewer' }, apiDocument);
  blobRoutes(api, operations);
  stdinRoutes(api, operations);
  eventStream(app, operations.events, stopping);
  deviceStream(app, operations.devices, stopping);
  taskStream(app, operations.liveTasks, stopping);
  metricsRoutes(app, metrics);
  mcpRoutes(app, parts);
  hypercoreRoutes(app, parts);
  const text = app.within({ prefix: '/text', showError: showErrorLines });
  textRoutes(text, operations, stopping);
  metricsRoutes(text, metrics);
  internalRoutes(app, operations, stopping);
  connectionRoutes(app, parts);
  terminalRoutes(app, parts);
  consoleRoutes(app, parts.console);
  const pages = app.within({ showError: showErrorPage });
  pageRoutes(pages, apiDocument);
  signinPages(pages, { ...parts, signinGuard });
  return app;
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

export interface ControllerDoorOptions extends DoorOptions {
  readonly operations: Operations;
  readonly version: string;
  storeHealth(): StoreHealth;
  memberOf: MemberOf;
  readonly identities: IdentitySource;
}

/** The REST API, the pages and the local socket of a controller. */
export function createControllerDoor(options: ControllerDoorOptions): Door {
  const { clock, timing = doorTiming } = options;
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
  return new Door({
    ...options,
    makeApp: async () => app,
    isLazy: false,
    credentials: options.credentials(),
    timing,
    stopping,
    close: async () => bodies.stop(),
  });
}
