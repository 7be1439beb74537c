import type { IncomingMessage, ServerResponse } from 'node:http';
import type { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Static, TSchema } from '../../lib/schema.ts';
import type { Caller } from './api/caller.ts';
import type { RoleRequirement } from './api/endpoint.ts';
import type { BodyReader } from './read-body.ts';
import type { HttpRequest, Reply } from './request.ts';

/** What a route takes and gives: checked, and shown in the OpenAPI document. */
export interface RouteSchema {
  /** It is not for programs: the document does not show it. */
  readonly hide?: boolean;
  readonly tags?: readonly string[];
  readonly summary?: string;
  readonly description?: string;
  readonly security?: readonly object[];
  /** Who may call it. Only of an open route it need not be said. */
  readonly needs?: RoleRequirement;
  readonly params?: TSchema;
  readonly querystring?: TSchema;
  readonly headers?: TSchema;
  readonly body?: TSchema;
  /** By status. */
  readonly response?: Readonly<Record<string, object>>;
}

/** What handlers get of a part of a request: the type of the schema that has checked it. */
export type Part<Schema, Name extends keyof RouteSchema> =
  Schema extends Readonly<Record<Name, infer Checked extends TSchema>> ? Static<Checked> : unknown;

/** Shows an error to the client: as an envelope, a page or lines. */
export type ShowError = (reply: Reply, error: MusterError, request: HttpRequest) => void;

interface RouteFlags {
  /** Anybody may call it: credentials are not looked at. */
  readonly open?: boolean;
  /** Its body is a stream that may take long, and nobody checks. */
  readonly streams?: boolean;
  /** It looks itself whether a key is limited to other parts of the API. */
  readonly checksScopes?: boolean;
  /** It asks itself for the role, since a refusal is written down. */
  readonly checksRole?: boolean;
  /** All fields of its body are optional: none means `{}`. */
  readonly takesNoBody?: boolean;
  /** What kinds of body it takes; default: JSON. */
  readonly bodies?: readonly BodyReader[];
  /** Default: as for all that may call it. */
  readonly bodyBytesMax?: number;
  /** HEAD is no question here; default: it is answered as GET, without a body. */
  readonly refusesHead?: boolean;
  /** Default: that of its app. */
  readonly showError?: ShowError;
}

export type RouteOptions<Schema extends RouteSchema> = Schema & RouteFlags;

/** Returns what to answer, unless it has sent that itself. */
export type Handler<Schema extends RouteSchema> = (
  request: HttpRequest<Schema>,
  reply: Reply,
) => unknown;

export interface Route extends RouteSchema, RouteFlags {
  readonly methods: readonly string[];
  /** `/a/:b/*`, with the prefix of its app. */
  readonly url: string;
}

type AddRoute = <Schema extends RouteSchema>(
  url: string,
  options: RouteOptions<Schema>,
  handler: Handler<Schema>,
) => void;

/** The routes of a door, and what answers requests by them. */
export interface App {
  readonly clock: Clock;
  readonly routes: readonly Route[];
  readonly get: AddRoute;
  readonly post: AddRoute;
  readonly put: AddRoute;
  readonly delete: AddRoute;
  readonly head: AddRoute;
  /** For every method that has no route of its own at this path. */
  readonly all: AddRoute;
  /** For the methods that are named. */
  route<Schema extends RouteSchema>(
    methods: readonly string[],
    url: string,
    options: RouteOptions<Schema>,
    handler: Handler<Schema>,
  ): void;
  /** The same app, for routes that have more in common. */
  within(common: { readonly prefix?: string; readonly showError?: ShowError }): App;
  answer(request: IncomingMessage, response: ServerResponse): void;
  /** Does the caller still have the rights that the request began with? */
  mayStill(request: { readonly raw: IncomingMessage; readonly caller: Caller }): boolean;
}
