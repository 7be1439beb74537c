import { limits } from '../../lib/limits.ts';
import { Type } from '../../lib/schema.ts';
import { knownCaller } from '../../platform/http/api/caller.ts';
import { closed, refTo } from '../../platform/http/api/endpoint.ts';
import type { App } from '../../platform/http/app-types.ts';
import { successPage } from '../../platform/http/envelope.ts';
import {
  deviceStreamPath,
  LiveQuery,
  lastIdOf,
  sendLive,
} from '../../platform/http/live-stream.ts';
import {
  about,
  answersContent,
  answersPage,
  pageFields,
} from '../../platform/http/route-schema.ts';
import { nodeFilter } from '../nodes/api.ts';
import { Device, type DeviceView } from './api.ts';
import type { DeviceOperations } from './controller.ts';

const DevicesQuery = Type.Object({ ...nodeFilter, ...pageFields }, closed);

/** Programs ask often, and a device stays the same object until something happens. */
const texts = new WeakMap<DeviceView, string>();

function jsonOf(device: DeviceView): string {
  let text = texts.get(device);
  if (text === undefined) {
    text = JSON.stringify(device);
    texts.set(device, text);
  }
  return text;
}

/** `/api/v1/devices`: the fleet as one list. */
export function deviceRoutes(app: App, devices: DeviceOperations): void {
  app.get(
    '/devices',
    {
      schema: {
        ...about(
          'nodes',
          'List the machines with their GPUs',
          'viewer',
          'Rounded for people who watch: `/nodes` and `/gpus` have everything, `/stream/devices` what changes.',
        ),
        querystring: DevicesQuery,
        response: answersPage(refTo(Device)),
      },
    },
    async (request, reply) => {
      const { page, page_size: size, ...filter } = request.query;
      const all = devices.list(filter);
      const items = all.slice((page - 1) * size, page * size).map(jsonOf);
      const answer = successPage(request, request.query, { items: [], total: all.length });
      reply.type('application/json; charset=utf-8');
      return JSON.stringify(answer).replace('"data":[]', () => `"data":[${items.join(',')}]`);
    },
  );
}

/** `/stream/devices`: the same as it changes. */
export function deviceStream(app: App, devices: DeviceOperations, stopping: AbortSignal): void {
  app.get(
    deviceStreamPath,
    {
      schema: {
        ...about(
          'nodes',
          'Follow the machines and their GPUs',
          'viewer',
          'Server-sent events: one `snapshot` of the tables `nodes` and `gpus`, then `device_update` with ' +
            'what changes, at most once a second. With `Last-Event-ID` the stream goes on where it broke; ' +
            `\`gap\`: it cannot, and a new snapshot follows. At most ${limits.liveFollowersMax} readers.`,
        ),
        querystring: LiveQuery,
        response: answersContent('events', 'text/event-stream'),
      },
    },
    async (request, reply) => {
      const { limit: framesMax = Number.POSITIVE_INFINITY } = request.query;
      return await sendLive({ request, reply, stopping, framesMax }, (follower, life) =>
        devices.follow(knownCaller(request.caller), lastIdOf(request), follower, life),
      );
    },
  );
}
