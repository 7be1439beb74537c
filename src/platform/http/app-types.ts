/** Muster's additions to Fastify's types: decorators, route configuration and schema fields. */
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type {
  FastifyBaseLogger,
  FastifyInstance,
  FastifyReply,
  FastifyTypeProvider,
} from 'fastify';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { Static, TSchema } from '../../lib/schema.ts';
import type { Caller } from './api/caller.ts';
import type { RoleRequirement } from './api/endpoint.ts';
import type { BodyDeadline } from './body-deadline.ts';

/** Derives the types of `request.params`, `request.query` and `request.body` from the route's schemas. */
interface SchemaTypeProvider extends FastifyTypeProvider {
  readonly validator: this['schema'] extends TSchema ? Static<this['schema']> : unknown;
}

/** The Fastify instance that `createApp` returns, or one of its plugin scopes. */
export type App = FastifyInstance<
  Server,
  IncomingMessage,
  ServerResponse,
  FastifyBaseLogger,
  SchemaTypeProvider
>;

declare module 'fastify' {
  interface FastifyInstance {
    readonly clock: Clock;
    readonly bodies: BodyDeadline;
    /** The daemon's log. Fastify's own `log` is disabled. */
    readonly daemonLog: Log;
    /** Returns the `host:port` of each controller's API server. */
    controllerAddresses(): readonly string[];
    /** Returns whether the caller still has the permissions that it had when the request began. */
    isStillAuthorised(request: { readonly raw: IncomingMessage; readonly caller: Caller }): boolean;
    /** Counts one more request against the caller's rate limits. Throws RESOURCE_EXHAUSTED. */
    countRequest(request: FastifyRequest, reply: FastifyReply): void;
  }

  interface FastifyRequest {
    /** Set by the first `onRequest` hook. */
    caller: Caller;
  }

  interface FastifyContextConfig {
    /** If set, the route needs no authentication, and credentials are ignored. */
    readonly open?: boolean;
    /** If set, the handler reads the body from `request.raw`. `streamingRoutes` sets this. */
    readonly streams?: boolean;
    /** If set, the handler checks the scopes of an API key itself. */
    readonly checksScopes?: boolean;
    /**
     * If set, the handler checks the role itself, so that it can record a denial in the audit log.
     */
    readonly checksRole?: boolean;
    /** If set, a missing body is treated as `{}`. */
    readonly isBodyOptional?: boolean;
  }

  interface FastifySchema {
    /** The required role. Mandatory unless the route is `open`. */
    readonly needs?: RoleRequirement;
    /** Omits the route from the OpenAPI document. */
    readonly hide?: boolean;
    /** The first tag is also the scope that an API key needs. */
    readonly tags?: readonly string[];
    readonly summary?: string;
    readonly description?: string;
    readonly security?: readonly object[];
  }
}
