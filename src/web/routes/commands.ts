import { limits } from '../../lib/limits.ts';
import { Type } from '../../lib/schema.ts';
import { knownCaller } from '../../platform/http/api/caller.ts';
import { closed } from '../../platform/http/api/endpoint.ts';
import type { App } from '../../platform/http/app-types.ts';
import { innerConnections } from '../../platform/http/authenticate.ts';
import { success } from '../../platform/http/envelope.ts';
import { about, answers } from '../../platform/http/route-schema.ts';
import { clientLife, keepOpen, SseStream } from '../../platform/http/streams.ts';
import type { CommandOperations } from '../controller/commands.ts';

const CommandBody = Type.Object(
  {
    argv: Type.Array(Type.String({ maxLength: limits.commandArgumentLengthMax }), {
      maxItems: limits.commandArgumentsMax,
      description: 'the arguments of `muster`, e.g. ["nodes", "list"]',
    }),
    columns: Type.Optional(
      Type.Integer({
        minimum: 20,
        maximum: limits.terminalLengthMax,
        description: 'width of a terminal that shows it; absent: no colours, no folding',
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

/** The command line of the cluster, for who has a browser or an HTTP client and nothing else. */
export function commandRoutes(app: App, commands: CommandOperations, stopping: AbortSignal): void {
  const connectAs = innerConnections(app);
  app.post(
    '/command',
    {
      schema: {
        ...about(
          'commands',
          'Run a command line of muster',
          'viewer',
          'It does what the caller could do by the API, and nothing on the machine: no files, no shell. With ' +
            '`Accept: text/event-stream` what is printed comes as events `output`, and `exit` at the end; a caller ' +
            'who hangs up interrupts it, as Ctrl-C does.',
        ),
        body: CommandBody,
        response: answers(200, CommandResult),
      },
    },
    async (request, reply) => {
      const { caller, body } = request;
      const life = clientLife(reply);
      const wanted = { argv: body.argv, columns: body.columns ?? null };
      const common = { connect: () => connectAs(caller), signal: life, stopping };
      if (request.headers.accept?.includes('text/event-stream')) {
        const sse = new SseStream(reply, life);
        keepOpen(request.raw);
        const print = (stream: string, text: string) => sse.send('output', { stream, text });
        const begun = () => sse.open();
        try {
          const exitCode = await commands.run(knownCaller(caller), wanted, {
            ...common,
            begun,
            print,
          });
          await sse.send('exit', { exit_code: exitCode });
        } catch (error) {
          if (!sse.isStarted) throw error;
          // A client that sees no `exit` knows that this was not the end.
        }
        sse.end();
        return reply;
      }
      const printed = { stdout: '', stderr: '' };
      const exitCode = await commands.run(knownCaller(caller), wanted, {
        ...common,
        print: async (stream, text) => {
          printed[stream] += text;
        },
      });
      return success(request, { exit_code: exitCode, ...printed });
    },
  );
}
