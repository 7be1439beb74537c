/** Handles `POST /api/v1/command` with a command in one string. */
import { Type } from '../../../../lib/schema.ts';
import { authenticatedCaller } from '../../../../platform/http/api/caller.ts';
import { closed } from '../../../../platform/http/api/endpoint.ts';
import { inProcessConnector } from '../../../../platform/http/authenticate.ts';
import type { RouteContext } from '../../../../platform/http/route-context.ts';
import { clientClosedSignal } from '../../../../platform/http/streams.ts';
import type { CommandOperations } from '../../../web/controller.ts';
import { webLimits } from '../../../web/limits.ts';
import { argumentsOf } from '../model/command.ts';

const CommandRequest = Type.Object(
  {
    command: Type.String({ minLength: 1, maxLength: webLimits.commandArgumentLengthMax }),
    format: Type.Optional(Type.Enum(['text', 'table', 'json', 'csv', 'tsv'])),
  },
  closed,
);

/** The exit code of the CLI for an unknown command or an invalid argument. */
const usageExitCode = 2;

export function addCommandRoute(
  { app, stopping }: RouteContext,
  commands: CommandOperations,
): void {
  const connectAs = inProcessConnector(app);
  const schema = { hide: true, tags: ['commands'], needs: 'viewer', body: CommandRequest } as const;
  app.post('/api/v1/command', { schema }, async ({ body, caller }, reply) => {
    const { command, format = 'text' } = body;
    const printed = { stdout: '', stderr: '' };
    const exitCode = await commands.run(
      authenticatedCaller(caller),
      { argv: argumentsOf(command, format), columns: null },
      {
        connect: () => connectAs(caller),
        signal: clientClosedSignal(reply),
        stopping,
        print: async (stream, text) => {
          printed[stream] += text;
        },
      },
    );
    const result = { command, format, output: printed.stdout, exit_code: exitCode };
    if (exitCode === 0) return { status: 'success', ...result };
    reply.code(400);
    return {
      status: 'error',
      message: printed.stderr.trim(),
      error_code: exitCode === usageExitCode ? 'INVALID_COMMAND' : 'EXECUTION_ERROR',
      ...result,
    };
  });
}
