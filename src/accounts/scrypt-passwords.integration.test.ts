import assert from 'node:assert/strict';
import { test } from 'node:test';
import { limits } from '../lib/limits.ts';
import { ScryptPasswords } from './scrypt-passwords.ts';

const passwords = new ScryptPasswords();
const stored = await passwords.seal('correct horse');

test('a password is right when it is the same, however its letters were typed', async () => {
  assert.equal(await passwords.isRight('correct horse', stored), true);
  assert.equal(await passwords.isRight('correct hors', stored), false);
  assert.equal(await passwords.isRight('', stored), false);
  const accent = await passwords.seal('caf\u00e9 au lait');
  assert.equal(await passwords.isRight('cafe\u0301 au lait', accent), true);
});

test('what is stored does not tell the password, nor that two are the same', async () => {
  const again = await passwords.seal('correct horse');
  assert.notEqual(again.hash, stored.hash);
  assert.notEqual(again.salt, stored.salt);
  assert.ok(!JSON.stringify(stored).includes('horse'));
});

test('the parameters that were stored are the ones that count', async () => {
  const changed = { ...stored, p: 1 };
  assert.equal(await passwords.isRight('correct horse', changed), false);
});

test('an unknown account costs the same work', async () => {
  // The quickest of some, which is the work itself: a busy machine only adds to it.
  const quickest = async (account: typeof stored | undefined) => {
    const tookMs: number[] = [];
    for (let tries = 0; tries < 5; tries++) {
      const startedMs = performance.now();
      assert.equal(await passwords.isRight('wrong', account), false);
      tookMs.push(performance.now() - startedMs);
    }
    return Math.min(...tookMs);
  };
  // A missing check would take a thousandth.
  assert.ok((await quickest(undefined)) > (await quickest(stored)) / 50);
});

test('the event loop stays free, and who would wait too long is refused', async () => {
  const all = Array.from({ length: limits.waitingSigninsMax + 3 }, () =>
    passwords.isRight('x', { ...stored, n: 2 }),
  );
  const answers = await Promise.allSettled(all);
  const refused = answers.filter(({ status }) => status === 'rejected');
  assert.equal(refused.length, 1);
  assert.equal(await passwords.isRight('correct horse', stored), true);
});
