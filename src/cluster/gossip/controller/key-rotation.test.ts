import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Clock } from '../../../lib/ports/clock.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { GossipKeyChange, keyChangeDue } from './key-rotation.ts';

/** Every wait is over at once. */
const hastyClock: Clock = {
  now: () => 0,
  wallNow: () => 0,
  after: (_ms, callback) => {
    setImmediate(callback);
    return () => {};
  },
};

async function prepared(keys: readonly string[] | null = ['old']) {
  const store = createMemoryStore();
  await store.open();
  await store.commit([keyChangeDue]);
  const rings: string[] = [];
  const warnings: string[] = [];
  let current = keys;
  let told = 0;
  let failures = 0;
  const log = { debug() {}, info() {}, warn: (text: string) => warnings.push(text), error() {} };
  let made = 0;
  const change = new GossipKeyChange({
    store,
    clock: hastyClock,
    log,
    keys: () => current,
    newKey: () => `new${++made}`,
    use: async (ring) => {
      if (failures-- > 0) throw new Error('the disk is full');
      current = ring;
      rings.push(ring.join(' '));
    },
    tell: () => {
      told += 1;
      assert.equal(rings.length, told, 'what is told is kept first');
    },
  });
  const isDue = async () => (await store.documents('settings')).length > 0;
  const settled = async () => {
    while (await isDue()) await new Promise((resolve) => setImmediate(resolve));
    await change.stop();
  };
  return { change, rings, warnings, settled, isDue, fail: (times: number) => (failures = times) };
}

test('first all understand the new key, then all use it, then none understands the old one', async () => {
  const { change, rings, settled } = await prepared();
  await change.start();
  await settled();
  assert.deepEqual(rings, ['old new1', 'new1 old', 'new1']);
});

test('a change that was cut short is made again, and ends with one key', async () => {
  const { change, rings, warnings, settled, fail } = await prepared(['old', 'half']);
  fail(1);
  await change.start();
  await settled();
  assert.equal(rings.at(-1), 'new2');
  assert.deepEqual(warnings, ['the key of gossip could not be changed']);
});

test('two members removed at once cost two changes at most, and no key survives', async () => {
  const { change, rings, settled } = await prepared();
  change.begin();
  change.begin();
  await settled();
  assert.equal(rings.at(-1), 'new2');
  assert.equal(rings.length, 6);
});

test('a key from the settings is left alone, and that is told', async () => {
  const { change, rings, warnings, settled } = await prepared(null);
  await change.start();
  await settled();
  assert.deepEqual(rings, []);
  assert.match(warnings[0] ?? '', /a removed node stays in it/);
});

test('nothing is done where nothing is due', async () => {
  const { change, rings, settled } = await prepared();
  await change.start();
  await settled();
  rings.length = 0;
  await change.start();
  await change.stop();
  assert.deepEqual(rings, []);
});
