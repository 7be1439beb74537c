/** The HTTP request that a program holds open while it has function workers. */
import { MusterError } from '../../../lib/errors.ts';
import { Type } from '../../../lib/schema.ts';
import { authenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { App } from '../../../platform/http/app-types.ts';
import { success } from '../../../platform/http/envelope.ts';
import { forwardedForHeader } from '../../../platform/http/forwarder.ts';
import { jsonResponses, routeMetadata, uploadBody } from '../../../platform/http/route-schema.ts';
import { streamingRoutes } from '../../../platform/http/streams.ts';
import type { Programs } from './controller.ts';
import { parseReport, programIdPattern } from './model.ts';

const lineLengthMax = 4096;

export function programRoutes(app: App, programs: Programs, stopping: AbortSignal): void {
  streamingRoutes(app, (scope) => {
    scope.put(
      '/programs/:id/reports',
      {
        schema: {
          ...routeMetadata(
            'tasks',
            'Report that a program is running, and its progress',
            'submitter',
            'Send a line of JSON with `function`, `calls_done` and `calls_total` every second. If the connection ' +
              'closes before the body ends, your tasks with this id in `MUSTER_PROGRAM` are cancelled.',
          ),
          params: Type.Object({ id: Type.String({ pattern: programIdPattern.source }) }),
          body: uploadBody,
          response: jsonResponses(200, Type.Object({})),
        },
      },
      async (request) => {
        const { raw, params } = request;
        const caller = authenticatedCaller(request.caller);
        const connection = programs.connect(caller.principal.actor, params.id);
        const { socket } = raw;
        // No network lies between a local socket and its client.
        let isClosed = caller.source === 'local';
        const onClosed = () => {
          isClosed = true;
        };
        // A node that forwards the request also closes it after a timeout.
        if (raw.headers[forwardedForHeader] !== undefined) isClosed = false;
        else socket.prependOnceListener('end', onClosed);
        const disconnect = () => void raw.destroy();
        stopping.addEventListener('abort', disconnect, { once: true });
        try {
          let rest = '';
          // A request without an encoding yields buffers.
          for await (const chunk of raw as AsyncIterable<Buffer>) {
            const lines = (rest + chunk.toString()).split('\n');
            rest = lines.pop()?.slice(0, lineLengthMax) ?? '';
            const report = parseReport(lines.at(-1) ?? '');
            if (report) connection.report(report);
          }
        } catch (cause) {
          connection.end(stopping.aborted ? 'finished' : isClosed ? 'closed' : 'lost');
          throw new MusterError('UNAVAILABLE', 'the client disconnected', { cause });
        } finally {
          socket.off('end', onClosed);
          stopping.removeEventListener('abort', disconnect);
        }
        connection.end('finished');
        return success(request, {});
      },
    );
  });
}
