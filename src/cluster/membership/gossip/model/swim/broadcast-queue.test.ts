/** Tests the ordering, invalidation and limits of the broadcast queue. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { swimLimits } from '../wire/limits.ts';
import { BroadcastQueue } from './broadcast-queue.ts';

const message = (length: number, fill = 0) => new Uint8Array(length).fill(fill);

test('a message is finished when it reaches the transmit limit', () => {
  const queue = new BroadcastQueue(() => 3);
  let finished = 0;
  queue.add(message(10), undefined, () => {
    finished += 1;
  });
  for (let i = 0; i < 3; i++) assert.equal(queue.take(2, 100).length, 1);
  assert.equal(finished, 1);
  assert.deepEqual(queue.take(2, 100), []);
});

test('messages are ordered by fewest transmits, then by the largest size that fits', () => {
  const queue = new BroadcastQueue(() => 9);
  queue.add(message(30, 1));
  assert.equal(queue.take(2, 100).length, 1);
  queue.add(message(10, 2));
  queue.add(message(50, 3));
  queue.add(message(200, 4));
  assert.deepEqual(
    queue.take(2, 100).map(([fill]) => fill),
    [3, 2, 1],
  );
});

test('a new message invalidates an older one with the same key', () => {
  const queue = new BroadcastQueue(() => 9);
  let replaced = 0;
  queue.add(message(1, 1), 'a', () => {
    replaced += 1;
  });
  queue.add(message(1, 2), 'b');
  queue.add(message(1, 3), 'a');
  assert.equal(replaced, 1);
  const fills = queue.take(2, 100).map(([fill]) => fill);
  assert.deepEqual(new Set(fills), new Set([2, 3]));
});

test('a full queue drops the most transmitted message', () => {
  const queue = new BroadcastQueue(() => 9);
  queue.add(message(1, 9));
  queue.take(2, 100);
  for (let i = 0; i < swimLimits.broadcastsMax; i++) queue.add(message(1));
  assert.equal(queue.size, swimLimits.broadcastsMax);
  assert.equal(queue.dropped, 1);
  const taken = queue.take(2, 1e6);
  assert.equal(taken.length, swimLimits.takenMax);
  assert.ok(taken.every(([fill]) => fill === 0));
});
