/** Tests the simulated latency, faults and crashes of the in-memory store. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { createMemoryStore } from './testing/memory-store.ts';
import { insert, newTask, taskId } from './testing/records.ts';

/** Returns a clock that the test advances manually. */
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
  /** Runs all timers that become due, and lets promises settle. */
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

/** Commits one task per number. The returned list fills up as commits are acknowledged. */
function commitEach(store: ReturnType<typeof createMemoryStore>, numbers: readonly number[]) {
  const acknowledged: number[] = [];
  for (const n of numbers) {
    void store.commit([insert(newTask(n))]).then(() => acknowledged.push(n));
  }
  return acknowledged;
}

test('commits take their configured time and complete in order', async () => {
  const { clock, advance } = manualClock();
  const durations = [30, 10, 10];
  const latency = { clock, commitMs: () => durations.shift() ?? 0 };
  const store = createMemoryStore({ latency });
  await store.open();
  const acknowledged = commitEach(store, [1, 2, 3]);
  await advance(29);
  assert.deepEqual([acknowledged, await store.activeTasks()], [[], []]);
  await advance(1);
  assert.deepEqual(acknowledged, [1, 2, 3], 'short commits wait for the earlier long one');
});

test('an injected fault fails only its own commit', async () => {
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

test('a crash keeps acknowledged commits and never settles the others', async () => {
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

test('a crash can persist a prefix of the unacknowledged commits', async () => {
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

test('the in-memory store rejects backups', async () => {
  const store = createMemoryStore();
  await store.open();
  await assert.rejects(store.backup('/tmp/x'), { code: 'METHOD_NOT_ALLOWED' });
});
