/** Tests the schedule of the checks for image updates. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { serviceRecord } from '../testing.ts';
import { ImageUpdates } from './controller.ts';

test('a stored schedule looks up each tag once when it is due, even after missed runs', async () => {
  const dayMs = 86_400_000;
  const store = createMemoryStore();
  await store.open();
  const body = { cron: '@daily', zone: 'UTC', nextAt: dayMs };
  await store.commit([
    { kind: 'document.put', collection: 'image-check-schedule', id: 'schedule', body },
  ]);
  let wallMs = 0;
  const timers = new Set<() => void>();
  const after = (_delayMs: number, run: () => void) => {
    timers.add(run);
    return () => void timers.delete(run);
  };
  const images = ['nginx:1', 'nginx:1', './site.tar', 'redis@sha256:0'];
  const lookups: unknown[] = [];
  await new ImageUpdates({
    store,
    clock: { ...createSystemClock(), wallNow: () => wallMs, after },
    services: {
      all: images.map((image, at) =>
        serviceRecord({ name: `s${at}`, spec: { command: [], image } }),
      ),
    },
    imageByDigest: async (name) => `nginx@sha256:${lookups.push(name)}`,
    openSecret: () => '',
    mayManage: () => true,
    onError: (error) => lookups.push(error),
  }).start();
  for (const [day, expected] of [
    [0.5, []],
    [3.1, ['nginx:1']],
    [3.9, []],
    [4, ['nginx:1']],
  ] as const) {
    wallMs = day * dayMs;
    const [poll] = timers;
    timers.clear();
    poll?.();
    await until('the poll has ended', () => timers.size === 1);
    assert.deepEqual(lookups.splice(0), expected, `day ${day}`);
  }
});
