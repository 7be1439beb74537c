/** Tests of reads that concurrent callers share. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sharedRead } from './shared-read.ts';

test('callers that arrive during a read share the next one, even if the first fails', async () => {
  const started = Promise.withResolvers<void>();
  const first = Promise.withResolvers<number>();
  let count = 0;
  const read = sharedRead(() => {
    count += 1;
    started.resolve();
    return count === 1 ? first.promise : Promise.resolve(count);
  });
  const failing = assert.rejects(read(), /broken/);
  await started.promise;
  const later = Array.from({ length: 300 }, read);
  first.reject(new Error('broken'));
  await failing;
  assert.deepEqual(new Set(await Promise.all(later)), new Set([2]));
  assert.equal(await read(), 3);
});
