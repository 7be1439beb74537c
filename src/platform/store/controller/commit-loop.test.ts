import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MusterError } from '../../../lib/errors.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import type { Store, Write } from '../ports.ts';
import { CommitLoop, type Turn } from './commit-loop.ts';

const write: Write = { kind: 'document.delete', collection: 'x', id: 'x' };

/** A loop whose turns and store a test plays. */
function played(decide: (count: number) => Partial<Turn>, commit = async () => {}) {
  const happened: string[] = [];
  const failed: unknown[] = [];
  const loop: CommitLoop = new CommitLoop({
    // Nothing else of it is used.
    store: { commit } as unknown as Store,
    clock: createSystemClock(),
    turn() {
      happened.push('turn');
      const release = () => void happened.push('release');
      const takeBack = () => void happened.push('take back');
      const count = happened.filter((it) => it === 'turn').length;
      return { writes: [write], isMoreToCome: false, release, takeBack, ...decide(count) };
    },
    wakeAt: () => null,
    wake: () => {},
    failed: (error) => void failed.push(error),
  });
  return { loop, happened, failed };
}

test('what comes in together shares a commit, and is let out after it', async () => {
  const { loop, happened } = played(() => ({}));
  loop.start();
  await Promise.all([loop.durable(() => {}), loop.durable(() => {})]);
  assert.deepEqual(happened, ['turn', 'release']);
  await loop.stop();
});

test('what comes in while a turn is decided is decided in the next', async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  const { loop } = played((count) => {
    if (count === 1) loop.schedule();
    if (count === 2) resolve();
    return {};
  });
  loop.start();
  await promise;
  await loop.stop();
});

test('what cannot be stored is taken back, and who waits for it is told why', async () => {
  const { loop, happened } = played(
    () => ({}),
    () => Promise.reject(new MusterError('STORAGE_FULL', 'the disk is full')),
  );
  loop.start();
  await assert.rejects(
    loop.durable(() => {}),
    { code: 'STORAGE_FULL' },
  );
  assert.equal(loop.problem?.code, 'STORAGE_FULL');
  assert.deepEqual(happened, ['turn', 'take back']);
  await loop.stop();
  await assert.rejects(
    loop.durable(() => {}),
    { code: 'UNAVAILABLE' },
  );
});

test('a defect costs its turn, and not the loop', async () => {
  const { loop, failed } = played((count) => {
    if (count === 1) throw new Error('a defect');
    return {};
  });
  loop.start();
  while (failed.length === 0) await new Promise(setImmediate);
  loop.schedule();
  await loop.durable(() => {});
  await loop.stop();
});
