/** Tests when a node gives up the only copies of results. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { OnlyCopyReleaser } from './only-copies.ts';

/** The disk has room once at most `fitting` copies remain. Without `released`, the link is down. */
async function remainingAfterRun({
  fitting = 3,
  isIdleAndLent = false,
  released,
}: {
  fitting?: number;
  isIdleAndLent?: boolean;
  released?: string[];
}) {
  const kept = new Set(['old', 'middle', 'new']);
  const request = async () => {
    if (!released) throw new Error('unreachable');
    return { released: released.map((id) => ({ task_id: id, attempt: 1 })) };
  };
  await new OnlyCopyReleaser({
    directories: {
      onlyCopies: async () => [...kept].map((taskId) => ({ taskId, attempt: 1 })),
      releaseOnlyCopy: async ({ taskId }) => void kept.delete(taskId),
      reclaimSpace: async () => kept.size <= fitting,
      headroomBytes: async () => fitting - kept.size,
    },
    link: { request } as never,
    clock: { now: () => 0 },
    log: { warn() {} },
    isIdleAndLent: () => isIdleAndLent,
    pruneCachedFiles: async () => {},
  }).run();
  return [...kept].join();
}

test('a node gives up only the copies that the controller has released', async () => {
  assert.equal(await remainingAfterRun({ released: ['middle'] }), 'old,new');
  assert.equal(await remainingAfterRun({ released: [], fitting: 0 }), 'old,middle,new');
  assert.equal(await remainingAfterRun({ fitting: 0 }), 'old,middle,new');
});

test('an idle lent machine reclaims as much as its disk lacks, newest first', async () => {
  assert.equal(await remainingAfterRun({ isIdleAndLent: true }), 'old,middle,new');
  assert.equal(await remainingAfterRun({ isIdleAndLent: true, fitting: 1 }), 'old');
});
