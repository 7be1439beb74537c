/** WebSocket routes for terminals and for connections to the ports of tasks. */

import type { FastifyRequest } from 'fastify';
import { ExecSettings } from '../../domain/tasks/exec-settings.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { MusterError } from '../../lib/errors.ts';
import type { ChannelAcceptor } from '../../lib/ports/network.ts';
import { optional, type Static, Type } from '../../lib/schema.ts';
import { matches } from '../../lib/validate.ts';
import { closed } from '../../platform/http/api/endpoint.ts';
import type { App } from '../../platform/http/app-types.ts';
import { requireSameOriginForAnyMethod } from '../../platform/http/browser-security.ts';
import type { RouteContext } from '../../platform/http/route-context.ts';
import { IdParams, routeMetadata, switchesProtocols } from '../../platform/http/route-schema.ts';
import { acceptChannel } from '../../platform/http/upgrade.ts';
import type {
  ConnectionOperations,
  OpenTerminalOptions,
  TerminalOperations,
} from './controller.ts';
import type { terminalsModule } from './controller-module.ts';

const length = (description: string, initial: number) =>
  Type.Integer({
    minimum: 1,
    maximum: taskLimits.terminalDimensionMax,
    default: initial,
    description,
  });

const AttachQuery = Type.Object(
  {
    ...optional({
      task: Type.String({
        maxLength: 64,
        description: 'a running task. The terminal opens inside its current attempt',
      }),
      node: Type.String({
        maxLength: 64,
        description: 'node name or ID. The node must allow shell access',
      }),
      command: Type.String({
        maxLength: taskLimits.terminalCommandLengthMax,
        description: 'the command and its arguments as a JSON array. Defaults to a shell',
      }),
      settings: Type.String({
        maxLength: taskLimits.terminalCommandLengthMax,
        description:
          'for a task, a JSON object with any of `user`, `workdir` and `env`, a list of `NAME=VALUE`',
      }),
      pipes: Type.Boolean({ description: 'run the command with pipes instead of a terminal' }),
      console: Type.Boolean({
        description:
          'connect to the serial console of the task’s microVM instead of running a command',
      }),
    }),
    columns: length('Terminal width', 80),
    rows: length('Terminal height', 24),
  },
  closed,
);

export interface TerminalRoutesDeps {
  readonly operations: { readonly terminals: TerminalOperations };
  readonly channels: ChannelAcceptor;
  readonly stopping: AbortSignal;
}

/** Adds the hand-written routes of terminals and port forwarding. */
export function addTerminalRoutes(
  { app, channels, stopping }: RouteContext,
  { operations }: ReturnType<typeof terminalsModule>,
): void {
  connectionRoutes(app, { operations, channels, stopping });
  terminalRoutes(app, { operations, channels, stopping });
}

/** Registers the terminal routes: one for clients, and one through which nodes connect back. */
function terminalRoutes(app: App, deps: TerminalRoutesDeps): void {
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
        ...routeMetadata(
          'terminals',
          'Run a command or a shell in a running attempt, or on a node',
          'owner',
          'A WebSocket. Binary messages carry input and output. Text messages are JSON: the client ' +
            'sends `{"type":"resize","columns":N,"rows":N}`, and the server ends with ' +
            '`{"type":"exit","exit_code":N}` or `{"type":"error",…}`. A terminal on a node requires the ' +
            '`admin` role, and the node must allow shell access. With `pipes`, the output has the ' +
            'multiplexed format of Docker’s attach API, `{"type":"eof"}` ends the input, and the client ' +
            'closes the connection after `exit`.',
        ),
        querystring: AttachQuery,
        response: switchesProtocols,
      },
    },
    async (request, reply) => {
      const requested = terminalOptionsOf(request.query);
      await terminals.authorise(request.caller, requested);
      await rejectCrossSite(request, requested, terminals);
      const channel = await acceptChannel(channels, request, reply, stopping);
      await terminals.run(request.caller, requested, channel);
    },
  );
}

/**
 * Prevents cross-site WebSocket hijacking: any page can open a WebSocket with this site's cookies.
 */
async function rejectCrossSite(
  { caller, raw }: FastifyRequest,
  requested: OpenTerminalOptions,
  terminals: TerminalOperations,
): Promise<void> {
  if (caller.principal?.kind !== 'session' && raw.headers.origin === undefined) return;
  try {
    requireSameOriginForAnyMethod(raw);
  } catch (error) {
    await terminals.refused(caller, requested);
    throw error;
  }
}

function terminalOptionsOf({
  task,
  node,
  command,
  settings,
  console: isConsole,
  pipes = false,
  columns,
  rows,
}: Static<typeof AttachQuery>): OpenTerminalOptions {
  if (isConsole && (task === undefined || command !== undefined || pipes))
    throw new MusterError(
      'INVALID_ARGUMENT',
      'console requires a task, and cannot have a command or pipes',
    );
  if (settings !== undefined && (task === undefined || isConsole))
    throw new MusterError('INVALID_ARGUMENT', 'settings apply only to a command in a task');
  const common = { command: command === undefined ? [] : parseArgv(command), pipes, columns, rows };
  if (task !== undefined && node === undefined)
    return {
      ...common,
      target: {
        kind: 'task',
        task,
        ...(isConsole && { isConsole }),
        ...(settings !== undefined && { settings: parseSettings(settings) }),
      },
    };
  if (node !== undefined && task === undefined)
    return { ...common, target: { kind: 'node', node } };
  throw new MusterError('INVALID_ARGUMENT', 'specify exactly one of task and node');
}

function parseSettings(json: string): Static<typeof ExecSettings> {
  try {
    const settings: unknown = JSON.parse(json);
    if (matches(ExecSettings, settings)) return settings;
  } catch {
    // The parser's message could contain the value of a variable.
  }
  throw new MusterError('INVALID_ARGUMENT', 'invalid user, working directory or variable', {
    suggestion: 'use USER[:GROUP], an absolute path, and NAME=VALUE without line breaks',
  });
}

function parseArgv(json: string): readonly string[] {
  try {
    const argv: unknown = JSON.parse(json);
    const isList = Array.isArray(argv) && argv.length <= taskLimits.terminalArgumentsMax;
    if (
      isList &&
      argv.every((argument) => typeof argument === 'string' && !argument.includes('\0'))
    ) {
      // The check above verified that every element is a string.
      return argv as string[];
    }
  } catch {
    // Reported below.
  }
  throw new MusterError('INVALID_ARGUMENT', 'the command must be a JSON array of strings', {
    details: `the limit is ${taskLimits.terminalArgumentsMax} strings, without NUL characters`,
  });
}

export interface ConnectionRoutesDeps {
  readonly operations: { readonly connections: ConnectionOperations };
  readonly channels: ChannelAcceptor;
  readonly stopping: AbortSignal;
}

const Query = Type.Object({
  port: Type.Optional(
    Type.String({
      maxLength: taskLimits.portNameLengthMax,
      description: 'a port name, or any port number. Defaults to the first declared port',
    }),
  ),
  confirm: Type.Optional(
    Type.Boolean({ description: 'send the text message `connected` before any data' }),
  ),
  direct: Type.Optional(
    Type.Boolean({ description: 'also request a direct connection to the task’s node' }),
  ),
});

/**
 * Registers the port connection routes: one for clients, and one through which nodes connect back.
 */
function connectionRoutes(app: App, deps: ConnectionRoutesDeps): void {
  const { operations, channels, stopping } = deps;
  const { connections } = operations;
  app.get(
    '/api/v1/tasks/:id/connect',
    {
      schema: {
        ...routeMetadata(
          'tasks',
          'Open a connection to a port of a running task',
          'owner',
          'A WebSocket. Binary messages carry the data. The text message `end` signals end of input, and the ' +
            'client closes the WebSocket when both directions have ended. ' +
            'With `direct`, a trusted node that accepts inbound connections first sends the text message ' +
            '`{"host":…,"port":N,"certificate_sha256":…,"ticket":…}`. A TLS client that sends the ticket to ' +
            'that address within 10 seconds gets a second connection to the port, which ends when the ' +
            'WebSocket closes. Any other text message is the reason why the connection failed.',
        ),
        params: IdParams,
        querystring: Query,
        response: switchesProtocols,
      },
    },
    async (request, reply) => {
      const { caller, raw, params, query } = request;
      // Prevent cross-site WebSocket hijacking: any page can open one with this site's cookies.
      if (caller.principal?.kind === 'session' || raw.headers.origin !== undefined) {
        requireSameOriginForAnyMethod(raw);
      }
      const channel = await acceptChannel(channels, request, reply, stopping);
      await connections.run(caller, params.id, query, channel);
    },
  );
  deliveryRoute(app, deps, 'connection', connections);
}

/** Registers the route through which a node opens the WebSocket that the controller requested. */
function deliveryRoute(
  app: App,
  { channels, stopping }: Pick<ConnectionRoutesDeps, 'channels' | 'stopping'>,
  what: 'connection' | 'terminal',
  requested: Pick<ConnectionOperations, 'expect' | 'deliver'>,
): void {
  app.get(
    `/internal/${what}s/:id`,
    {
      schema: {
        ...routeMetadata('internal', `Deliver a ${what} that the controller requested`, 'node'),
        params: IdParams,
        response: switchesProtocols,
      },
    },
    async (request, reply) => {
      requested.expect(request.caller, request.params.id);
      const channel = await acceptChannel(channels, request, reply, stopping);
      requested.deliver(request.caller, request.params.id, channel);
    },
  );
}
