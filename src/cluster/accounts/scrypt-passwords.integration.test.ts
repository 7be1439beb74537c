/** Tests password hashing with real scrypt. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { accountLimits } from './limits.ts';
import { ScryptPasswords } from './scrypt-passwords.ts';

const passwords = new ScryptPasswords();
const stored = await passwords.hashPassword('correct horse');

test('only the same password matches, in any Unicode normalisation form', async () => {
  assert.equal(await passwords.verifyPassword('correct horse', stored), true);
  assert.equal(await passwords.verifyPassword('correct hors', stored), false);
  assert.equal(await passwords.verifyPassword('', stored), false);
  const accent = await passwords.hashPassword('caf\u00e9 au lait');
  assert.equal(await passwords.verifyPassword('cafe\u0301 au lait', accent), true);
});

test('hashes are salted and do not contain the password', async () => {
  const again = await passwords.hashPassword('correct horse');
  assert.notEqual(again.hash, stored.hash);
  assert.notEqual(again.salt, stored.salt);
  assert.ok(!JSON.stringify(stored).includes('horse'));
});

test('verification uses the stored cost parameters', async () => {
  const changed = { ...stored, p: 1 };
  assert.equal(await passwords.verifyPassword('correct horse', changed), false);
});

test('verification takes as long for an unknown account', async () => {
  // Take the minimum of several runs, because load on the machine can only add time.
  const quickest = async (account: typeof stored | undefined) => {
    const tookMs: number[] = [];
    for (let tries = 0; tries < 5; tries++) {
      const startedMs = performance.now();
      assert.equal(await passwords.verifyPassword('wrong', account), false);
      tookMs.push(performance.now() - startedMs);
    }
    return Math.min(...tookMs);
  };
  // A skipped check would take about a thousandth of the time.
  assert.ok((await quickest(undefined)) > (await quickest(stored)) / 50);
});

test('checks run asynchronously and are rejected when the queue is full', async () => {
  const all = Array.from({ length: accountLimits.queuedSigninsMax + 3 }, () =>
    passwords.verifyPassword('x', { ...stored, n: 2 }),
  );
  const results = await Promise.allSettled(all);
  const rejected = results.filter(({ status }) => status === 'rejected');
  assert.equal(rejected.length, 1);
  assert.equal(await passwords.verifyPassword('correct horse', stored), true);
});
