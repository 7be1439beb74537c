import {
  exportedMetrics,
  type MetricDefinition,
} from '../../src/observability/metrics/model/exposition.ts';
import { generatedFrom } from './generated-from.ts';

/** docs/reference/metrics.md: everything that Prometheus can read of a cluster. */
export function metricsPage(): string {
  const rows = Object.entries<MetricDefinition>(exportedMetrics).map(
    ([name, { type, labels, help }]) =>
      `| \`${name}\` | ${type} | ${labels.map((label) => `\`${label}\``).join(' ')} | ${help} |`,
  );
  return [
    generatedFrom('src/observability/metrics/model/exposition.ts'),
    '',
    '# Metrics',
    '',
    'For Prometheus, at `/metrics` and `/text/metrics` of every node (a node that is no controller passes the',
    'request on), with the key of a viewer: [monitoring.md](../guides/monitoring.md#prometheus-and-grafana). Counters start from 0 with the',
    'controller. What a node measured is shown while the node is online; what is not measured is absent.',
    'There is one series for each node, GPU and route, never one for a task.',
    '',
    '| metric | type | labels | what it is |',
    '|---|---|---|---|',
    ...rows,
    '',
  ].join('\n');
}
