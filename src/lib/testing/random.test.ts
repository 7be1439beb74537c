/** Tests for the seeded random number generator. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { Random } from './random.ts';

const draw = (seed: number, count = 8) => {
  const random = new Random(seed);
  return Array.from({ length: count }, () => random.uint32());
};

test('equal seeds produce equal sequences, and different seeds differ', async () => {
  await fc.assert(
    fc.property(fc.maxSafeInteger(), fc.maxSafeInteger(), (a, b) => {
      assert.deepEqual(draw(a), draw(a));
      if (a !== b) assert.notDeepEqual(draw(a), draw(b));
    }),
  );
});

test('the sequence is stable across versions', () => {
  assert.deepEqual(draw(1, 3), [2_012_149_540, 1_872_316_204, 1_707_632_675]);
});

test('integers are uniformly distributed', () => {
  const random = new Random(7);
  const counts = Array.from({ length: 10 }, () => 0);
  for (let i = 0; i < 100_000; i++) {
    const index = random.integer(0, 9);
    counts[index] = (counts[index] ?? 0) + 1;
  }
  for (const count of counts) assert.ok(Math.abs(count - 10_000) < 500, String(counts));
});

test('every distribution stays within its range', () => {
  const random = new Random(3);
  for (let i = 0; i < 10_000; i++) {
    const float = random.float();
    assert.ok(float >= 0 && float < 1);
    const integer = random.integer(-2, 2);
    assert.ok(Number.isInteger(integer) && integer >= -2 && integer <= 2);
    const size = random.logarithmic(10, 1000);
    assert.ok(size >= 10 && size <= 1000.001);
    assert.ok(random.exponential(5) >= 0);
    assert.ok(['a', 'b'].includes(random.pick(['a', 'b'])));
  }
  assert.equal(random.chance(0), false);
  assert.equal(random.chance(1), true);
});

test('exponential values have the requested mean', () => {
  const random = new Random(5);
  let sum = 0;
  for (let i = 0; i < 100_000; i++) sum += random.exponential(40);
  assert.ok(Math.abs(sum / 100_000 - 40) < 1);
});
