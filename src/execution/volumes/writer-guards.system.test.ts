/** Tests the guard of a writer lease with real processes. */
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { VolumeDirectories } from './volumes.ts';
import { setGuards } from './writer-guards.ts';

const isStopped = (pid: number) => /^State:\tT/m.test(readFileSync(`/proc/${pid}/status`, 'utf8'));

/** Starts a shell whose name imitates a zombie, and a child of it. */
async function startWriter(t: TestContext, env = {}) {
  const script = 'printf "a) Z\\n) Z" >/proc/self/comm; sleep 600 & echo $!; wait';
  const { pid = Number.NaN, stdout } = spawn('sh', ['-c', script], { detached: true, env });
  t.after(() => void process.kill(-pid, 'SIGKILL'));
  return { pid, childPid: Number(String(await once(stdout, 'data'))) };
}

function newNode(t: TestContext) {
  const root = mkdtempSync(join(tmpdir(), 'guards-'));
  t.after(() => rmSync(root, { recursive: true }));
  const driver = { pidsOf: async (name: string) => [Number.parseInt(name, 10)].filter(Boolean) };
  const deps = { volumes: new VolumeDirectories(root), driver, clock: createSystemClock() };
  const renew = (remainingMs: number, ...writers: { pid: number }[]) => {
    const attempts = writers.map(({ pid }) => ({ taskId: String(pid), attempt: 1 }));
    return setGuards(deps, [{ id: 'db', renewal: { remainingMs, attempts } }]);
  };
  const directory = join(deps.volumes.path, '.guards', 'db');
  const guardPid = () => Number(readFileSync(join(directory, 'pid'), 'utf8'));
  const untilExit = () =>
    until(
      'the guard exits',
      () => spawnSync('sh', ['-c', 'grep -qs "$0" /proc/[0-9]*/environ', root]).status !== 0,
    );
  return { deps, renew, directory, guardPid, untilExit };
}

test('an expired lease stops a writer and its children until it is renewed or removed', async (t) => {
  const [node, writer] = [newNode(t), await startWriter(t)];
  await node.renew(500, writer);
  const guardPid = node.guardPid();
  await setGuards(node.deps, [{ id: 'db' }]);
  await until('the child stops', () => isStopped(writer.childPid));
  await node.renew(600_000, writer);
  await until('the writer continues', () => !isStopped(writer.pid));
  await node.renew(0, writer);
  await until('the child stops again', () => isStopped(writer.childPid));
  assert.equal(node.guardPid(), guardPid);
  await setGuards(node.deps, []);
  await node.untilExit();
  assert.ok(!isStopped(writer.pid) && !isStopped(writer.childPid));
});

test('the successor of a killed guard resumes only the writer that is no longer listed', async (t) => {
  const [node, kept, released] = [newNode(t), await startWriter(t), await startWriter(t)];
  await node.renew(0, kept, released);
  await until('both stop', () => isStopped(kept.childPid) && isStopped(released.childPid));
  process.kill(node.guardPid(), 'SIGKILL');
  await node.untilExit();
  await node.renew(0, kept);
  await until('the writer continues', () => !isStopped(released.pid));
  assert.ok(isStopped(kept.pid) && isStopped(kept.childPid));
  await node.renew(0);
  await node.untilExit();
  assert.ok(!isStopped(kept.childPid));
});

test('a process that has reused the pid of a writer is not stopped', async (t) => {
  const [node, writer] = [newNode(t), await startWriter(t)];
  await node.renew(600_000, writer);
  writeFileSync(join(node.directory, 'lease'), `0 ${writer.pid}:1\n`);
  await node.untilExit();
  assert.ok(!isStopped(writer.pid));
});

test('a writer that starts after the last renewal is stopped, but not another attempt of its task', async (t) => {
  const [node, taskId] = [newNode(t), `task${process.pid}`];
  const attempts = [{ taskId, attempt: 1 }];
  await setGuards(node.deps, [{ id: 'db', renewal: { remainingMs: 0, attempts } }]);
  const other = await startWriter(t, { MUSTER_TASK: taskId, MUSTER_ATTEMPT_NUMBER: '2' });
  const wrapper = await startWriter(t, { MUSTER_ATTEMPT: `${taskId}.1` });
  const writer = await startWriter(t, { MUSTER_TASK: taskId, MUSTER_ATTEMPT_NUMBER: '1' });
  await until('the writer stops', () => isStopped(writer.pid) && isStopped(writer.childPid));
  assert.ok(!isStopped(other.pid) && !isStopped(wrapper.pid));
  await setGuards(node.deps, []);
  await node.untilExit();
  assert.ok(!isStopped(writer.pid));
});

test('a lease is renewed although no file can be created', async (t) => {
  const [node, writer] = [newNode(t), await startWriter(t)];
  await node.renew(0, writer);
  await until('the writer stops', () => isStopped(writer.pid));
  mkdirSync(join(node.directory, 'lease.new', 'obstacle'), { recursive: true });
  await node.renew(600_000, writer);
  await until('the writer continues', () => !isStopped(writer.pid));
});
