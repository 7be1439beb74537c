/** HTTP routes that read and follow daemon logs. */

import type { FastifyReply, FastifyRequest } from 'fastify';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { LogLine, type LogLinesQuery, type LogLineView, logLevels } from '../../lib/log-line.ts';
import { type Static, Type } from '../../lib/schema.ts';
import { authenticatedCaller, type Caller } from '../../platform/http/api/caller.ts';
import { closed, named, refTo } from '../../platform/http/api/endpoint.ts';
import { requireAccess } from '../../platform/http/api/handlers.ts';
import type { App } from '../../platform/http/app-types.ts';
import { success } from '../../platform/http/envelope.ts';
import type { RouteContext } from '../../platform/http/route-context.ts';
import { IdParams, jsonResponses, routeMetadata } from '../../platform/http/route-schema.ts';
import { disableIdleTimeout, requestAbortSignal, SseStream } from '../../platform/http/streams.ts';
import type { LocalLogOperations, LogLineReader, NodeLogOperations } from './controller.ts';
import type { nodeLogsModule } from './controller-module.ts';

const LogLineSchema = named('LogLine', LogLine);

const linesDefault = 100;

const NodeLogQuery = Type.Object(
  {
    level: Type.Enum([...logLevels], {
      default: 'info',
      description: 'minimum log level',
    }),
    since_ms: Type.Optional(
      Type.Integer({
        minimum: 0,
        maximum: taskLimits.timeoutMsMax,
        description: 'maximum age of the lines to return, in milliseconds',
      }),
    ),
    lines: Type.Integer({
      minimum: 0,
      maximum: taskLimits.logLinesShownMax,
      default: linesDefault,
      description: 'number of recent lines to return',
    }),
    follow: Type.Boolean({
      default: false,
      description: 'also stream new lines, as server-sent events of type `line`',
    }),
  },
  closed,
);

const logContentsNote = 'The log contains addresses and paths, but never secrets.';

/** The path of the serving daemon's own log, relative to `/api/v1`. */
export const ownLogPath = '/node/logs';

/** Adds the hand-written routes of daemon logs. */
export function addNodeLogRoutes(
  { api, stopping }: RouteContext,
  { operations }: ReturnType<typeof nodeLogsModule>,
): void {
  api((scope) => nodeLogRoutes(scope, operations, stopping));
}

/** Registers the routes that read any node's daemon log through the controller. */
function nodeLogRoutes(app: App, logs: NodeLogOperations, stopping: AbortSignal): void {
  app.get(
    '/nodes/:id/logs',
    {
      schema: {
        ...routeMetadata(
          'nodes',
          'Read or follow the log of a node’s daemon',
          'admin',
          logContentsNote,
        ),
        params: IdParams,
        querystring: NodeLogQuery,
        response: jsonResponses(200, Type.Array(refTo(LogLineSchema))),
      },
    },
    async (request, reply) => {
      const { caller, params, query } = request;
      const read = (options: LogLinesQuery, reader: LogLineReader) =>
        logs.read(authenticatedCaller(caller), params.id, options, reader);
      return await sendLog(request, reply, query, { read, stopping });
    },
  );
  app.get(ownLogPath, { schema: ownLogSchema }, async (request, reply) =>
    sendOwnLog(logs.own, request.caller, request, { reply, stopping }),
  );
}

/** The schema of the route at `ownLogPath`. */
export const ownLogSchema = {
  ...routeMetadata(
    'node',
    'Read or follow the log of this node’s daemon',
    'admin',
    logContentsNote,
  ),
  querystring: NodeLogQuery,
  response: jsonResponses(200, Type.Array(refTo(LogLineSchema))),
};

/** Sends this daemon's own log. `caller` is the authenticated caller, who must be an admin. */
export async function sendOwnLog(
  log: LocalLogOperations,
  caller: Caller,
  request: FastifyRequest<{ Querystring: Static<typeof NodeLogQuery> }>,
  { reply, stopping }: { readonly reply: FastifyReply; readonly stopping: AbortSignal },
) {
  requireAccess(caller, 'admin');
  const read = (options: LogLinesQuery, reader: LogLineReader) => log.read(options, reader);
  return await sendLog(request, reply, request.query, { read, stopping });
}

interface LogSource {
  read(options: LogLinesQuery, reader: LogLineReader): Promise<void>;
  readonly stopping: AbortSignal;
}

async function sendLog(
  request: FastifyRequest,
  reply: FastifyReply,
  { since_ms: sinceMs, ...query }: Static<typeof NodeLogQuery>,
  { read, stopping }: LogSource,
) {
  const options = { ...query, sinceMs: sinceMs ?? null };
  const signal = requestAbortSignal(reply, stopping);
  if (!options.follow || request.method === 'HEAD') {
    const lines: LogLineView[] = [];
    await read(options, {
      onAccepted: () => {},
      emit: async (line) => void lines.push(line),
      signal,
    });
    return success(request, lines);
  }
  const sse = new SseStream(reply, signal);
  const onAccepted = () => {
    disableIdleTimeout(request.raw);
    sse.open();
  };
  try {
    await read(options, { onAccepted, emit: (line) => sse.send('line', line), signal });
  } catch (error) {
    if (!sse.isStarted) throw error;
  }
  // A client that wants to keep following reconnects when the stream ends.
  sse.end();
  return reply;
}
