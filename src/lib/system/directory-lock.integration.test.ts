import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { lockHome } from './directory-lock.ts';

test('a node whose process is in another container keeps its home for as long as it answers', async (t) => {
  const home = await mkdtemp(join(tmpdir(), 'muster-lock-'));
  t.after(() => rm(home, { recursive: true }));
  // Seen from here, its pid is nobody's.
  await writeFile(join(home, 'muster.pid'), JSON.stringify({ pid: 7, startTicks: 1, bootId: '-' }));
  const other = createServer().listen(join(home, 'muster.sock'));
  t.after(() => other.close());
  await once(other, 'listening');
  await assert.rejects(lockHome(home), { code: 'CONFLICT', details: 'in another container' });

  other.close();
  await once(other, 'close');
  const unlock = await lockHome(home);
  await unlock();
});
