/** Tests for remembering the processes of attempts. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import test, { type TestContext } from 'node:test';
import { readProcessStat } from '../../lib/system/process-table.ts';
import type { Attempt } from './attempt.ts';
import { KnownProcesses } from './attempt-processes.ts';

/** @param earlierTicks Makes the search find an earlier process that had the same pid. */
function attemptWithProcess(t: TestContext, earlierTicks = 0) {
  const child = spawn('sleep', ['600']);
  const exited = once(child, 'exit');
  const kill = () => (child.kill('SIGKILL'), exited);
  t.after(kill);
  // `KnownProcesses` reads no other field.
  const attempt = { hasEnded: false } as Attempt;
  const search = t.mock.fn(async () => {
    const stat = readProcessStat(child.pid ?? 0);
    return stat && { ...stat, startTicks: stat.startTicks - earlierTicks };
  });
  const known = new KnownProcesses();
  const find = () => known.pidOf(attempt, search);
  return { pid: child.pid, attempt, kill, find, searches: () => search.mock.callCount() };
}

test('a process is searched for once, and is forgotten when it has exited', async (t) => {
  const { pid, kill, find, searches } = attemptWithProcess(t);
  assert.deepEqual([await find(), await find(), searches()], [pid, pid, 1]);
  await kill();
  assert.equal(await find(), undefined);
});

test('a later process with the same pid is not taken for the remembered one', async (t) => {
  const { find, searches } = attemptWithProcess(t, 1);
  await find();
  await find();
  assert.equal(searches(), 2);
});

test('the process of an attempt that has ended is forgotten', async (t) => {
  const { attempt, find, searches } = attemptWithProcess(t);
  await find();
  attempt.hasEnded = true;
  await find();
  assert.equal(searches(), 2);
});
