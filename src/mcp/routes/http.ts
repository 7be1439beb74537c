import { Readable } from 'node:stream';
import type { Operations } from '../../daemon/controller/operations.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Log } from '../../lib/ports/log.ts';
import { Type } from '../../lib/schema.ts';
import { cappedCaller, requireRole } from '../../platform/http/api/caller.ts';
import { closed } from '../../platform/http/api/endpoint.ts';
import type { App } from '../../platform/http/app-types.ts';
import { lifeOf } from '../../platform/http/streams.ts';
import type { ToolContext } from './tools.ts';

const path = '/mcp';
const hide = true;

const Query = Type.Object(
  {
    role: Type.Optional(
      Type.Enum(['viewer', 'operator'], {
        description: 'no more than this, whatever the caller may',
      }),
    ),
  },
  closed,
);

/** `/mcp`: the Model Context Protocol over HTTP, for assistants. */
export function mcpRoutes(
  app: App,
  deps: {
    readonly operations: Operations;
    readonly version: string;
    readonly log: Log;
    readonly stopping: AbortSignal;
  },
): void {
  const { operations, version, log, stopping } = deps;
  app.post(
    path,
    // Each tool asks for the scope of the route that does the same.
    { config: { checksScopes: true }, schema: { hide, needs: 'viewer', querystring: Query } },
    async (request, reply) => {
      const { query, body, raw } = request;
      const caller = cappedCaller(request.caller, query.role ?? 'operator');
      requireRole(caller, 'viewer');
      const life = lifeOf(reply, stopping);
      const exchange = new Request(`https://${raw.headers.host ?? 'localhost'}${path}`, {
        method: 'POST',
        headers: headersOf(raw.rawHeaders),
        signal: life,
      });
      // 30 MB that most nodes never need.
      const { serveMcp } = await import('./server.ts');
      const context: ToolContext = {
        operations,
        caller,
        log,
        life,
        ask: (at, input) => operations.answers.ask(at, input, { caller, life: () => life }),
      };
      const response = await serveMcp(exchange, body, context, version);
      reply.code(response.status).headers(Object.fromEntries(response.headers));
      return reply.send(response.body ? Readable.fromWeb(response.body) : undefined);
    },
  );
  app.route({
    method: ['GET', 'DELETE'],
    url: path,
    config: { checksScopes: true },
    schema: { hide, needs: 'viewer' },
    handler: async (_request, reply) => {
      reply.header('allow', 'POST');
      throw new MusterError(
        'METHOD_NOT_ALLOWED',
        'there are no sessions here, and nothing to listen to',
        {
          suggestion: 'send each message of the Model Context Protocol by POST',
        },
      );
    },
  });
}

/** What the protocol reads of them. */
function headersOf(raw: readonly string[]): Headers {
  const headers = new Headers();
  for (let at = 0; at + 1 < raw.length; at += 2) {
    const [name = '', value = ''] = raw.slice(at, at + 2);
    if (/^(accept|content-type|mcp-[a-z-]+)$/i.test(name)) headers.append(name, value);
  }
  return headers;
}
