/** The `/mcp` route, which serves the Model Context Protocol over Streamable HTTP. */

import { finished, Readable } from 'node:stream';
import type { Api } from '../../../client/api.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Type } from '../../../lib/schema.ts';
import { requireRole } from '../../../platform/http/api/caller.ts';
import { closed } from '../../../platform/http/api/endpoint.ts';
import { inProcessConnector } from '../../../platform/http/authenticate.ts';
import type { RouteContext } from '../../../platform/http/route-context.ts';
import { requestAbortSignal } from '../../../platform/http/streams.ts';
import type { ToolContext } from './tool.ts';

const path = '/mcp';
const hide = true;

const Query = Type.Object(
  {
    access: Type.Optional(
      Type.Enum(['read', 'write'], {
        description:
          'Whether tools may make changes. Default: `read` for an admin, otherwise `write`',
      }),
    ),
  },
  closed,
);

/** Registers `/mcp` for AI assistants. */
export function addMcpRoutes(server: RouteContext, operations: ToolContext['operations']): void {
  const { app, endpoints, version, log, stopping } = server;
  const connectAs = inProcessConnector(app);
  app.post(
    path,
    // API key scopes are checked per tool: each tool requires the scope of its equivalent REST
    // route.
    { config: { checksScopes: true }, schema: { hide, needs: 'viewer', querystring: Query } },
    async (request, reply) => {
      const { query, body, raw, caller } = request;
      requireRole(caller, 'viewer');
      // An admin's assistant that may write can become root, so that needs an explicit choice.
      const { access = caller.principal.role === 'admin' ? 'read' : 'write' } = query;
      // Each message of a JSON-RPC batch counts as a request.
      const extraMessages = Array.isArray(body) ? body.length - 1 : 0;
      for (let count = 0; count < extraMessages; count++) app.countRequest(request, reply);
      const signal = requestAbortSignal(reply, stopping);
      const mcpRequest = new Request(`https://${raw.headers.host ?? 'localhost'}${path}`, {
        method: 'POST',
        headers: headersOf(raw.rawHeaders),
        signal,
      });
      // Loaded on demand: the MCP SDK uses 30 MB of memory, and most nodes never need it.
      const { serveMcp } = await import('./server.ts');
      const context: ToolContext = {
        operations,
        caller,
        isReadOnly: access === 'read',
        log,
        signal,
        async connect() {
          const client = (await import('../../../client/connect.ts')).connectOver(() =>
            connectAs(caller),
          );
          finished(reply.raw, () => void client.close().catch(() => {}));
          return client;
        },
        callEndpoint: endpoints.callerFor<Api>({ caller, abortSignal: () => signal }),
      };
      const response = await serveMcp(mcpRequest, body, context, version);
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
        'this MCP server is stateless and has no sessions or event stream',
        {
          suggestion: 'send each MCP message as a POST request',
        },
      );
    },
  });
}

/** Returns only the headers that the MCP transport reads. */
function headersOf(raw: readonly string[]): Headers {
  const headers = new Headers();
  for (let at = 0; at + 1 < raw.length; at += 2) {
    const [name = '', value = ''] = raw.slice(at, at + 2);
    if (/^(accept|content-type|mcp-[a-z-]+)$/i.test(name)) headers.append(name, value);
  }
  return headers;
}
