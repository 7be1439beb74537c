/** HTTP routes for the device inventory: nodes and their GPUs, as a list and as a live stream. */

import { Type } from '../../lib/schema.ts';
import { authenticatedCaller } from '../../platform/http/api/caller.ts';
import { closed, refTo } from '../../platform/http/api/endpoint.ts';
import type { App } from '../../platform/http/app-types.ts';
import { successPage } from '../../platform/http/envelope.ts';
import {
  deviceStreamPath,
  LiveQuery,
  lastIdOf,
  sendLive,
} from '../../platform/http/live-stream.ts';
import type { RouteContext } from '../../platform/http/route-context.ts';
import {
  contentResponses,
  pagedResponses,
  pageFields,
  routeMetadata,
} from '../../platform/http/route-schema.ts';
import { taskLimits } from '../../tasks/limits.ts';
import { nodeFilter } from '../nodes/api.ts';
import { Device, type DeviceView } from './api.ts';
import type { DeviceOperations } from './controller.ts';
import type { inventoryModule } from './controller-module.ts';

const DevicesQuery = Type.Object({ ...nodeFilter, ...pageFields }, closed);

/**
 * Cached JSON of each device, because clients poll often. The view object can serve as the key,
 * because it is replaced only when the device changes.
 */
const jsonCache = new WeakMap<DeviceView, string>();

function jsonOf(device: DeviceView): string {
  let text = jsonCache.get(device);
  if (text === undefined) {
    text = JSON.stringify(device);
    jsonCache.set(device, text);
  }
  return text;
}

/** Adds the hand-written routes of the inventory. */
export function addInventoryRoutes(
  { app, api, stopping }: RouteContext,
  { operations }: ReturnType<typeof inventoryModule>,
): void {
  deviceStream(app, operations, stopping);
  api((scope) => deviceRoutes(scope, operations));
}

/** Registers `/api/v1/devices`, which lists all nodes with their GPUs. */
function deviceRoutes(app: App, devices: DeviceOperations): void {
  app.get(
    '/devices',
    {
      schema: {
        ...routeMetadata(
          'nodes',
          'List nodes with their GPUs',
          'viewer',
          'Values are rounded. See `/nodes` and `/gpus` for details, `/stream/devices` for updates.',
        ),
        querystring: DevicesQuery,
        response: pagedResponses(refTo(Device)),
      },
    },
    async (request, reply) => {
      const { page, page_size: size, ...filter } = request.query;
      const all = devices.list(filter);
      const items = all.slice((page - 1) * size, page * size).map(jsonOf);
      const envelope = successPage(request, request.query, { items: [], total: all.length });
      reply.type('application/json; charset=utf-8');
      return JSON.stringify(envelope).replace('"data":[]', () => `"data":[${items.join(',')}]`);
    },
  );
}

/** Registers `/stream/devices`, which streams changes to the same data. */
function deviceStream(app: App, devices: DeviceOperations, stopping: AbortSignal): void {
  app.get(
    deviceStreamPath,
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
        devices.follow(authenticatedCaller(request.caller), lastIdOf(request), follower, signal),
      );
    },
  );
}
