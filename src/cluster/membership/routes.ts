/** Internal routes that nodes call to leave the cluster and to identify a controller. */

import { Count, Type } from '../../lib/schema.ts';
import type { Caller } from '../../platform/http/api/caller.ts';
import { refTo } from '../../platform/http/api/endpoint.ts';
import type { App } from '../../platform/http/app-types.ts';
import { success } from '../../platform/http/envelope.ts';
import type { RouteContext } from '../../platform/http/route-context.ts';
import { jsonResponses, routeMetadata } from '../../platform/http/route-schema.ts';
import { streamingRoutes } from '../../platform/http/streams.ts';
import { lossFields, Removal } from '../../platform/removals/api.ts';
import type { LossAcceptance, RemovalView } from '../../platform/removals/model.ts';
import type { LocalControllerHandle } from './identity/ports.ts';

interface MembershipRoutesDeps extends Pick<LocalControllerHandle, 'running'> {
  /** Removes the calling node from the cluster. */
  leave(caller: Caller, acceptance: LossAcceptance): Promise<void>;
  previewRemoval(caller: Caller, share: string | undefined): Promise<RemovalView>;
}

/** Adds the hand-written routes of the cluster. */
export function addClusterRoutes(
  { app }: RouteContext,
  { instance }: { readonly instance: LocalControllerHandle },
  { leave, previewRemoval }: Omit<MembershipRoutesDeps, 'running'>,
): void {
  membershipRoutes(app, { leave, previewRemoval, running: instance.running });
}

function membershipRoutes(
  app: App,
  { leave, previewRemoval, running }: MembershipRoutesDeps,
): void {
  streamingRoutes(app, (scope) => {
    scope.post(
      '/internal/leave',
      {
        schema: {
          ...routeMetadata('internal', 'Leave the cluster permanently', 'node'),
          querystring: Type.Object(lossFields),
          response: jsonResponses(200, Type.Object({})),
        },
      },
      async (request) => {
        await leave(request.caller, request.query);
        return success(request, {});
      },
    );
  });
  app.get(
    '/internal/removal',
    {
      schema: {
        ...routeMetadata('internal', 'Preview the removal of this node or of its share', 'node'),
        querystring: Type.Object({ share: Type.Optional(Type.String({ maxLength: 4096 })) }),
        response: jsonResponses(200, refTo(Removal)),
      },
    },
    async (request) => success(request, await previewRemoval(request.caller, request.query.share)),
  );
  app.get(
    '/internal/controller',
    {
      schema: {
        ...routeMetadata('internal', 'Show the boot id and uptime of the controller', 'node'),
        response: jsonResponses(200, Type.Object({ boot: Type.String(), uptime_ms: Count })),
      },
    },
    async (request) => success(request, running()),
  );
}
