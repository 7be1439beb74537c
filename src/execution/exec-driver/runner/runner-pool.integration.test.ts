/** Tests for slot allocation and runner reuse. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import test, { type TestContext } from 'node:test';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { Runner } from './runner.ts';
import { RunnerPool } from './runner-pool.ts';

const sandboxed = { firstSlot: 0 };
const exposed = { firstSlot: 5000 };

/** Creates a pool of real runners that share the test's uid. */
function makePool(
  t: TestContext,
  removeLeftovers: (slot: number) => Promise<boolean> = async () => true,
  dirty: ReadonlySet<number> = new Set(),
): RunnerPool {
  const started: Runner[] = [];
  t.after(async () => {
    for (const runner of started) kill(runner);
    await Promise.all(started.map(({ gone }) => gone));
  });
  return new RunnerPool({
    clock: createSystemClock(),
    isExposed: (slot) => slot >= exposed.firstSlot,
    mayHaveLeftovers: (slot) => dirty.has(slot),
    removeLeftovers,
    start: async (slot, network, onGone) => {
      const command = [join(import.meta.dirname, 'runner.sh'), ''];
      const child = spawn('sh', command, { env: {}, stdio: ['pipe', 'pipe', 'ignore'] });
      const runner = new Runner(child, { slot, uid: undefined, network, bootId: '-' }, onGone);
      started.push(runner);
      return runner;
    },
  });
}

function kill({ pid, isGone }: Runner): void {
  if (!isGone) process.kill(pid, 'SIGKILL');
}

test('a killed runner’s slot is not reassigned while its replacement is busy', async (t) => {
  const pool = makePool(t);
  const killed = await pool.acquire('host', sandboxed);
  kill(killed);
  await killed.gone;
  await pool.clean(killed.slot);
  const successor = await pool.acquire('host', sandboxed);
  assert.equal(successor.slot, killed.slot);
  await pool.releaseSlot(killed.slot, killed);
  const other = await pool.acquire('host', sandboxed);
  assert.notEqual(other.slot, successor.slot);
});

test('cleanup for an earlier daemon’s attempt does not replace a busy runner', async (t) => {
  const pool = makePool(t);
  const busy = await pool.acquire('host', sandboxed);
  pool.reserve(busy.slot);
  await pool.clean(busy.slot);
  await pool.releaseSlot(busy.slot, undefined);
  const other = await pool.acquire('host', sandboxed);
  assert.notEqual(other.slot, busy.slot);
});

test('an earlier daemon’s slot becomes free when its attempt ends', async (t) => {
  const pool = makePool(t);
  pool.reserve(0);
  const first = await pool.acquire('host', sandboxed);
  assert.equal(first.slot, 1);
  await pool.clean(0);
  await pool.releaseSlot(0, undefined);
  assert.equal((await pool.acquire('host', sandboxed)).slot, 0);
});

test('a runner is not reused after an unsandboxed attempt without an account', async (t) => {
  const pool = makePool(t);
  const open = await pool.acquire('host', exposed);
  await pool.releaseSlot(open.slot, open);
  const next = await pool.acquire('host', exposed);
  assert.notEqual(next, open);
  assert.equal(next.slot, open.slot);
});

test('a runner serves only one account', async (t) => {
  const pool = makePool(t);
  const ada = { ...sandboxed, account: 'ada' };
  const first = await pool.acquire('host', ada);
  await pool.releaseSlot(first.slot, first);
  assert.notEqual(await pool.acquire('host', { ...sandboxed, account: 'ben' }), first);
  assert.notEqual(await pool.acquire('host', sandboxed), first);
  assert.equal(await pool.acquire('host', ada), first);
});

test('an unsandboxed runner is reused for the same account unless there are leftovers', async (t) => {
  const dirty = new Set<number>();
  const pool = makePool(t, undefined, dirty);
  const ada = { ...exposed, account: 'ada' };
  const first = await pool.acquire('host', ada);
  await pool.releaseSlot(first.slot, first);
  assert.equal(await pool.acquire('host', ada), first);
  dirty.add(first.slot);
  await pool.releaseSlot(first.slot, first);
  assert.notEqual(await pool.acquire('host', ada), first);
});

test('an unsandboxed uid is not reused until its leftover files are deleted', async (t) => {
  const removed = Promise.withResolvers<void>();
  const cleaned: number[] = [];
  const pool = makePool(t, async (slot) => {
    cleaned.push(slot);
    await removed.promise;
    return true;
  });
  const first = await pool.acquire('host', exposed);
  const end = pool.releaseSlot(first.slot, first);
  assert.equal((await pool.acquire('host', exposed)).slot, 5001);
  removed.resolve();
  await end;
  assert.equal((await pool.acquire('host', exposed)).slot, 5000);
  assert.deepEqual(cleaned, [5000]);
});

test('leftovers from an earlier daemon are deleted before their uid is reused', async (t) => {
  const cleaned: number[] = [];
  const pool = makePool(t, async (slot) => cleaned.push(slot) > 0);
  const taken = await pool.acquire('host', exposed);
  const tidied = pool.cleanSlots([5000, 5001, 5002]);
  const next = await pool.acquire('host', exposed);
  await tidied;
  assert.notEqual(next.slot, taken.slot);
  assert.deepEqual(cleaned.toSorted(), [5001, 5002]);
});
