/** The MCP tools that describe the cluster and its nodes. */

import { eventKinds } from '../../../cluster/events/model/event-log.ts';
import type { HistoryView } from '../../../core/nodes/api/nodes.ts';
import { nodeStates } from '../../../domain/nodes/liveness.ts';
import { Type } from '../../../lib/schema.ts';
import { closed } from '../../../platform/http/api/endpoint.ts';
import { json, NoToolArguments, pageFields, readOnlyTool, withPageSize } from './tool.ts';

const nodeField = Type.String({
  minLength: 1,
  maxLength: 128,
  description: 'Node name or ID',
});

const eventsDefault = 50;

const clusterStatus = readOnlyTool({
  name: 'cluster_status',
  title: 'Cluster status',
  description:
    'Returns a cluster summary: node and task counts by state, total and reserved CPUs, memory and GPUs, ' +
    'and open alerts. A good first call.',
  tag: 'cluster',
  input: NoToolArguments,
  run: async ({ callEndpoint }) => [json(await callEndpoint('GET /status', {}))],
});

const listEvents = readOnlyTool({
  name: 'list_events',
  title: 'List recent events',
  description:
    'Lists recent events with their causes, oldest first: nodes that joined, became suspect or went ' +
    'offline, task state changes, and alerts.',
  tag: 'cluster',
  input: Type.Object(
    {
      kind: Type.Optional(
        Type.Enum([...eventKinds], { description: 'Return only events of this kind' }),
      ),
      limit: Type.Optional(
        Type.Integer({ minimum: 1, maximum: 200, description: `default ${eventsDefault}` }),
      ),
    },
    closed,
  ),
  run: async ({ callEndpoint }, { limit = eventsDefault, ...kind }) => [
    json({ events: await callEndpoint('GET /events', { limit, ...kind }) }),
  ],
});

const minutesDefault = 5;
const minuteMs = 60_000;

const listNodes = readOnlyTool({
  name: 'list_nodes',
  title: 'List nodes',
  description:
    'Lists nodes with their state, total and reserved resources, load and automatically detected tags. ' +
    '`cause` explains why a node is not online. A node with `trusted: false` runs only tasks with ' +
    '`allow_untrusted`.',
  tag: 'nodes',
  input: Type.Object({ state: Type.Optional(Type.Enum([...nodeStates])), ...pageFields }, closed),
  run: async ({ callEndpoint }, query) => {
    const { items: nodes, total } = await callEndpoint('GET /nodes', withPageSize(query));
    return [json({ total, nodes })];
  },
});

const showNode = readOnlyTool({
  name: 'show_node',
  title: 'Show a node',
  description:
    'Returns the details of one node: operating system, CPUs, memory, disks, network interfaces, GPUs, ' +
    'detected tools and current status.',
  tag: 'nodes',
  input: Type.Object({ node: nodeField }, closed),
  run: async ({ callEndpoint }, { node }) => [
    json(await callEndpoint('GET /nodes/:id', { id: node })),
  ],
});

const listGpus = readOnlyTool({
  name: 'list_gpus',
  title: 'List GPUs',
  description:
    'Lists GPUs with their model, memory use by process and task, utilisation, temperature, power, ' +
    'PCIe bottleneck and, for an unusable GPU, the reason.',
  tag: 'nodes',
  input: Type.Object({ node: Type.Optional(nodeField), ...pageFields }, closed),
  run: async ({ callEndpoint }, query) => {
    const { items: gpus, total } = await callEndpoint('GET /gpus', withPageSize(query));
    return [json({ total, gpus })];
  },
});

const nodeMetrics = readOnlyTool({
  name: 'node_metrics',
  title: 'Show recent node metrics',
  description:
    'Returns the current metrics of one node, and the last, mean, minimum and maximum of each series over ' +
    'up to 15 minutes. The series name indicates the unit: percent, bytes, °C or watts.',
  tag: 'nodes',
  input: Type.Object(
    {
      node: nodeField,
      minutes: Type.Optional(
        Type.Integer({
          minimum: 1,
          maximum: 15,
          description: `minutes of history to return (default: ${minutesDefault})`,
        }),
      ),
    },
    closed,
  ),
  run: async ({ callEndpoint }, { node: id, minutes = minutesDefault }) => {
    const { node, metrics, loads, recent } = await callEndpoint('GET /nodes/:id/metrics', { id });
    const last = summaries(recent, minutes * minuteMs);
    return [json({ node, now: metrics, task_loads: loads, minutes, series: last })];
  },
});

/** Summarises each series over the `spanMs` that end at the newest sample. */
function summaries({ at_ms: at, series }: HistoryView, spanMs: number) {
  const fromMs = (at.at(-1) ?? 0) - spanMs;
  const first = at.findIndex((atMs) => atMs >= fromMs);
  const entries = Object.entries(series).flatMap(([name, values = []]) => {
    const known = values.slice(Math.max(0, first)).filter((value) => value !== null);
    if (known.length === 0) return [];
    const mean = known.reduce((sum, value) => sum + value, 0) / known.length;
    const summary = {
      last: known.at(-1),
      mean: Math.round(mean * 100) / 100,
      min: known.reduce((a, b) => Math.min(a, b)),
      max: known.reduce((a, b) => Math.max(a, b)),
    };
    return [[name, summary] as const];
  });
  return Object.fromEntries(entries);
}

export const clusterTools = [clusterStatus, listNodes, showNode, listGpus, nodeMetrics, listEvents];
