/**
 * Checks the Prometheus alert rules and the Grafana dashboard in deploy/ against the exported
 * metrics.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { exportedMetrics, type MetricDefinition } from '../../src/observability/metrics/model.ts';
import { root } from './source.ts';

const table = new Map<string, MetricDefinition>(Object.entries(exportedMetrics));

for (const file of ['deploy/alerts.yml', 'deploy/grafana-dashboard.json']) {
  test(`every metric and label used in ${file} exists`, () => {
    const text = readFileSync(join(root, file), 'utf8').replaceAll('\\"', '"');
    const named = [...text.matchAll(/\b(muster_\w+)(?:\{([^}]*)\})?/g)];
    assert.ok(named.length >= 10);
    for (const [, name = '', selector = ''] of named) {
      const labels = definitionOf(name)?.labels;
      assert.ok(labels, `unknown metric ${name}`);
      for (const [, label = ''] of selector.matchAll(/(\w+)=/g)) {
        assert.ok(labels.includes(label), `${name} has no label ${label}`);
      }
    }
  });
}

test('every alert has a summary and a severity', () => {
  const rules = readFileSync(join(root, 'deploy/alerts.yml'), 'utf8').split('- alert: ').slice(1);
  assert.ok(rules.length >= 10);
  for (const rule of rules) {
    assert.match(
      rule,
      /^Muster\w+\n +expr: .+\n( +for: \d+m\n)? +labels: \{ severity: (warning|critical) \}\n/,
    );
    assert.match(rule, /\n +annotations:\n +summary: \S.+\n/);
  }
});

test('every dashboard panel has a query, and no panels overlap', () => {
  const text = readFileSync(join(root, 'deploy/grafana-dashboard.json'), 'utf8');
  const { panels }: Dashboard = JSON.parse(text);
  const cells = new Set<string>();
  for (const { title, targets, gridPos } of panels) {
    assert.ok(targets.length > 0, title);
    assert.ok(gridPos.x + gridPos.w <= 24, title);
    for (let x = gridPos.x; x < gridPos.x + gridPos.w; x++) {
      for (let y = gridPos.y; y < gridPos.y + gridPos.h; y++) {
        assert.ok(!cells.has(`${x} ${y}`), title);
        cells.add(`${x} ${y}`);
      }
    }
  }
});

interface Dashboard {
  readonly panels: readonly {
    readonly title: string;
    readonly targets: readonly unknown[];
    readonly gridPos: Readonly<Record<'x' | 'y' | 'w' | 'h', number>>;
  }[];
}

/** Looks up a metric. Histogram series add a suffix to the histogram's name. */
function definitionOf(name: string): MetricDefinition | undefined {
  const exact = table.get(name);
  if (exact !== undefined) return exact;
  const histogram = table.get(name.replace(/_(bucket|sum|count)$/, ''));
  return histogram?.type === 'histogram' ? histogram : undefined;
}
