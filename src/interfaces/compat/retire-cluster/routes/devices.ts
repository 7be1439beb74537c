/** The routes of Retire-Cluster's REST API for devices and for their totals. */
import { nodeStates } from '../../../../domain/nodes/liveness.ts';
import { optional, Type } from '../../../../lib/schema.ts';
import { isoTime } from '../../../../lib/wall-time.ts';
import { closed, pageOf } from '../../../../platform/http/api/endpoint.ts';
import { success, successPage } from '../../../../platform/http/envelope.ts';
import type { RouteContext } from '../../../../platform/http/route-context.ts';
import { IdParams } from '../../../../platform/http/route-schema.ts';
import { type CompatContext, compatContext } from '../../routes/compat-context.ts';
import {
  deviceOf,
  deviceSummaryOf,
  listNodes,
  readStatusFigures,
  restPageFields,
  rounded,
} from './views.ts';

export interface DeviceRoutesDeps {
  readonly pings: { ping(nodeId: string): Promise<number | null> };
}

const Text = Type.String({ maxLength: 128 });
const ListQuery = Type.Object(
  {
    ...restPageFields,
    ...optional({
      status: Type.Enum([...nodeStates, 'all']),
      role: Text,
      platform: Text,
      tags: Type.Union([Text, Type.Array(Text)]),
    }),
  },
  closed,
);

export function addDeviceDetailRoutes(context: RouteContext, { pings }: DeviceRoutesDeps): void {
  const schema = { hide: true, tags: ['nodes'], needs: 'viewer' } as const;
  const byId = { schema: { ...schema, params: IdParams } };
  context.api((app) => {
    app.get(
      '/devices',
      { schema: { ...schema, querystring: ListQuery } },
      async (request, reply) => {
        const { status = 'all', role, platform, tags = [], ...page } = request.query;
        const nodes = await listNodes(
          compatContext(context, reply),
          status === 'all' ? {} : { status },
        );
        const devices = nodes
          .map(deviceOf)
          .filter(
            (device) =>
              (role ?? device.role) === device.role &&
              (platform ?? device.platform) === device.platform &&
              [tags].flat().every((tag) => device.tags.includes(tag)),
          );
        return successPage(request, page, pageOf(devices, page));
      },
    );
    app.get(
      '/cluster/health',
      { schema: { ...schema, tags: ['cluster'] } },
      async (request, reply) => {
        const { status, online, total } = await readStatusFigures(compatContext(context, reply));
        return success(request, { status, online_devices: online, total_devices: total });
      },
    );
    app.get('/devices/summary', { schema }, async (request, reply) =>
      success(request, await readSummary(compatContext(context, reply))),
    );
    app.get(
      '/cluster/metrics',
      { schema: { ...schema, tags: ['cluster'] } },
      async (request, reply) => success(request, await readMetrics(compatContext(context, reply))),
    );
    for (const path of ['/devices/:id', '/devices/:id/status'])
      app.get(path, byId, async (request, reply) => {
        const node = await compatContext(context, reply).call('GET /nodes/:id', request.params);
        return success(request, {
          ...deviceOf(node),
          is_online: node.state === 'online',
          registration_time: node.joined_at,
          response_time_ms: node.observed.latency_ms,
          last_metrics: node.metrics,
        });
      });
    app.post('/devices/:id/ping', byId, async (request, reply) => {
      const node = await compatContext(context, reply).call('GET /nodes/:id', request.params);
      const sentAt = isoTime(context.clock.wallNow());
      const roundTripMs = await pings.ping(node.id);
      return success(request, {
        device_id: node.name,
        ping_successful: roundTripMs !== null,
        response_time_ms: rounded(roundTripMs),
        ping_timestamp: sentAt,
      });
    });
  });
}

async function readSummary(compat: CompatContext) {
  const nodes = await listNodes(compat, {});
  let diskBytes = 0;
  for (const { id } of nodes.filter(({ state }) => state === 'online'))
    for (const disk of (await compat.call('GET /nodes/:id', { id })).machine?.disks ?? [])
      diskBytes += disk.size_bytes;
  const { total_resources: totals, ...counts } = deviceSummaryOf(nodes);
  return { ...counts, resource_totals: { ...totals, storage_gb: rounded(diskBytes / 2 ** 30) } };
}

async function readMetrics(compat: CompatContext) {
  const summary = await readSummary(compat);
  const { cpuPercent } = await readStatusFigures(compat);
  const {
    total_devices: total,
    online_devices: online,
    by_role,
    by_platform,
    resource_totals: totals,
  } = summary;
  return {
    devices: { total, online, by_role, by_platform },
    resources: {
      total_cpu_cores: totals.cpu_cores,
      total_memory_gb: totals.memory_gb,
      total_storage_gb: totals.storage_gb,
      average_utilization: cpuPercent,
    },
  };
}
