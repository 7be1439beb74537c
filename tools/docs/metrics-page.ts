/** Generator of the Prometheus metrics reference. */
import { exportedMetrics, type MetricDefinition } from '../../src/observability/metrics/model.ts';
import { generatedFrom } from './generated-from.ts';

/** Generates docs/reference/metrics.md, which lists every exported metric. */
export function metricsPage(): string {
  const rows = Object.entries<MetricDefinition>(exportedMetrics).map(
    ([name, { type, labels, help }]) =>
      `| \`${name}\` | ${type} | ${labels.map((label) => `\`${label}\``).join(' ')} | ${help} |`,
  );
  return [
    generatedFrom('src/observability/metrics/model.ts'),
    '',
    '# Metrics',
    '',
    'Every controller serves Prometheus metrics at `/metrics` and `/text/metrics`. Scraping requires',
    'an API key with the viewer role; see [Monitoring](../guides/monitoring.md#prometheus-and-grafana). Counters reset when the controller',
    "restarts. A node's metrics are present only while it is online, and values that are not measured are omitted.",
    'There are series per node, GPU and route, but never per task.',
    '',
    '| Metric | Type | Labels | Description |',
    '|---|---|---|---|',
    ...rows,
    '',
  ].join('\n');
}
