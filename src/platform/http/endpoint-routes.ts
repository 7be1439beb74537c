import type { FastifyRequest } from 'fastify';
import { type TSchema, Type } from '../../lib/schema.ts';
import { type ApiEndpoint, closed, type Page } from './api/endpoint.ts';
import type { Asked } from './api/handlers.ts';
import type { App } from './app-types.ts';
import { type PageWanted, success, successPage } from './envelope.ts';
import { about, answers, answersPage } from './route-schema.ts';
import { lifeOf } from './streams.ts';

/** Who answers the verbs. */
export interface Answerer {
  endpoints(): readonly ApiEndpoint[];
  answer(at: string, input: object, asked: Asked): Promise<unknown>;
}

/** What a door does around a verb that is more than a question: it counts failed passwords. */
export type Around = Readonly<
  Partial<
    Record<
      string,
      (request: FastifyRequest, input: object, answer: () => Promise<unknown>) => Promise<unknown>
    >
  >
>;

/** A route for each verb. */
export function endpointRoutes(
  app: App,
  answerer: Answerer,
  stopping: AbortSignal,
  around: Around = {},
): void {
  for (const it of answerer.endpoints()) {
    const [method = '', url = ''] = it.route.split(' ');
    const ask = around[it.route] ?? ((_request, _input, answer) => answer());
    app.route({
      method,
      url,
      config: { checksRole: true, takesNoBody: method === 'POST' },
      schema: schemaOf(it, method, url),
      handler: async (request, reply) => {
        const { params, query, body, caller } = request;
        // The path last: it says what the verb is about, whatever else was sent.
        const input = Object.assign({}, method === 'POST' ? body : query, params);
        const life = () => lifeOf(reply, stopping);
        const data = await ask(request, input, () =>
          answerer.answer(it.route, input, { caller, life }),
        );
        if (it.creates) reply.statusCode = 201;
        if (!it.isPaged) return success(request, data);
        // The defaults of the schema have filled in which page it is.
        return successPage(request, input as PageWanted, data as Page<unknown>);
      },
    });
  }
}

function schemaOf(it: ApiEndpoint, method: string, url: string) {
  const fields = Object.entries<TSchema>(it.input);
  const isInPath = ([name]: readonly [string, TSchema]) => url.split('/').includes(`:${name}`);
  const inPath = Object.fromEntries(fields.filter(isInPath));
  const others = Object.fromEntries(fields.filter((field) => !isInPath(field)));
  const rest = Type.Object(others, closed);
  return {
    ...about(it.part, it.summary, it.role, it.description),
    ...(Object.keys(inPath).length > 0 && { params: Type.Object(inPath) }),
    // Also where there is nothing to say: what no schema names was checked by nobody.
    ...(method === 'POST' ? { body: rest } : { querystring: rest }),
    response: it.isPaged ? answersPage(it.output) : answers(it.creates ? 201 : 200, it.output),
  };
}
