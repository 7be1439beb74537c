/** Tests the store's ballast file on a small, full disk. */
import assert from 'node:assert/strict';
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { createSmallDisk, smallDiskSkipReason } from '../../../../tests/support/small-disk.ts';
import { insert, newTask, taskId } from '../testing/records.ts';
import { afterTest, storeAt } from '../testing/sqlite-store.ts';

const storageFull = { name: 'MusterError', code: 'STORAGE_FULL' };

test('a full disk rejects new tasks but stores other writes, also after a restart', {
  skip: smallDiskSkipReason,
}, async (context) => {
  const disk = createSmallDisk(40);
  afterTest(context, () => disk.remove());
  const path = join(disk.directory, 'muster.db');
  const store = storeAt(context, path);
  await store.open();
  await store.commit([insert(newTask(1))]);
  // Do this twice, because other programs may take the space that the store releases.
  for (let n = 0; n < 2; n++) {
    await store.close();
    disk.fill();
    await store.open();
  }
  const change = (n: number) =>
    store.commit([
      { kind: 'task.update', task: { ...newTask(1), reason: 'x'.repeat(n) } },
      { kind: 'document.put', collection: 'array-numbers', id: 'last', body: n },
    ]);
  for (let n = 0; n < 300; n++) {
    const [changed, added] = await Promise.allSettled([
      change(n),
      store.commit([insert(newTask(2))]),
    ]);
    assert.deepEqual([changed.status, added.status], ['fulfilled', 'rejected'], `at ${n}`);
  }
  await assert.rejects(store.commit([insert(newTask(2))]), storageFull);
  assert.equal(await store.document('array-numbers', 'last'), 299);

  disk.clear();
  await store.commit([insert(newTask(2))]);
  assert.deepEqual((await store.activeTasks()).map(({ id }) => id).sort(), [taskId(1), taskId(2)]);
  assert.equal(statSync(`${path}-reserve`).size, 2 << 20, 'the ballast file is recreated');
});
