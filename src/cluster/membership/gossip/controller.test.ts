/** Tests gossip key rotation against an in-memory store. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Clock } from '../../../lib/ports/clock.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { GossipKeyRotation, keyRotationDue } from './controller.ts';

/** A clock whose timers fire immediately. */
const instantClock: Clock = {
  now: () => 0,
  wallNow: () => 0,
  after: (_ms, callback) => {
    setImmediate(callback);
    return () => {};
  },
};

async function setUp(keys: readonly string[] | null = ['old']) {
  const store = createMemoryStore();
  await store.open();
  await store.commit([keyRotationDue]);
  const rings: string[] = [];
  const warnings: string[] = [];
  let current = keys;
  let notifications = 0;
  let failures = 0;
  const log = { debug() {}, info() {}, warn: (text: string) => warnings.push(text), error() {} };
  let generated = 0;
  const change = new GossipKeyRotation({
    store,
    clock: instantClock,
    log,
    keys: () => current,
    newKey: () => `new${++generated}`,
    use: async (ring) => {
      if (failures-- > 0) throw new Error('the disk is full');
      current = ring;
      rings.push(ring.join(' '));
    },
    notifyNodes: () => {
      notifications += 1;
      assert.equal(rings.length, notifications, 'keys are persisted before nodes are notified');
    },
  });
  const isDue = async () => (await store.documents('settings')).length > 0;
  const settled = async () => {
    while (await isDue()) await new Promise((resolve) => setImmediate(resolve));
    await change.stop();
  };
  return { change, rings, warnings, settled, isDue, fail: (times: number) => (failures = times) };
}

test('rotation installs the new key, makes it primary, then removes the old key', async () => {
  const { change, rings, settled } = await setUp();
  await change.start();
  await settled();
  assert.deepEqual(rings, ['old new1', 'new1 old', 'new1']);
});

test('an interrupted rotation is retried and ends with one key', async () => {
  const { change, rings, warnings, settled, fail } = await setUp(['old', 'half']);
  fail(1);
  await change.start();
  await settled();
  assert.equal(rings.at(-1), 'new2');
  assert.deepEqual(warnings, ['gossip key rotation failed']);
});

test('two simultaneous removals cause at most two rotations, and no old key remains', async () => {
  const { change, rings, settled } = await setUp();
  change.begin();
  change.begin();
  await settled();
  assert.equal(rings.at(-1), 'new2');
  assert.equal(rings.length, 6);
});

test('a configured key is not rotated, and a warning is logged', async () => {
  const { change, rings, warnings, settled } = await setUp(null);
  await change.start();
  await settled();
  assert.deepEqual(rings, []);
  assert.match(warnings[0] ?? '', /the removed node can still gossip/);
});

test('start does nothing if no rotation is due', async () => {
  const { change, rings, settled } = await setUp();
  await change.start();
  await settled();
  rings.length = 0;
  await change.start();
  await change.stop();
  assert.deepEqual(rings, []);
});
