/** Tests for reclaiming the node's ports from tasks. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chown, mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { createSystemClock } from '../../lib/system/clock.ts';
import { freePort, isPortTaken } from './free-port.ts';
import { reclaimPorts } from './reclaim-ports.ts';

const isRoot = process.getuid?.() === 0;
const skip = !isRoot && 'needs root';
const host = '127.0.0.1';
const uid = 1_234_567;

test('a node reclaims a port that a task bound while it was down', { skip }, async (t) => {
  const attemptsDirectory = await mkdtemp(join(tmpdir(), 'muster-ports-'));
  t.after(() => rm(attemptsDirectory, { recursive: true }));
  const directory = join(attemptsDirectory, 'active', 'task.1');
  await mkdir(directory, { recursive: true });
  await chown(directory, 0, uid);
  // A bound socket that does not listen still holds the port, but is not listed in /proc/net.
  for (const listen of ['listen(S, 1);', '']) {
    const port = await freePort(host);
    const script = `socket(S, AF_INET, SOCK_STREAM, 0); bind(S, sockaddr_in(${port}, INADDR_ANY)); ${listen} $| = 1; print "taken"; sleep 600`;
    const ids = ['--reuid', String(uid), '--regid', String(uid), '--clear-groups', '--'];
    const task = spawn('setpriv', [...ids, 'perl', '-MSocket', '-e', script]);
    const ended = once(task, 'exit');
    await once(task.stdout, 'data');
    assert.equal(await isPortTaken(host, port), true);
    const clock = createSystemClock();
    const options = { host, attemptsDirectory };
    assert.deepEqual(await reclaimPorts({ ...options, ports: [await freePort(host)] }, clock), []);
    assert.deepEqual(await reclaimPorts({ ...options, ports: [port] }, clock), ['task.1']);
    assert.deepEqual(await ended, [null, 'SIGKILL']);
    assert.equal(await isPortTaken(host, port), false);
  }
});

// driver-exec-unprivileged.test.ts runs this file as an unprivileged user.
if (!isRoot)
  test('an unprivileged node reclaims its port even if the task forges its name', async (t) => {
    const attemptsDirectory = await mkdtemp(join(tmpdir(), 'muster-ports-'));
    t.after(() => rm(attemptsDirectory, { recursive: true }));
    for (const name of ['task.1', 'other.1']) {
      await mkdir(join(attemptsDirectory, 'active', name), { recursive: true });
    }
    const clock = createSystemClock();
    const options = { host, attemptsDirectory };
    for (const listen of ['listen(S, 1);', '']) {
      const port = await freePort(host);
      const script = `socket(S, AF_INET, SOCK_STREAM, 0); bind(S, sockaddr_in(${port}, INADDR_ANY)); ${listen} $| = 1; print "taken"; sleep 600`;
      const command = ['MUSTER_ATTEMPT=other.1', 'perl', '-MSocket', '-e', script];
      // The outermost process identifies the attempt.
      const wrapper = ['-c', '"$@"; exit 1', 'sh', 'env', ...command];
      const task = spawn('sh', wrapper, { env: { ...process.env, MUSTER_ATTEMPT: 'task.1' } });
      const ended = once(task, 'exit');
      await once(task.stdout, 'data');
      assert.deepEqual(
        await reclaimPorts({ ...options, ports: [await freePort(host)] }, clock),
        [],
      );
      assert.deepEqual(await reclaimPorts({ ...options, ports: [port] }, clock), ['task.1']);
      assert.deepEqual(await ended, [null, 'SIGKILL']);
      assert.equal(await isPortTaken(host, port), false);
    }
  });
