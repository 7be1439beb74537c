/** Tests the daemon as a process of its own. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { errorMeanings } from '../lib/errors.ts';
import { subprocessArguments } from '../lib/subprocess.ts';

test('a daemon whose port is in use exits', async (t) => {
  const home = await mkdtemp(join(tmpdir(), 'muster-daemon-'));
  const bind = '127.61.255.1';
  // The daemon connects to see who holds the port. An unread connection would keep `close` waiting.
  await using holder = createServer((socket) => socket.on('error', () => {}).resume());
  await once(holder.listen(7443, bind), 'listening');
  const args = [...subprocessArguments('__daemon', import.meta.url), '--bind', bind];
  const daemon = spawn(process.execPath, args, {
    env: { ...process.env, MUSTER_HOME: home },
    stdio: 'ignore',
  });
  t.after(async () => {
    daemon.kill();
    await rm(home, { recursive: true, force: true });
  });
  await once(daemon, 'exit');
  assert.equal(daemon.exitCode, errorMeanings.UNAVAILABLE.exitCode);
});
