/** The live stream of the inventory: nodes and their GPUs. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import { Type } from '../../../lib/schema.ts';
import { authenticatedCaller } from '../../../platform/http/api/caller.ts';
import { closed, listQueryFields } from '../../../platform/http/api/endpoint.ts';
import type { App } from '../../../platform/http/app-types.ts';
import {
  LiveQuery,
  lastIdOf,
  liveFields,
  nodeStreamPath,
  sendLive,
} from '../../../platform/http/live-stream.ts';
import type { RouteContext } from '../../../platform/http/route-context.ts';
import {
  contentResponses,
  pageFields,
  routeMetadata,
} from '../../../platform/http/route-schema.ts';
import type { InventoryOperations } from './controller.ts';
import type { inventoryModule } from './controller-module.ts';
import { nodeListNames } from './model/node-columns.ts';

export const nodeListPath = '/stream/node-list';
export const NodeListParameters = Type.Object(
  {
    list: Type.Enum([...nodeListNames], {
      default: 'allocation',
      description: 'the tab of the console whose columns `filter` and `sort` refer to',
    }),
    ...listQueryFields,
    ...pageFields,
    ...liveFields,
  },
  closed,
);

/** Adds the hand-written routes of the inventory. */
export function addInventoryRoutes(
  { app, stopping }: RouteContext,
  { operations }: ReturnType<typeof inventoryModule>,
): void {
  nodeStream(app, operations, stopping);
  nodeListStream(app, operations, stopping);
}

/** Registers `/stream/nodes`, which streams changes to the nodes and their GPUs. */
function nodeStream(app: App, nodes: InventoryOperations, stopping: AbortSignal): void {
  app.get(
    nodeStreamPath,
    {
      schema: {
        ...routeMetadata(
          'nodes',
          'Stream changes to nodes and GPUs',
          'viewer',
          'Server-sent events: one `snapshot` of the `nodes` and `gpus` tables, then at most one ' +
            '`device_update` per second. Send `Last-Event-ID` to resume. If that fails, the server ' +
            `sends \`gap\` and a new snapshot. At most ${taskLimits.liveFollowersMax} concurrent readers.`,
        ),
        querystring: LiveQuery,
        response: contentResponses('Server-sent events', 'text/event-stream'),
      },
    },
    async (request, reply) => {
      const { limit: framesMax = Number.POSITIVE_INFINITY } = request.query;
      return await sendLive({ request, reply, stopping, framesMax }, (follower, signal) =>
        nodes.follow(authenticatedCaller(request.caller), lastIdOf(request), follower, signal),
      );
    },
  );
}

/** Registers `/stream/node-list`, which streams changes to one page of nodes. */
function nodeListStream(app: App, { lists }: InventoryOperations, stopping: AbortSignal): void {
  app.get(
    nodeListPath,
    {
      schema: {
        ...routeMetadata(
          'nodes',
          'Stream one page of a filtered and sorted node list',
          'viewer',
          'Server-sent events as in `/stream/nodes`, with the tables `nodes`, `gpus` and `totals`. ' +
            'The default order is by name.',
        ),
        querystring: NodeListParameters,
        response: contentResponses('Server-sent events', 'text/event-stream'),
      },
    },
    async (request, reply) => {
      const { limit: framesMax = Number.POSITIVE_INFINITY, since: _, ...query } = request.query;
      const caller = authenticatedCaller(request.caller);
      return await sendLive({ request, reply, stopping, framesMax }, (follower, signal) =>
        lists.follow(caller, query, lastIdOf(request), follower, signal),
      );
    },
  );
}
