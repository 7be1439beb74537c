/** Retire-Cluster's JSON routes and streams for the cluster status, the devices and the log. */
import type { FastifyReply } from 'fastify';
import type { EventView } from '../../../../cluster/events/api.ts';
import type { EventOperations } from '../../../../cluster/events/controller.ts';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import { formatDuration } from '../../../../lib/duration.ts';
import { Type } from '../../../../lib/schema.ts';
import { pause } from '../../../../lib/system/clock.ts';
import { isoTime } from '../../../../lib/wall-time.ts';
import { closed } from '../../../../platform/http/api/endpoint.ts';
import { CallerQuota } from '../../../../platform/http/controller/caller-quota.ts';
import { success } from '../../../../platform/http/envelope.ts';
import { lastIdOf, liveFields } from '../../../../platform/http/live-stream.ts';
import type { RouteContext } from '../../../../platform/http/route-context.ts';
import { disableIdleTimeout, SseStream } from '../../../../platform/http/streams.ts';
import { type CompatContext, compatContext } from '../../routes/compat-context.ts';
import {
  DeviceQuery,
  deviceOf,
  deviceSummaryOf,
  listNodes,
  logEntryOf,
  readStatusFigures,
} from './views.ts';

/** Retire-Cluster sends the device list at this interval. */
const deviceIntervalMs = 5000;

const schemaFor = (tag: string) => ({ hide: true, tags: [tag], needs: 'viewer' }) as const;

/** Adds `/cluster/status`, with the fields of both the dashboard and the REST API. */
export function addStatusRoute(context: RouteContext): void {
  context.api((scope) => {
    scope.get('/cluster/status', { schema: schemaFor('cluster') }, async (request, reply) => {
      const compat = compatContext(context, reply);
      const figures = await readStatusFigures(compat);
      return success(request, {
        cluster_status: figures.status,
        nodes_online: figures.online,
        nodes_total: figures.total,
        cpu_cores: figures.cpus,
        cpu_usage: figures.cpuPercent,
        memory_total: figures.memoryGib,
        memory_usage: figures.memoryPercent,
        tasks_active: figures.tasksActive,
        tasks_completed: figures.tasksCompleted,
        uptime: formatDuration(figures.uptimeMs),
        cluster_stats: deviceSummaryOf(await listNodes(compat, {})),
      });
    });
  });
}

/** Adds the dashboard's `/api/v1/devices` and `/stream/devices`. */
export function addDeviceRoutes(context: RouteContext): void {
  const { app, api, clock } = context;
  const deviceList = async (compat: CompatContext, query: DeviceQuery) => {
    const devices = (await listNodes(compat, query)).map(deviceOf);
    return { devices, count: devices.length, timestamp: isoTime(clock.wallNow()) };
  };
  api((scope) => {
    scope.get(
      '/devices',
      {
        schema: { ...schemaFor('nodes'), querystring: DeviceQuery },
        // Retire-Cluster's own test expects this content type without a charset.
        onSend: async (_request, reply) => void reply.header('content-type', 'application/json'),
      },
      async (request, reply) =>
        success(request, await deviceList(compatContext(context, reply), request.query)),
    );
  });
  const quota = new CallerQuota(taskLimits.liveFollowersMax);
  const querystring = Type.Object({ limit: liveFields.limit }, closed);
  app.get(
    '/stream/devices',
    { schema: { ...schemaFor('nodes'), querystring } },
    (request, reply) => {
      const compat = compatContext(context, reply);
      const { limit = Number.POSITIVE_INFINITY } = request.query;
      const sendUpdates = async (sse: SseStream) => {
        for (let count = 0; count < limit; count++) {
          if (count > 0) await pause(context.clock, deviceIntervalMs, compat.signal);
          await sse.send('device_update', await deviceList(compat, {}));
        }
      };
      return stream(reply, compat, (sse) => quota.withSlot(compat.caller, () => sendUpdates(sse)));
    },
  );
}

/** Adds `/stream/logs`, which sends the recent cluster events and then new ones. */
export function addLogStream(context: RouteContext, events: EventOperations): void {
  const querystring = Type.Object(
    { ...liveFields, device: Type.Optional(Type.String({ maxLength: 128 })) },
    closed,
  );
  const schema = { ...schemaFor('cluster'), querystring };
  context.app.get('/stream/logs', { schema }, (request, reply) => {
    const compat = compatContext(context, reply);
    const { device, limit = Number.POSITIVE_INFINITY } = request.query;
    const limitReached = new AbortController();
    let remaining = limit;
    return stream(reply, compat, async (sse) => {
      const send = async (event: EventView) => {
        if (remaining > 0 && (device === undefined || event.node === device)) {
          remaining -= 1;
          await sse.send('log', logEntryOf(event), event.id);
        }
        if (remaining === 0) limitReached.abort();
      };
      const resumedId = lastIdOf(request);
      const recent = resumedId === undefined ? await compat.call('GET /events', {}) : [];
      for (const event of recent) await send(event);
      if (remaining === 0) return;
      await events.follow(
        compat.caller,
        { lastId: resumedId ?? recent.at(-1)?.id },
        {
          onAccepted: () => sse.open(),
          emit: async (followed) => (followed.type === 'event' ? send(followed.event) : undefined),
        },
        AbortSignal.any([compat.signal, limitReached.signal]),
      );
    });
  });
}

/** Responds with server-sent events. An error before the first event becomes an error response. */
async function stream(
  reply: FastifyReply,
  { signal }: CompatContext,
  sendEvents: (sse: SseStream) => Promise<void>,
): Promise<FastifyReply> {
  const sse = new SseStream(reply, signal);
  disableIdleTimeout(reply.request.raw);
  try {
    if (reply.request.method !== 'HEAD') await sendEvents(sse);
  } catch (error) {
    if (!sse.isStarted) throw error;
  }
  sse.end();
  return reply;
}
