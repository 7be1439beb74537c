/** Tests the semaphore. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Slots } from './slots.ts';

test('callers wait in order, and a cancelled caller takes no slot', async () => {
  const slots = new Slots(1);
  const first = await slots.take();
  const abort = new AbortController();
  const cancelled = slots.take(abort.signal);
  const order: string[] = [];
  const waiting = ['a', 'b'].map(async (name) => {
    const slot = await slots.take();
    order.push(name);
    slot[Symbol.dispose]();
  });
  abort.abort();
  await assert.rejects(cancelled);
  assert.equal(order.length, 0);
  first[Symbol.dispose]();
  await Promise.all(waiting);
  assert.deepEqual(order, ['a', 'b']);
});
