/** Creates the Fastify instance with the hooks that all routes share: authentication, limits and errors. */

import type { IncomingMessage } from 'node:http';
import { Readable } from 'node:stream';
import Fastify, {
  type FastifyReply,
  type FastifyRequest,
  type FastifyServerOptions,
} from 'fastify';
import { hasRole } from '../../domain/roles.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { requestIdHeader } from '../../lib/request-context.ts';
import { replacementForLegacyPath } from '../../lib/retire-cluster-names.ts';
import { platformLimits } from '../limits.ts';
import { type Caller, requireScope, requireSignedIn } from './api/caller.ts';
import { requireAccess } from './api/handlers.ts';
import type { App } from './app-types.ts';
import type { Authenticator } from './authenticate.ts';
import type { BodyDeadline } from './body-deadline.ts';
import { pageHeaders, securityHeaders } from './browser-security.ts';
import { errorHandler } from './error-handler.ts';
import { requireForwarderToken } from './forwarder.ts';
import { controllersHeader } from './model/failover.ts';
import { sessionProof } from './model/session-cookie.ts';
import { errorPage } from './page.ts';
import type { RateLimits } from './ports.ts';
import { requireWithinRateLimit } from './rate-limit.ts';
import { acceptJson, limitBodies } from './read-body.ts';
import { contextOf, logRequest, requestIds } from './request-ids.ts';
import { compileValidator } from './validation.ts';

/** Long enough for a path in a task's working directory with every character percent-encoded. */
const maxParamLength = 3 * taskLimits.pathLengthMax;

export interface AppDeps {
  readonly authenticator: Authenticator;
  readonly bodies: BodyDeadline;
  /** Absent on a node that forwards requests, because the controller enforces the limits. */
  readonly rateLimits?: RateLimits;
  readonly clock: Clock;
  readonly log: Log;
  /** Whether successful reads are logged too, at debug level. Default: false. */
  readonly logsReads?: boolean | undefined;
  /** Returns the `host:port` of each controller's API server. Default: none. */
  readonly controllerAddresses?: (() => readonly string[]) | undefined;
}

/** Returns an app without routes. It does not listen: `ApiServer` passes requests to `app.routing`. */
export function createApp(deps: AppDeps): App {
  const { authenticator, bodies, clock, log, controllerAddresses = () => [] } = deps;
  const handleError = errorHandler();
  const app: App = Fastify({
    genReqId: requestIds(),
    bodyLimit: taskLimits.requestBytesMax,
    routerOptions: { maxParamLength },
    // Disable the plugin timeout. Our plugins only add routes, so it could only expire on an
    // overloaded machine.
    pluginTimeout: 0,
    // No hook runs for a URL that the router rejects, so add the security headers here.
    frameworkErrors: (error, request, reply) =>
      handleError(
        error,
        request,
        reply.headers(securityHeaders).header(requestIdHeader, request.id),
      ),
    schemaController: { compilersFactory },
  });
  app.decorate('clock', clock);
  app.decorate('bodies', bodies);
  app.decorate('daemonLog', log);
  app.decorate('controllerAddresses', controllerAddresses);
  app.decorate('isStillAuthorised', ({ raw, caller }) =>
    isStillAuthorised(authenticator, raw, caller),
  );
  app.decorate('countRequest', (request, reply) => {
    if (deps.rateLimits) requireWithinRateLimit(deps.rateLimits, request, reply);
  });
  app.decorateRequest('caller');
  app.setErrorHandler(handleError);
  app.addHook('onRoute', (route) => {
    if (route.config?.open) route.bodyLimit ??= platformLimits.unauthenticatedRequestBytesMax;
    else if (route.schema?.needs === undefined) {
      throw new Error(`route ${route.url} must declare a required role or be open`);
    }
  });
  // Runs before the body is read, so a rejected client cannot make the server buffer one.
  app.addHook('onRequest', (request, reply, done) => {
    reply.headers(securityHeaders);
    reply.raw.setHeader(requestIdHeader, request.id);
    requireForwarderToken(request.raw);
    requireHost(request.raw);
    authenticate(deps, request, reply);
    // The proof is part of the credentials, so the schemas of the routes do not list it.
    if (request.query) Reflect.deleteProperty(request.query, sessionProof.parameter);
    const controllers = request.caller.principal === null ? [] : controllerAddresses();
    // Set it on the raw response, so that streamed responses have it too.
    if (controllers.length > 1) reply.raw.setHeader(controllersHeader, controllers.join(','));
    if (request.is404) rejectUnknownRoute(request, reply);
    else done();
  });
  // Closes response streams that no client will receive. For a HEAD request, Fastify would
  // otherwise read a whole file only to discard it.
  app.addHook('onSend', (request, reply, payload, done) => {
    const isUnwanted = request.method === 'HEAD' || reply.raw.destroyed;
    if (isUnwanted && payload instanceof Readable) payload.destroy();
    done();
  });
  app.addHook('onResponse', (request, reply, done) => {
    logRequest(log, request, reply, deps.logsReads ?? false);
    done();
  });
  app.removeAllContentTypeParsers();
  acceptJson(app);
  limitBodies(app);
  return app;
}

type CompilersFactory = NonNullable<
  NonNullable<FastifyServerOptions['schemaController']>['compilersFactory']
>;

// Fastify declares these factories with the types of its default compilers, which are not loaded.
const compilersFactory = {
  buildValidator: () => compileValidator,
  // Response schemas are only documentation. Compiling serialisers from them would slow every start.
  buildSerializer: () => () => (value: unknown) => JSON.stringify(value),
} as unknown as CompilersFactory;

/**
 * Rejects an HTTP/1.1 request without a Host header. The HTTP server can check this too, but would
 * not respond with the JSON error envelope.
 */
function requireHost(raw: IncomingMessage): void {
  if (raw.headers.host !== undefined || raw.httpVersion === '1.0') return;
  throw new MusterError('INVALID_ARGUMENT', 'the request has no Host header');
}

/** Sets `request.caller`, and throws unless the caller may use the route. */
function authenticate(
  { authenticator }: AppDeps,
  request: FastifyRequest,
  reply: FastifyReply,
): void {
  const { raw, server } = request;
  const { config, schema } = request.routeOptions;
  if (request.is404 || config.open) {
    request.caller = { ...authenticator.anonymous(raw), request: contextOf(request) };
    return;
  }
  const caller = authenticator.caller(raw);
  request.caller = {
    ...caller,
    accessChecks: new Set(),
    request: contextOf(request),
    isStillAuthorised: () => server.isStillAuthorised({ raw, caller }),
  };
  requireSignedIn(request.caller);
  server.countRequest(request, reply);
  if (!config.checksScopes) requireScope(request.caller, schema?.tags?.[0]);
  if (!config.checksRole) requireAccess(request.caller, schema?.needs ?? 'admin');
}

function isStillAuthorised(
  authenticator: Authenticator,
  raw: IncomingMessage,
  caller: Caller,
): boolean {
  if (caller.principal === null) return true;
  const { role } = caller.principal;
  try {
    const { principal, isStillAuthorised: recheck } = authenticator.caller(raw);
    // An in-process request depends on the permissions of the request that started it.
    if (recheck?.() === false) return false;
    if (isUntrustedNode(principal) && !isUntrustedNode(caller.principal)) return false;
    return principal !== null && (role === null || hasRole(principal.role, role));
  } catch {
    return false;
  }
}

const isUntrustedNode = (principal: Caller['principal']) =>
  principal?.kind === 'node' && principal.isUntrusted === true;

const routeMethods = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE'] as const;

/** Responds with 405 if the path exists for another method, and otherwise with 404. */
function rejectUnknownRoute(request: FastifyRequest, reply: FastifyReply): void {
  const [path = '/'] = request.url.split(/[?#]/, 1);
  const allowed = routeMethods
    .filter((method) => Boolean(request.server.findRoute({ method, url: path })))
    .join(', ');
  if (allowed !== '') {
    reply.header('allow', allowed);
    throw new MusterError(
      'METHOD_NOT_ALLOWED',
      `method ${request.method} is not allowed for this path`,
      {
        details: `allowed methods: ${allowed}`,
      },
    );
  }
  const error = new MusterError('NOT_FOUND', 'no endpoint exists at this path', {
    details: path.slice(0, 200),
    suggestion: replacementForLegacyPath(path) ?? 'see the API reference at /docs/api/',
  });
  if (request.headers.accept?.includes('text/html') !== true) throw error;
  reply.code(404).headers(pageHeaders).send(errorPage(error));
}
