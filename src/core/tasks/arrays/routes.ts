/** The HTTP route that downloads the results of a job array. */

import { authenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { App } from '../../../platform/http/app-types.ts';
import type { RouteContext } from '../../../platform/http/route-context.ts';
import { contentResponses, IdParams, routeMetadata } from '../../../platform/http/route-schema.ts';
import { type ResponseChunkWriter, sendChunks } from '../../../platform/http/streams.ts';
import type { ArrayOperations } from './controller/operations.ts';
import type { arraysModule } from './controller-module.ts';

/** Adds the hand-written routes of job arrays. */
export function addArrayRoutes(
  { api, stopping }: RouteContext,
  arrays: ReturnType<typeof arraysModule>,
): void {
  api((scope) => arrayArchiveRoutes(scope, arrays.operations(), stopping));
}

/** Registers the route that downloads all results of a job array. */
function arrayArchiveRoutes(app: App, arrays: ArrayOperations, stopping: AbortSignal): void {
  const type = 'application/zip';
  app.get(
    '/arrays/:id/archive',
    {
      schema: {
        ...routeMetadata(
          'tasks',
          'Download all results of a job array',
          'viewer',
          'A ZIP archive with one directory per item, containing its output files, stdout and stderr. ' +
            '`items.csv` has the values of each item, and `MISSING.txt` lists any missing results and the reasons.',
        ),
        params: IdParams,
        response: contentResponses('The ZIP archive', type),
      },
    },
    async (request, reply) => {
      const archive = arrays.openArchive(authenticatedCaller(request.caller), request.params.id);
      const headers = {
        'content-type': type,
        'content-disposition': `attachment; filename="${archive.name}"`,
      };
      const read = (write: ResponseChunkWriter, signal: AbortSignal) =>
        archive.read({ take: write, signal });
      return await sendChunks(reply, headers, read, stopping);
    },
  );
}
