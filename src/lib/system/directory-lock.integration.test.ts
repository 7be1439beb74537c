/** Tests for the data directory lock. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { lockDataDirectory } from './directory-lock.ts';

test('a node in another container keeps the lock while its socket accepts connections', async (t) => {
  const home = await mkdtemp(join(tmpdir(), 'muster-lock-'));
  t.after(() => rm(home, { recursive: true }));
  // The recorded process does not exist in this pid namespace.
  await writeFile(join(home, 'muster.pid'), JSON.stringify({ pid: 7, startTicks: 1, bootId: '-' }));
  const other = createServer().listen(join(home, 'muster.sock'));
  t.after(() => other.close());
  await once(other, 'listening');
  await assert.rejects(lockDataDirectory(home), {
    code: 'CONFLICT',
    details: 'the daemon runs in another container',
  });

  other.close();
  await once(other, 'close');
  const unlock = await lockDataDirectory(home);
  await unlock();
});
