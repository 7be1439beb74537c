/** The internal route from which a worker downloads the backup that it is to keep. */
import { Type } from '../../../lib/schema.ts';
import { requireNode } from '../../../platform/http/api/caller.ts';
import type { RouteContext } from '../../../platform/http/route-context.ts';
import { contentResponses, routeMetadata } from '../../../platform/http/route-schema.ts';
import type { backupsModule } from './controller-module.ts';

const contentType = 'application/octet-stream';

export function addBackupRoutes(
  { app }: RouteContext,
  { backups }: ReturnType<typeof backupsModule>,
): void {
  app.get(
    '/internal/backups/:name',
    {
      exposeHeadRoute: false,
      schema: {
        ...routeMetadata('internal', 'Download the backup that is on offer to this node', 'node'),
        params: Type.Object({ name: Type.String({ maxLength: 64 }) }),
        response: contentResponses('an archive that is encrypted with age', contentType),
      },
    },
    async ({ caller, params }, reply) => {
      const content = backups.download(requireNode(caller), params.name);
      return await reply.type(contentType).send(content);
    },
  );
}
