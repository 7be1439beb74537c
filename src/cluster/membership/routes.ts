/** Internal routes that nodes call to leave the cluster and to identify a controller. */

import { Count, Type } from '../../lib/schema.ts';
import type { Caller } from '../../platform/http/api/caller.ts';
import type { App } from '../../platform/http/app-types.ts';
import { success } from '../../platform/http/envelope.ts';
import type { RouteContext } from '../../platform/http/route-context.ts';
import { jsonResponses, routeMetadata } from '../../platform/http/route-schema.ts';
import { streamingRoutes } from '../../platform/http/streams.ts';
import type { LocalControllerHandle } from './identity/ports.ts';

interface MembershipRoutesDeps extends Pick<LocalControllerHandle, 'running'> {
  /** Removes the calling node from the cluster. */
  leave(caller: Caller): Promise<void>;
}

/** Adds the hand-written routes of the cluster. */
export function addClusterRoutes(
  { app }: RouteContext,
  { instance }: { readonly instance: LocalControllerHandle },
  { leave }: Pick<MembershipRoutesDeps, 'leave'>,
): void {
  membershipRoutes(app, { leave, running: instance.running });
}

function membershipRoutes(app: App, { leave, running }: MembershipRoutesDeps): void {
  streamingRoutes(app, (scope) => {
    scope.post(
      '/internal/leave',
      {
        schema: {
          ...routeMetadata('internal', 'Leave the cluster permanently', 'node'),
          response: jsonResponses(200, Type.Object({})),
        },
      },
      async (request) => {
        await leave(request.caller);
        return success(request, {});
      },
    );
  });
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
