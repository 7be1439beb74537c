/** Tests the queue of a bundle's attempts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { BundleQueue } from './bundle-queue.ts';

test('attempts start one at a time, and only waiting ones are given back', () => {
  const timers = new Set<() => void>();
  const queue = new BundleQueue({
    after(_delayMs, run) {
      timers.add(run);
      return () => void timers.delete(run);
    },
  });
  const events: string[] = [];
  queue.adopt('bundle', 'adopted');
  for (const name of 'abcd')
    queue.enter('bundle', name, {
      start: () => void events.push(`start ${name}`),
      giveBack: () => void events.push(`back ${name}`),
    });
  assert.equal(events.length, 0);
  queue.leave('adopted');
  queue.giveBack('a');
  queue.giveBack('b');
  queue.leave('a');
  for (const expire of timers) expire();
  queue.leave('c');
  assert.deepEqual(events, ['start a', 'back b', 'start c', 'back d']);
  assert.equal(timers.size, 0);
});

test('each attempt has its own limit for the wait', () => {
  const timers = new Map<number, () => void>();
  const queue = new BundleQueue({
    after(delayMs, run) {
      timers.set(delayMs, run);
      return () => void timers.delete(delayMs);
    },
  });
  const givenBack: string[] = [];
  for (const [name, waitMs] of Object.entries({ a: 1000, b: 2000, c: 9000 }))
    queue.enter('bundle', name, { start() {}, giveBack: () => void givenBack.push(name) }, waitMs);
  queue.leave('a');
  assert.deepEqual([...timers.keys()], [9000]);
  timers.get(9000)?.();
  assert.deepEqual(givenBack, ['c']);
});
