/** Tests how probe results change the health of an attempt. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  applyProbe,
  firstProbeMs,
  type Health,
  healthSettings,
  servesWhileStarting,
  unknownHealth,
} from './health.ts';
import type { TaskSpec } from './spec.ts';

/** Applies one probe per second (`+` passes, `-` fails), and returns the state after each. */
function states(health: NonNullable<TaskSpec['health']>, results: string): string {
  let current: Health = unknownHealth;
  const after = results.split('').map((result, index) => {
    const verdict = applyProbe(
      current,
      result === '+' ? null : 'refused',
      (index + 1) * 1000,
      healthSettings({ health }),
    );
    current = verdict;
    if (verdict.stopReason !== null) return 'restart';
    return verdict.isReady ? 'ready' : verdict.isUnhealthy ? 'unhealthy' : 'starting';
  });
  return after.join(' ');
}

test('by default, an attempt is restarted if it starts late or fails three checks', () => {
  assert.equal(states({ start_ms: 2000 }, '--'), 'starting restart');
  assert.equal(states({}, '-+---'), 'starting ready ready ready restart');
});

test('an attempt that only becomes unready is never restarted, and can recover', () => {
  assert.equal(
    states({ retries: 2, on_unhealthy: 'unready' }, '+---+'),
    'ready ready unhealthy unhealthy ready',
  );
});

test('failures count only after the start period, or after the first success', () => {
  const health = { start_period_ms: 3000, retries: 2, on_unhealthy: 'unready' } as const;
  assert.equal(states(health, '----'), 'starting starting starting unhealthy');
  assert.equal(states({ ...health, start_period_ms: 60_000 }, '+--'), 'ready ready unhealthy');
});

test('on the schedule of Docker, the first check waits for one interval', () => {
  const first = (health: NonNullable<TaskSpec['health']>) =>
    firstProbeMs(healthSettings({ health }));
  assert.equal(first({ interval_ms: 30_000 }), 0);
  assert.equal(first({ interval_ms: 30_000, start_period_ms: 0 }), 30_000);
  assert.equal(
    first({ interval_ms: 30_000, start_period_ms: 60_000, start_interval_ms: 2000 }),
    2000,
  );
});

test('the fields of the spec override the health check of the image', () => {
  const image = { command: ['ok'], interval_ms: 10_000, retries: 7 };
  const health = { from_image: 'or_none' } as const;
  const merged = healthSettings({ health: { ...health, retries: 2 } }, image);
  assert.deepEqual(
    [merged.command, merged.retries, merged.timeout_ms, firstProbeMs(merged)],
    [['ok'], 2, 30_000, 10_000],
  );
  assert.equal(
    firstProbeMs(healthSettings({ health }, { ...image, interval_ms: 300_000 })),
    30_000,
  );
  assert.equal(firstProbeMs(healthSettings({ health: { ...health, start_ms: 5000 } }, image)), 0);
  assert.equal(healthSettings({ health }, null).disable, true);
  assert.equal(healthSettings({ health: { from_image: 'or_port' } }, null).disable, false);
  assert.match(healthSettings({ health }, { problem: 'x' }).problem ?? '', /HEALTHCHECK.*invalid/);
});

test('an implicit check ends a service, but never a batch task', () => {
  const stopReason = (spec: Parameters<typeof healthSettings>[0]) =>
    applyProbe(unknownHealth, 'refused', 3_600_000, healthSettings(spec)).stopReason;
  assert.equal(stopReason({}), null);
  assert.match(stopReason({ lifetime: 'service' }) ?? '', /did not pass/);
  assert.match(stopReason({ health: { start_ms: 1000 } }) ?? '', /did not pass/);
});

test('only a starting attempt with its own network and the schedule of Docker serves early', () => {
  const docker = healthSettings({ health: { command: ['check'], start_period_ms: 0 } });
  assert.ok(servesWhileStarting(unknownHealth, docker, true));
  assert.ok(!servesWhileStarting(unknownHealth, docker, false));
  assert.ok(!servesWhileStarting({ ...unknownHealth, isUnhealthy: true }, docker, true));
  assert.ok(!servesWhileStarting(unknownHealth, healthSettings({ lifetime: 'service' }), true));
});
