/** Tests the batching and error handling of the commit loop. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MusterError } from '../../../lib/errors.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import type { Store, Write } from '../ports.ts';
import { CommitLoop, type Turn } from './commit-loop.ts';

const write: Write = { kind: 'document.delete', collection: 'x', id: 'x' };

/** Returns a loop with scripted turns and a fake store. */
function scriptedLoop(decide: (count: number) => Partial<Turn>, commit = async () => {}) {
  const calls: string[] = [];
  const failed: unknown[] = [];
  const loop: CommitLoop = new CommitLoop({
    // The loop uses only `commit`.
    store: { commit } as unknown as Store,
    clock: createSystemClock(),
    turn() {
      calls.push('turn');
      const release = () => void calls.push('release');
      const takeBack = () => void calls.push('take back');
      const count = calls.filter((it) => it === 'turn').length;
      return {
        writes: [write],
        hasMoreInput: false,
        release,
        rollBack: takeBack,
        ...decide(count),
      };
    },
    wakeAt: () => null,
    wake: () => {},
    failed: (error) => void failed.push(error),
  });
  return { loop, happened: calls, failed };
}

test('simultaneous input shares one commit and is released after it', async () => {
  const { loop, happened: calls } = scriptedLoop(() => ({}));
  loop.start();
  await Promise.all([loop.durable(() => {}), loop.durable(() => {})]);
  assert.deepEqual(calls, ['turn', 'release']);
  await loop.stop();
});

test('input that arrives during a turn is processed in the next turn', async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  const { loop } = scriptedLoop((count) => {
    if (count === 1) loop.schedule();
    if (count === 2) resolve();
    return {};
  });
  loop.start();
  await promise;
  await loop.stop();
});

test('a failed commit is rolled back and its waiters receive the error', async () => {
  const { loop, happened: calls } = scriptedLoop(
    () => ({}),
    () => Promise.reject(new MusterError('STORAGE_FULL', 'the disk is full')),
  );
  loop.start();
  await assert.rejects(
    loop.durable(() => {}),
    { code: 'STORAGE_FULL' },
  );
  assert.match(loop.health.message ?? '', /full/);
  assert.deepEqual(calls, ['turn', 'take back']);
  await loop.stop();
  await assert.rejects(
    loop.durable(() => {}),
    { code: 'UNAVAILABLE' },
  );
});

test('an exception fails its turn but does not stop the loop', async () => {
  const { loop, failed } = scriptedLoop((count) => {
    if (count === 1) throw new Error('a defect');
    return {};
  });
  loop.start();
  while (failed.length === 0) await new Promise(setImmediate);
  loop.schedule();
  await loop.durable(() => {});
  await loop.stop();
});
