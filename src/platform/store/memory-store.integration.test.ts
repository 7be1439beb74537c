import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { createMemoryStore } from './testing/memory-store.ts';
import { insert, newTask, taskId } from './testing/records.ts';

/** A clock that a test moves by hand. */
function manualClock() {
  let nowMs = 0;
  let timers: { dueMs: number; callback: () => void }[] = [];
  const clock: Clock = {
    now: () => nowMs,
    wallNow: () => nowMs,
    after: (delayMs, callback) => {
      const timer = { dueMs: nowMs + delayMs, callback };
      timers.push(timer);
      return () => {
        timers = timers.filter((other) => other !== timer);
      };
    },
  };
  /** Runs every timer that falls due, and lets promises settle. */
  const advance = async (ms: number) => {
    const endMs = nowMs + ms;
    for (;;) {
      const next = timers.toSorted((a, b) => a.dueMs - b.dueMs)[0];
      if (next === undefined || next.dueMs > endMs) break;
      nowMs = next.dueMs;
      timers = timers.filter((timer) => timer !== next);
      next.callback();
      await Promise.resolve();
    }
    nowMs = endMs;
    await new Promise(setImmediate);
  };
  return { clock, advance };
}

/** Notes the numbers of the commits that were acknowledged. */
function commitEach(store: ReturnType<typeof createMemoryStore>, numbers: readonly number[]) {
  const acknowledged: number[] = [];
  for (const n of numbers) {
    void store.commit([insert(newTask(n))]).then(() => acknowledged.push(n));
  }
  return acknowledged;
}

test('commits take as long as they are told to and keep their order', async () => {
  const { clock, advance } = manualClock();
  const durations = [30, 10, 10];
  const latency = { clock, commitMs: () => durations.shift() ?? 0 };
  const store = createMemoryStore({ latency });
  await store.open();
  const acknowledged = commitEach(store, [1, 2, 3]);
  await advance(29);
  assert.deepEqual([acknowledged, await store.activeTasks()], [[], []]);
  await advance(1);
  assert.deepEqual(acknowledged, [1, 2, 3], 'the short ones waited for the long one before them');
});

test('the commit that is told to fail fails, and the others do not', async () => {
  const full = new MusterError('STORAGE_FULL', 'the disk is full');
  const store = createMemoryStore({ commitFault: (n) => (n === 2 ? full : undefined) });
  await store.open();
  const commits = [1, 2, 3].map((n) => store.commit([insert(newTask(n))]));
  const results = await Promise.allSettled(commits);
  assert.deepEqual(
    results.map(({ status }) => status),
    ['fulfilled', 'rejected', 'fulfilled'],
  );
  await assert.rejects(Promise.all(commits), full);
  assert.equal(await store.task(taskId(2)), undefined);
});

test('a crash keeps what was acknowledged and never answers the rest', async () => {
  const { clock, advance } = manualClock();
  const store = createMemoryStore({ latency: { clock, commitMs: () => 10 } });
  await store.open();
  const before = commitEach(store, [1]);
  await advance(10);
  const waiting = commitEach(store, [2, 3]);
  store.crash();
  await assert.rejects(store.task(taskId(1)), { code: 'UNAVAILABLE' });
  await store.open();
  const after = commitEach(store, [4]);
  await advance(100);
  assert.deepEqual({ before, waiting, after }, { before: [1], waiting: [], after: [4] });
  const ids = (await store.activeTasks()).map(({ id }) => id);
  assert.deepEqual(ids, [taskId(1), taskId(4)]);
});

test('a crash may leave the first of the waiting commits written', async () => {
  const { clock, advance } = manualClock();
  const store = createMemoryStore({ latency: { clock, commitMs: () => 10 } });
  await store.open();
  const waiting = commitEach(store, [1, 2, 3]);
  store.crash(2);
  await store.open();
  await advance(100);
  assert.deepEqual(waiting, []);
  const ids = (await store.activeTasks()).map(({ id }) => id);
  assert.deepEqual(ids, [taskId(1), taskId(2)]);
});

test('a store in memory has no backup and says so', async () => {
  const store = createMemoryStore();
  await store.open();
  await assert.rejects(store.backup('/tmp/x'), { code: 'METHOD_NOT_ALLOWED' });
});
