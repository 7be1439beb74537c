/** Generates a Fastify route for each declared API endpoint. */
import type { FastifyRequest } from 'fastify';
import { type TSchema, Type } from '../../lib/schema.ts';
import { type ApiEndpoint, closed, type Page } from './api/endpoint.ts';
import type { EndpointContext } from './api/handlers.ts';
import type { App } from './app-types.ts';
import { type PageSelection, success, successPage } from './envelope.ts';
import { jsonResponses, pagedResponses, routeMetadata } from './route-schema.ts';
import { requestAbortSignal } from './streams.ts';

/** Lists the API endpoints and dispatches calls to their handlers. */
export interface EndpointDispatcher {
  endpoints(): readonly ApiEndpoint[];
  invoke(at: string, input: object, context: EndpointContext): Promise<unknown>;
}

/** Middleware for individual endpoints, keyed by route. Used to throttle password checks. */
export type EndpointMiddleware = Readonly<
  Partial<
    Record<
      string,
      (request: FastifyRequest, input: object, answer: () => Promise<unknown>) => Promise<unknown>
    >
  >
>;

/** Registers one route for each endpoint. */
export function endpointRoutes(
  app: App,
  dispatcher: EndpointDispatcher,
  stopping: AbortSignal,
  middleware: EndpointMiddleware = {},
): void {
  for (const endpoint of dispatcher.endpoints()) {
    const [method = '', url = ''] = endpoint.route.split(' ');
    const wrap = middleware[endpoint.route] ?? ((_request, _input, answer) => answer());
    app.route({
      method,
      url,
      config: { checksRole: true, isBodyOptional: method === 'POST' },
      schema: schemaOf(endpoint, method, url),
      handler: async (request, reply) => {
        const { params, query, body, caller } = request;
        // Path parameters come last, so that the body or query cannot override them.
        const input = Object.assign({}, method === 'POST' ? body : query, params);
        const getSignal = () => requestAbortSignal(reply, stopping);
        const data = await wrap(request, input, () =>
          dispatcher.invoke(endpoint.route, input, { caller, abortSignal: getSignal }),
        );
        if (endpoint.creates) reply.statusCode = 201;
        if (!endpoint.isPaged) return success(request, data);
        // The schema's defaults have filled in `page` and `page_size`.
        return successPage(request, input as PageSelection, data as Page<unknown>);
      },
    });
  }
}

function schemaOf(endpoint: ApiEndpoint, method: string, url: string) {
  const fields = Object.entries<TSchema>(endpoint.input);
  const isInPath = ([name]: readonly [string, TSchema]) => url.split('/').includes(`:${name}`);
  const inPath = Object.fromEntries(fields.filter(isInPath));
  const others = Object.fromEntries(fields.filter((field) => !isInPath(field)));
  const rest = Type.Object(others, closed);
  return {
    ...routeMetadata(endpoint.part, endpoint.summary, endpoint.role, endpoint.description),
    ...(Object.keys(inPath).length > 0 && { params: Type.Object(inPath) }),
    // Set the schema even if it has no fields. Otherwise unknown fields would pass unvalidated.
    ...(method === 'POST' ? { body: rest } : { querystring: rest }),
    response: endpoint.isPaged
      ? pagedResponses(endpoint.output)
      : jsonResponses(endpoint.creates ? 201 : 200, endpoint.output),
  };
}
