/** Tests for removing orphaned secrets. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { removeOrphanedSecrets, removeSecrets, writeSecrets } from './secret-files.ts';

test('secrets are removed only after their attempt directory is deleted', async () => {
  const attempt = await mkdtemp(join(tmpdir(), 'secrets-'));
  const key = { taskId: 't', attempt: 1 };
  const launch = { key, directory: attempt, command: ['x'], env: {}, secrets: { A: 'b' } };
  const defaults = {
    stdin: false,
    isolationLevel: 2,
    network: 'none' as const,
    outputBytes: 1,
    leased: false,
  };
  const directory = await writeSecrets({ ...launch, ...defaults }, undefined);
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
