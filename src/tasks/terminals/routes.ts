import type { FastifyRequest } from 'fastify';
import type { Operations } from '../../daemon/controller/operations.ts';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { ChannelAcceptor } from '../../lib/ports/network.ts';
import { optional, type Static, Type } from '../../lib/schema.ts';
import { closed } from '../../platform/http/api/endpoint.ts';
import type { App } from '../../platform/http/app-types.ts';
import { requireOwnPage } from '../../platform/http/browser-security.ts';
import { about, IdParams, switchesProtocols } from '../../platform/http/route-schema.ts';
import { acceptChannel } from '../../platform/http/upgrade.ts';
import type { ConnectionOperations, TerminalOperations, TerminalWanted } from './controller.ts';

const length = (description: string, initial: number) =>
  Type.Integer({ minimum: 1, maximum: limits.terminalLengthMax, default: initial, description });

const AttachQuery = Type.Object(
  {
    ...optional({
      task: Type.String({
        maxLength: 64,
        description: 'a running task: beside the processes of its attempt',
      }),
      node: Type.String({
        maxLength: 64,
        description: 'a node, by name or id: where its owner allows it',
      }),
      command: Type.String({
        maxLength: limits.terminalCommandLengthMax,
        description: 'program and arguments as a JSON array; default: a shell',
      }),
    }),
    columns: length('width of the terminal', 80),
    rows: length('height of the terminal', 24),
  },
  closed,
);

export interface TerminalRoutesDeps {
  readonly operations: Pick<Operations, 'terminals'>;
  readonly channels: ChannelAcceptor;
  readonly stopping: AbortSignal;
}

/** Terminals: for people, and from the nodes that were asked for them. */
export function terminalRoutes(app: App, deps: TerminalRoutesDeps): void {
  attachRoute(app, deps);
  deliveryRoute(app, deps, 'terminal', deps.operations.terminals);
}

function attachRoute(app: App, { operations, channels, stopping }: TerminalRoutesDeps): void {
  const { terminals } = operations;
  app.get(
    '/api/v1/attach',
    {
      config: { checksRole: true },
      schema: {
        ...about(
          'terminals',
          'Open a terminal in a running attempt, or on a node',
          'owner',
          'A WebSocket. Binary messages are what is typed and what is shown; text messages are JSON: ' +
            '`{"type":"resize","columns":N,"rows":N}` to the terminal, and at its end `{"type":"exit","exit_code":N}` ' +
            'or `{"type":"error",…}`. A node needs the role admin, and its owner’s consent.',
        ),
        querystring: AttachQuery,
        response: switchesProtocols,
      },
    },
    async (request, reply) => {
      const wanted = wantedOf(request.query);
      await terminals.authorise(request.caller, wanted);
      await refuseOtherSites(request, wanted, terminals);
      const channel = await acceptChannel(channels, request, reply, stopping);
      await terminals.run(request.caller, wanted, channel);
    },
  );
}

/** Every page may open WebSockets to anywhere, with the cookies of there. */
async function refuseOtherSites(
  { caller, raw }: FastifyRequest,
  wanted: TerminalWanted,
  terminals: TerminalOperations,
): Promise<void> {
  if (caller.principal?.kind !== 'session' && raw.headers.origin === undefined) return;
  try {
    requireOwnPage(raw);
  } catch (error) {
    await terminals.refused(caller, wanted);
    throw error;
  }
}

function wantedOf({
  task,
  node,
  command,
  columns,
  rows,
}: Static<typeof AttachQuery>): TerminalWanted {
  const common = { command: command === undefined ? [] : wordsOf(command), columns, rows };
  if (task !== undefined && node === undefined)
    return { ...common, target: { kind: 'task', task } };
  if (node !== undefined && task === undefined)
    return { ...common, target: { kind: 'node', node } };
  throw new MusterError('INVALID_ARGUMENT', 'say where to: either task or node');
}

function wordsOf(json: string): readonly string[] {
  try {
    const words: unknown = JSON.parse(json);
    const isList = Array.isArray(words) && words.length <= limits.terminalArgumentsMax;
    if (isList && words.every((word) => typeof word === 'string' && !word.includes('\0'))) {
      // Each of them has just been looked at.
      return words as string[];
    }
  } catch {
    // Said below.
  }
  throw new MusterError('INVALID_ARGUMENT', 'the command is not a list of words', {
    details: `a JSON array of at most ${limits.terminalArgumentsMax} texts`,
  });
}

export interface ConnectionRoutesDeps {
  readonly operations: Pick<Operations, 'connections'>;
  readonly channels: ChannelAcceptor;
  readonly stopping: AbortSignal;
}

const Query = Type.Object({
  port: Type.Optional(
    Type.String({
      maxLength: limits.portNameLengthMax,
      description: 'its name; default: the first',
    }),
  ),
});

/** Connections to the ports of tasks: for people, and from the nodes that were asked for them. */
export function connectionRoutes(app: App, deps: ConnectionRoutesDeps): void {
  const { operations, channels, stopping } = deps;
  const { connections } = operations;
  app.get(
    '/api/v1/tasks/:id/connect',
    {
      schema: {
        ...about(
          'tasks',
          'Open a connection to a port of a running task',
          'owner',
          'A WebSocket. Binary messages are the bytes; the text `end` says that a side sends no more, any other text why ' +
            'there is no connection.',
        ),
        params: IdParams,
        querystring: Query,
        response: switchesProtocols,
      },
    },
    async (request, reply) => {
      const { caller, raw, params, query } = request;
      // Every page may open WebSockets to anywhere, with the cookies of there.
      if (caller.principal?.kind === 'session' || raw.headers.origin !== undefined) {
        requireOwnPage(raw);
      }
      const channel = await acceptChannel(channels, request, reply, stopping);
      await connections.run(caller, params.id, query.port, channel);
    },
  );
  deliveryRoute(app, deps, 'connection', connections);
}

/** Where a node brings what a controller has asked it for. */
function deliveryRoute(
  app: App,
  { channels, stopping }: Pick<ConnectionRoutesDeps, 'channels' | 'stopping'>,
  what: 'connection' | 'terminal',
  wanted: Pick<ConnectionOperations, 'expect' | 'deliver'>,
): void {
  app.get(
    `/internal/${what}s/:id`,
    {
      schema: {
        ...about('internal', `Bring a ${what} that the controller asked for`, 'node'),
        params: IdParams,
        response: switchesProtocols,
      },
    },
    async (request, reply) => {
      wanted.expect(request.caller, request.params.id);
      const channel = await acceptChannel(channels, request, reply, stopping);
      wanted.deliver(request.caller, request.params.id, channel);
    },
  );
}
