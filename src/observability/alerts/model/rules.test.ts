/** Checks that the built-in alert rules match the Prometheus rules in `deploy/alerts.yml`. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { parseDuration } from '../../../lib/duration.ts';
import { type AlertRuleName, alertRules } from './rules.ts';

/**
 * Each rule's Prometheus counterpart, and the factor that converts its threshold to the built-in
 * unit.
 */
const pairs: readonly (readonly [ours: AlertRuleName, theirs: string, factor: number])[] = [
  ['node_offline', 'MusterNodeOffline', 1],
  ['gpu_hot', 'MusterGpuHot', 1],
  ['gpu_lost', 'MusterGpuLost', 1],
  ['disk_full', 'MusterDiskFull', 100],
  ['disk_full', 'MusterFileSystemFull', 100],
  ['memory_full', 'MusterMemoryFull', 100],
  ['clock_drift', 'MusterClockDrift', 1],
  ['tasks_failed', 'MusterTasksFailing', 1],
  ['service_short', 'MusterServiceReplicasMissing', 1],
  ['backup_stale', 'MusterBackupStale', 1],
  ['failover_at_risk', 'MusterFailoverAtRisk', 1],
  ['controller_copied', 'MusterControllerCopied', 1],
];

test('the built-in rules match the Prometheus rules', () => {
  const file = readFileSync(new URL('../../../../deploy/alerts.yml', import.meta.url), 'utf8');
  const rules = file.split('- alert: ').slice(1);
  for (const [ours, theirs, factor] of pairs) {
    const { threshold, holdMs } = alertRules[ours];
    const text = rules.find((rule) => rule.startsWith(`${theirs}\n`)) ?? '';
    const prometheusThreshold = /> ([\d.]+)/.exec(text)?.[1] ?? '0';
    assert.equal(threshold, factor * Number(prometheusThreshold), ours);
    const hold = /for: (\w+)/.exec(text)?.[1] ?? '0s';
    assert.equal(holdMs, parseDuration(hold), ours);
  }
});
