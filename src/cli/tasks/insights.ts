/** Handlers for `muster tasks metrics` and `muster tasks graph`. */

import type { GraphNodeView, UsageSampleView } from '../../core/tasks/insights/api.ts';
import { formatSize } from '../../lib/size.ts';
import { isoTime } from '../../lib/wall-time.ts';
import type { Cli } from '../cli.ts';
import { viewOf } from '../render/column.ts';

const sampleView = viewOf<UsageSampleView>('at_ms', {
  at_ms: { title: 'time', as: isoTime },
  attempt: { align: 'right' },
  cpu_percent: { title: 'cpu', as: (value) => `${value.toFixed(1)} %`, align: 'right' },
  memory_bytes: { title: 'memory', as: formatSize, align: 'right' },
  gpu_memory_bytes: { title: 'gpu memory', as: formatSize, align: 'right' },
});

export async function showTaskMetrics(cli: Cli, [id = '']: readonly string[]): Promise<void> {
  const samples = await cli.request('GET /tasks/:id/metrics', { id });
  const empty = 'no samples: the task has not started, ran only briefly or ended too long ago';
  await cli.showList(sampleView, samples, empty);
}

export async function showTaskGraph(cli: Cli, [id = '']: readonly string[]): Promise<void> {
  const graph = await cli.request('GET /tasks/:id/graph', { id });
  if (cli.format === 'json') return await cli.writeJson(graph);
  const names = new Map(graph.nodes.map((node) => [node.id, node.name]));
  const afterText = ({ after }: GraphNodeView) =>
    Object.entries(after)
      .map(([other, condition]) => `${names.get(other) ?? other}:${condition}`)
      .join(', ');
  const view = viewOf<GraphNodeView>('id', {
    id: {},
    kind: [],
    name: {},
    state: {},
    after: { value: afterText },
  });
  await cli.showList(view, graph.nodes, '');
  if (graph.is_truncated) await cli.note(`only the nearest ${graph.nodes.length} tasks are shown`);
}
