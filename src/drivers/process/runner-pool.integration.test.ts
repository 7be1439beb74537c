import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import test, { type TestContext } from 'node:test';
import { createSystemClock } from '../../lib/system/clock.ts';
import { Runner } from './runner.ts';
import { RunnerPool } from './runner-pool.ts';

/** A pool of real runners without uids of their own. */
function makePool(
  t: TestContext,
  openSlots = 0,
  removeLeftovers: (slot: number) => Promise<boolean> = async () => true,
  littered: ReadonlySet<number> = new Set(),
): RunnerPool {
  const started: Runner[] = [];
  t.after(async () => {
    for (const runner of started) kill(runner);
    await Promise.all(started.map(({ gone }) => gone));
  });
  return new RunnerPool({
    clock: createSystemClock(),
    firstSlot: 0,
    openSlots,
    mayHaveLeft: (slot) => littered.has(slot),
    removeLeftovers,
    start: async (slot, network, onGone) => {
      const command = [join(import.meta.dirname, 'runner.sh'), ''];
      const child = spawn('sh', command, { env: {}, stdio: ['pipe', 'pipe', 'ignore'] });
      const runner = new Runner(child, { slot, network }, onGone);
      started.push(runner);
      return runner;
    },
  });
}

function kill({ pid, isGone }: Runner): void {
  if (!isGone) process.kill(pid, 'SIGKILL');
}

test('the slot of a killed runner is given out once, also when its successor is busy already', async (t) => {
  const pool = makePool(t);
  const killed = await pool.acquire('host');
  kill(killed);
  await killed.gone;
  await pool.clean(killed.slot);
  const successor = await pool.acquire('host');
  assert.equal(successor.slot, killed.slot);
  await pool.giveBack(killed.slot, killed);
  const other = await pool.acquire('host');
  assert.notEqual(other.slot, successor.slot);
});

test('a runner at work is not replaced by one that cleans up after an earlier daemon', async (t) => {
  const pool = makePool(t);
  const busy = await pool.acquire('host');
  pool.reserve(busy.slot);
  await pool.clean(busy.slot);
  await pool.giveBack(busy.slot, undefined);
  const other = await pool.acquire('host');
  assert.notEqual(other.slot, busy.slot);
});

test('the slot of an earlier daemon is free once its attempt is over', async (t) => {
  const pool = makePool(t);
  pool.reserve(0);
  const first = await pool.acquire('host');
  assert.equal(first.slot, 1);
  await pool.clean(0);
  await pool.giveBack(0, undefined);
  assert.equal((await pool.acquire('host')).slot, 0);
});

test('who had a uid below the sandbox gets nothing of who comes next', async (t) => {
  const pool = makePool(t, 5000);
  const open = await pool.acquire('host');
  const sandboxed = await pool.acquire('host', { isSandboxed: true });
  assert.deepEqual([open.slot, sandboxed.slot], [5000, 0]);
  await pool.giveBack(open.slot, open);
  // Whoever had it may have left a program there that gives its uid to others.
  assert.equal((await pool.acquire('host', { isSandboxed: true })).slot, 1);
  // Nor is that one entrusted with a command of somebody else: a new one ends whatever is left of it.
  const next = await pool.acquire('host');
  assert.notEqual(next, open);
  assert.equal(next.slot, open.slot);
  kill(next);
  await next.gone;
  await pool.clean(next.slot);
  assert.equal((await pool.acquire('host', { isSandboxed: true })).slot, 2);
});

test('below the sandbox a runner serves its account again, unless that has left something', async (t) => {
  const littered = new Set<number>();
  const pool = makePool(t, 5000, undefined, littered);
  const ada = { account: 'ada' };
  const ben = { account: 'ben' };
  const first = await pool.acquire('host', ada);
  await pool.giveBack(first.slot, first);
  const other = await pool.acquire('host', ben);
  assert.notEqual(other.slot, first.slot);
  assert.notEqual(await pool.acquire('host'), first);
  assert.equal(await pool.acquire('host', ada), first);
  littered.add(first.slot);
  await pool.giveBack(first.slot, first);
  assert.notEqual(await pool.acquire('host', ada), first);
  // A sandboxed one could have been taken over by nobody.
  const boxed = await pool.acquire('host', { ...ada, isSandboxed: true });
  await pool.giveBack(boxed.slot, boxed);
  assert.equal(await pool.acquire('host', { ...ben, isSandboxed: true }), boxed);
});

test('nobody gets a uid below the sandbox while files of its last attempt are there', async (t) => {
  const removed = Promise.withResolvers<void>();
  const asked: number[] = [];
  const pool = makePool(t, 5000, async (slot) => {
    asked.push(slot);
    await removed.promise;
    return true;
  });
  const first = await pool.acquire('host');
  const end = pool.giveBack(first.slot, first);
  assert.equal((await pool.acquire('host')).slot, 5001);
  removed.resolve();
  await end;
  assert.equal((await pool.acquire('host')).slot, 5000);
  assert.deepEqual(asked, [5000]);
});

test('files that an earlier daemon did not delete go before their uid is given away', async (t) => {
  const asked: number[] = [];
  const pool = makePool(t, 5000, async (slot) => asked.push(slot) > 0);
  const taken = await pool.acquire('host');
  const tidied = pool.tidy([5000, 5001, 5002]);
  const next = await pool.acquire('host');
  await tidied;
  assert.notEqual(next.slot, taken.slot);
  assert.deepEqual(asked.toSorted(), [5001, 5002]);
});
