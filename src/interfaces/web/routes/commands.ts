/**
 * The `/commands` route, which runs CLI commands for the console's terminal and other HTTP clients.
 */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import { Type } from '../../../lib/schema.ts';
import { authenticatedCaller } from '../../../platform/http/api/caller.ts';
import { closed } from '../../../platform/http/api/endpoint.ts';
import type { App } from '../../../platform/http/app-types.ts';
import { inProcessConnector } from '../../../platform/http/authenticate.ts';
import { success } from '../../../platform/http/envelope.ts';
import { jsonResponses, routeMetadata } from '../../../platform/http/route-schema.ts';
import {
  clientClosedSignal,
  disableIdleTimeout,
  SseStream,
} from '../../../platform/http/streams.ts';
import type { CommandOperations } from '../controller.ts';
import { webLimits } from '../limits.ts';

const CommandBody = Type.Object(
  {
    argv: Type.Array(Type.String({ maxLength: webLimits.commandArgumentLengthMax }), {
      maxItems: webLimits.commandArgumentsMax,
      description: 'arguments for `muster`, such as ["nodes", "list"]',
    }),
    columns: Type.Optional(
      Type.Integer({
        minimum: 20,
        maximum: taskLimits.terminalDimensionMax,
        description: 'terminal width. If omitted, the output is neither coloured nor wrapped',
      }),
    ),
  },
  closed,
);

const CommandResult = Type.Object({
  exit_code: Type.Integer({ minimum: 0, maximum: 255 }),
  stdout: Type.String(),
  stderr: Type.String(),
});

/** Registers `POST /commands`. */
export function commandRoutes(app: App, commands: CommandOperations, stopping: AbortSignal): void {
  const connectAs = inProcessConnector(app);
  app.post(
    '/commands',
    {
      schema: {
        ...routeMetadata(
          'commands',
          'Run a muster CLI command',
          'viewer',
          'The command has the caller’s API permissions and no access to the node’s files or shell. With ' +
            '`Accept: text/event-stream`, the response is a series of `output` events and a final `exit` ' +
            'event. Disconnecting interrupts the command, like Ctrl-C.',
        ),
        body: CommandBody,
        response: jsonResponses(200, CommandResult),
      },
    },
    async (request, reply) => {
      const { caller, body } = request;
      const disconnected = clientClosedSignal(reply);
      const invocation = { argv: body.argv, columns: body.columns ?? null };
      const common = { connect: () => connectAs(caller), signal: disconnected, stopping };
      if (request.headers.accept?.includes('text/event-stream')) {
        const sse = new SseStream(reply, disconnected);
        disableIdleTimeout(request.raw);
        const print = (stream: string, text: string) => sse.send('output', { stream, text });
        const onAccepted = () => sse.open();
        try {
          const exitCode = await commands.run(authenticatedCaller(caller), invocation, {
            ...common,
            onAccepted,
            print,
          });
          await sse.send('exit', { exit_code: exitCode });
        } catch (error) {
          if (!sse.isStarted) throw error;
          // The stream has started, so end it without an `exit` event. The client then knows that
          // the command did not finish.
        }
        sse.end();
        return reply;
      }
      const printed = { stdout: '', stderr: '' };
      const exitCode = await commands.run(authenticatedCaller(caller), invocation, {
        ...common,
        print: async (stream, text) => {
          printed[stream] += text;
        },
      });
      return success(request, { exit_code: exitCode, ...printed });
    },
  );
}
