/** The routes that stream the archive of a volume. */

import { projectNamePattern } from '../../domain/nodes/lending-rules.ts';
import { VolumeName } from '../../domain/tasks/spec.ts';
import { optional, Type } from '../../lib/schema.ts';
import { requireNode } from '../../platform/http/api/caller.ts';
import { closed, refTo } from '../../platform/http/api/endpoint.ts';
import { success } from '../../platform/http/envelope.ts';
import type { RouteContext } from '../../platform/http/route-context.ts';
import {
  contentResponses,
  IdParams,
  jsonResponses,
  octetStreamType,
  routeMetadata,
  uploadBody,
} from '../../platform/http/route-schema.ts';
import {
  disableIdleTimeout,
  type ResponseChunkWriter,
  requestAbortSignal,
  sendChunks,
  streamingRoutes,
} from '../../platform/http/streams.ts';
import { copyOptions, DataOperation, replaceOptions } from './api.ts';
import type { volumeTransfersModule } from './controller-module.ts';

const params = Type.Object({ id: VolumeName });
const projectOptions = optional({
  project: Type.String({
    pattern: projectNamePattern,
    description: 'the Compose project to which a new volume belongs',
  }),
  project_directory: Type.String({
    maxLength: 4096,
    description: 'the directory of that project, if its name is derived from it',
  }),
});
const tarType = 'application/x-tar';

export function addVolumeRoutes(
  { app, api, stopping }: RouteContext,
  { transfers, jobs, audit }: ReturnType<typeof volumeTransfersModule>,
): void {
  api((scope) => {
    scope.get(
      '/volumes/:id/archive',
      {
        exposeHeadRoute: false,
        schema: {
          ...routeMetadata(
            'services',
            'Export a volume',
            'submitter',
            'Only its owner and admins may.',
          ),
          params,
          querystring: Type.Object(copyOptions, closed),
          response: contentResponses('a tar archive with numeric owners', tarType),
        },
      },
      async ({ caller, params: { id }, query, raw }, reply) => {
        const change = { action: 'volume.export', subject: id };
        const { known, volume } = await audit.change(
          caller,
          'submitter',
          change,
          async (_commit, it) => ({ known: it, volume: transfers.authorised(it, id) }),
        );
        disableIdleTimeout(raw);
        const headers = {
          'content-type': tarType,
          'content-disposition': `attachment; filename="${id}.tar"`,
        };
        return await sendChunks(
          reply,
          headers,
          (...to) => transfers.export(known, volume, query, ...to),
          stopping,
        );
      },
    );
    streamingRoutes(scope, (streaming) => {
      streaming.put(
        '/volumes/:id/archive',
        {
          schema: {
            ...routeMetadata(
              'services',
              'Create or replace a volume from a tar archive',
              'submitter',
            ),
            params,
            querystring: Type.Object({ ...replaceOptions, ...projectOptions }, closed),
            body: uploadBody,
            response: jsonResponses(200, refTo(DataOperation)),
          },
        },
        async (request, reply) => {
          const {
            caller,
            params: { id },
            query,
            raw,
          } = request;
          const signal = requestAbortSignal(reply, stopping);
          const change = { action: 'volume.import', subject: id };
          const operation = await audit.change(caller, 'submitter', change, (_commit, known) =>
            transfers.import(known, id, query, raw, signal),
          );
          return success(request, operation);
        },
      );
    });
  });
  app.get(
    '/internal/volume-inputs/:id',
    {
      exposeHeadRoute: false,
      schema: {
        ...routeMetadata('internal', 'Read the input of a volume job', 'node'),
        params: IdParams,
        response: contentResponses('a tar archive', octetStreamType),
      },
    },
    async ({ caller, params: { id } }, reply) => {
      const input = jobs.openInput(id, requireNode(caller));
      const read = async (write: ResponseChunkWriter) => {
        // The client's connection must stay open if the job fails, so that it receives the error.
        const chunks: AsyncIterable<Buffer> = input.iterator({ destroyOnReturn: false });
        for await (const chunk of chunks) await write(chunk);
      };
      return await sendChunks(reply, { 'content-type': octetStreamType }, read, stopping, true);
    },
  );
}
