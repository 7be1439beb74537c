/** Tests the bounds, retries and backpressure of the export queue. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { type ErrorCode, MusterError } from '../../lib/errors.ts';
import { nextTurn } from '../../lib/system/clock.ts';
import { ExportQueue } from './export-queue.ts';

/** Returns a queue with room for ten one-digit numbers. */
function setUp() {
  const clock = new ManualClock();
  const receiver = { items: [] as number[], failure: null as ErrorCode | null, hangs: false };
  const messages: string[] = [];
  const note = (message: string) => void messages.push(message);
  const queue = new ExportQueue<number>({
    clock,
    signal: 'logs',
    bytesMax: 10,
    log: { debug: note, info: note, warn: note, error: note },
    sink: {
      async send(items) {
        if (receiver.hangs) await Promise.withResolvers().promise;
        if (receiver.failure) throw new MusterError(receiver.failure, 'failed');
        receiver.items.push(...items);
        return 0;
      },
      close() {},
    },
  });
  const wait = async () => {
    clock.advance(60_000);
    await nextTurn();
  };
  return { queue, receiver, messages, wait };
}

test('during an outage the oldest records are dropped and counted, and the rest arrive later', async () => {
  const { queue, receiver, messages, wait } = setUp();
  receiver.failure = 'UNAVAILABLE';
  for (let count = 0; count < 25; count++) {
    queue.add(count % 10);
    await wait();
  }
  receiver.failure = null;
  await wait();
  assert.deepEqual(receiver.items, [5, 6, 7, 8, 9, 0, 1, 2, 3, 4]);
  assert.equal(queue.dropped, 15);
  assert.deepEqual(messages, ['export failed', 'export resumed']);
});

test('a rejected batch is counted and not sent again', async () => {
  const { queue, receiver, wait } = setUp();
  receiver.failure = 'INVALID_ARGUMENT';
  queue.add(1);
  await wait();
  receiver.failure = null;
  queue.add(2);
  await wait();
  assert.deepEqual([receiver.items, queue.dropped], [[2], 1]);
});

test('a producer that waits loses nothing while the receiver works', async () => {
  const { queue, receiver } = setUp();
  for (let count = 0; count < 100; count++) {
    await queue.ready();
    queue.add(1);
  }
  await queue.stop();
  assert.deepEqual([receiver.items.length, queue.dropped], [100, 0]);
});

test('a receiver that hangs does not prevent a stop', async () => {
  const { queue, receiver, wait } = setUp();
  receiver.hangs = true;
  queue.add(1);
  await Promise.all([queue.stop(), wait()]);
});
