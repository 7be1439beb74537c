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
