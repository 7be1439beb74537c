/** The HTTP route that downloads an input of a task. */

import { Sha256 } from '../../../domain/tasks/spec.ts';
import { Type } from '../../../lib/schema.ts';
import { authenticatedCaller } from '../../../platform/http/api/caller.ts';
import { Id } from '../../../platform/http/api/endpoint.ts';
import type { RouteContext } from '../../../platform/http/route-context.ts';
import {
  contentResponses,
  octetStreamType,
  routeMetadata,
} from '../../../platform/http/route-schema.ts';
import { abortOnPermissionLoss } from '../../../platform/http/streams.ts';
import type { SweepsModule } from './controller-module.ts';

const schema = {
  ...routeMetadata(
    'files',
    'Download an input of a task',
    'owner',
    'The hash is that of an entry of `inputs` in the task’s spec, or of a tar archive in `sync` or `input_directories`.',
  ),
  params: Type.Object({ id: Id, sha256: Sha256 }),
  response: contentResponses('The file contents', octetStreamType),
};

export function addSweepRoutes({ api }: RouteContext, sweeps: SweepsModule): void {
  api((app) => {
    app.get(
      '/tasks/:id/inputs/:sha256',
      { exposeHeadRoute: false, schema },
      async (request, reply) => {
        const { id, sha256 } = request.params;
        const { sizeBytes, stream } = await sweeps.openInput(
          authenticatedCaller(request.caller),
          id,
          sha256,
        );
        abortOnPermissionLoss(reply);
        return reply
          .headers({ 'content-length': sizeBytes, 'content-disposition': 'attachment' })
          .type(octetStreamType)
          .send(stream);
      },
    );
  });
}
