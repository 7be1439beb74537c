/** Tests that tasks share flushes without relying on one that began too early. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MountFlusher } from './flush-mounts.ts';

test('tasks that end during a flush share the next one, and its failure', async () => {
  const started = Promise.withResolvers<void>();
  const finished = Promise.withResolvers<void>();
  let count = 0;
  const flusher = new MountFlusher(async () => {
    if (++count > 1) throw new Error('EIO');
    started.resolve();
    await finished.promise;
  });
  const first = flusher.flush(['/data']);
  await started.promise;
  const others = Array.from({ length: 9 }, () => flusher.flush(['/data']));
  finished.resolve();
  assert.equal(await first, undefined);
  for (const reason of await Promise.all(others))
    assert.match(reason ?? '', /could not be flushed/);
  assert.equal(count, 2);
});
