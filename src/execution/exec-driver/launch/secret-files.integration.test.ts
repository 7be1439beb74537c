/** Tests where secrets are stored, and the removal of orphaned ones. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { removeOrphanedSecrets, removeSecrets, writeSecrets } from './secret-files.ts';

const launchIn = (directory: string) => ({
  key: { taskId: 't', attempt: 1 },
  directory,
  command: ['x'],
  env: {},
  secrets: { A: 'b' },
  stdin: false,
  isolationLevel: 'sandbox' as const,
  network: 'none' as const,
  outputBytes: 1,
  leased: false,
});

test('secrets are never written to a disk', async (t) => {
  const disk = await mkdtemp('/var/tmp/secrets-');
  t.after(() => rm(disk, { recursive: true }));
  const unsuitable = [join(disk, 'missing'), disk];
  await assert.rejects(
    writeSecrets(launchIn(disk), 'bubblewrap', undefined, unsuitable),
    /cannot keep secrets in memory/,
  );
  const directory = await writeSecrets(launchIn(disk), 'bubblewrap', undefined, [
    ...unsuitable,
    '/dev/shm',
  ]);
  await removeSecrets(directory);
  assert.deepEqual([dirname(directory), await readdir(disk)], ['/dev/shm', []]);
});

test('secrets are removed only after their attempt directory is deleted', async () => {
  const attempt = await mkdtemp(join(tmpdir(), 'secrets-'));
  const directory = await writeSecrets(launchIn(attempt), 'bubblewrap', undefined);
  try {
    await removeOrphanedSecrets();
    assert.ok(existsSync(directory));
    await rm(attempt, { recursive: true });
    await removeOrphanedSecrets();
    assert.ok(!existsSync(directory));
  } finally {
    await removeSecrets(directory);
  }
});
