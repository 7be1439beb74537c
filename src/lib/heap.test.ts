/** Tests for `Heap`, including the pruning of dead items. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { Heap } from './heap.ts';

test('items are popped in order, regardless of insertion order', async () => {
  await fc.assert(
    fc.property(fc.array(fc.integer()), (items) => {
      const heap = new Heap<number>((a, b) => a < b);
      for (const item of items) heap.push(item);
      assert.equal(heap.size, items.length);
      const sorted = [...items].sort((a, b) => a - b);
      assert.equal(heap.peek(), sorted[0]);
      assert.deepEqual(
        items.map(() => heap.pop()),
        sorted,
      );
      assert.deepEqual([heap.pop(), heap.peek(), heap.size], [undefined, undefined, 0]);
    }),
  );
});

test('interleaved pushes and pops behave like a sorted list', async () => {
  const item = fc.integer({ min: 0, max: 20 });
  const steps = fc.array(fc.tuple(fc.constantFrom('push', 'push', 'pop'), item));
  await fc.assert(
    fc.property(steps, (all) => {
      const heap = new Heap<number>((a, b) => a < b);
      const model: number[] = [];
      for (const [step, next] of all) {
        if (step === 'pop') assert.equal(heap.pop(), model.shift());
        else {
          heap.push(next);
          model.push(next);
          model.sort((a, b) => a - b);
        }
        assert.equal(heap.peek(), model[0]);
      }
    }),
  );
});

test('large heaps stay ordered when pushes and pops alternate', () => {
  const heap = new Heap<number>((a, b) => a < b);
  const model: number[] = [];
  for (let round = 0; round < 10; round++) {
    for (let count = 0; count < 1500; count++) {
      const item = (count * 7919 + round * 31) % 5003;
      heap.push(item);
      model.push(item);
    }
    model.sort((a, b) => a - b);
    const first = model.splice(0, 1000);
    assert.deepEqual(
      first.map(() => heap.pop()),
      first,
    );
    assert.deepEqual([heap.peek(), heap.size], [model[0], model.length]);
  }
});

test('dead items are pruned so that the size stays bounded', () => {
  const heap = new Heap<{ rank: number; isLive: boolean }>(
    (a, b) => a.rank < b.rank,
    ({ isLive }) => isLive,
  );
  const live = { rank: 0, isLive: true };
  heap.push(live);
  for (let rank = 1; rank <= 50_000; rank++) {
    const item = { rank, isLive: true };
    heap.push(item);
    item.isLive = false;
    assert.ok(heap.size <= 1025);
  }
  assert.equal(heap.peek(), live);
});

test('live items are never dropped', () => {
  const heap = new Heap<number>(
    (a, b) => a < b,
    (item) => item % 2 === 0,
  );
  for (let item = 5000; item > 0; item--) heap.push(item);
  const even: number[] = [];
  for (let item = heap.pop(); item !== undefined; item = heap.pop()) {
    if (item % 2 === 0) even.push(item);
  }
  assert.equal(even.length, 2500);
  assert.deepEqual(
    even,
    [...even].sort((a, b) => a - b),
  );
});

test('pop removes the item that peek returned, also among many equal ones', () => {
  const heap = new Heap<number>(() => false);
  for (let item = 0; item < 2000; item++) heap.push(item);
  while (heap.size > 0) assert.equal(heap.peek(), heap.pop());
});
