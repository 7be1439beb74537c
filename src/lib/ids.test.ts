/** Tests for task IDs and job array element IDs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { derivedTaskIds, elementId, elementOf, isTaskId, makeTaskId, taskIdLength } from './ids.ts';

const wallMs = fc.integer({ min: 0, max: 2 ** 48 - 1 });
const sequence = fc.integer({ min: 0, max: 2 ** 20 - 1 });
const random = fc.integer({ min: 0, max: 2 ** 30 - 1 });

test('task IDs are 20 base32 characters and are recognised by isTaskId', async () => {
  await fc.assert(
    fc.property(wallMs, sequence, random, (ms, count, randomBits) => {
      const id = makeTaskId(ms, count, randomBits);
      assert.match(id, /^[0-9a-hjkmnp-tv-z]{20}$/);
      assert.ok(isTaskId(id));
    }),
  );
});

test('the first four characters distinguish tasks with different sequence numbers', async () => {
  await fc.assert(
    fc.property(wallMs, sequence, sequence, random, (ms, a, b, randomBits) => {
      const one = makeTaskId(ms, a, randomBits);
      const other = makeTaskId(ms, b, randomBits);
      assert.equal(one.slice(0, 4) === other.slice(0, 4), a === b);
    }),
  );
});

test('IDs differ if the time, sequence or random part differs', () => {
  const ids = [makeTaskId(1, 1, 1), makeTaskId(2, 1, 1), makeTaskId(1, 2, 1), makeTaskId(1, 1, 2)];
  assert.equal(new Set(ids).size, 4);
  assert.equal(makeTaskId(0, 0, 0), '0'.repeat(taskIdLength));
  assert.equal(
    makeTaskId(2 ** 48 - 1, 2 ** 20 - 1, 2 ** 30 - 1),
    `${'z'.repeat(10)}7${'z'.repeat(9)}`,
  );
});

test('isTaskId rejects malformed IDs', () => {
  const id = makeTaskId(1, 2, 3);
  const malformed = [
    '',
    id.slice(1),
    `${id}0`,
    id.replace('0', 'i'),
    id.toUpperCase().replace('0', 'U'),
  ];
  for (const text of [...malformed, id.replace('0', '/'), `${id.slice(1)}\n`]) {
    assert.equal(isTaskId(text), false, JSON.stringify(text));
  }
});

test('derived IDs are valid, have distinct prefixes and are determined by the hash', async () => {
  const hash = fc.uint8Array({ minLength: 19, maxLength: 32 });
  await fc.assert(
    fc.property(hash, fc.integer({ min: 1, max: 50 }), (from, count) => {
      const ids = derivedTaskIds(from, count);
      assert.equal(ids.length, count);
      assert.ok(ids.every(isTaskId));
      assert.equal(new Set(ids.map((id) => id.slice(0, 4))).size, count);
      assert.deepEqual(derivedTaskIds(from, count + 1).slice(0, -1), ids);
      const other = from.map((byte, at) => (at === 18 ? byte ^ 1 : byte));
      assert.equal(new Set([...ids, ...derivedTaskIds(other, count)]).size, 2 * count);
    }),
  );
});

test('element IDs round-trip, and malformed ones are rejected', () => {
  assert.deepEqual(elementOf(elementId('g12', 5)), { array: 'g12', index: 5 });
  assert.deepEqual(elementOf('G1.0'), { array: 'g1', index: 0 });
  for (const text of ['g12', 'g12.', 'g0.1', 'g1.-1', 'g1.1.1', 'x1.1', '1.5', '']) {
    assert.equal(elementOf(text), null, text);
  }
});
