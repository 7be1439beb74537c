/** Tests of Slurm's array syntax. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type ArrayRecord, indexOf, positionOfIndex } from './array.ts';
import { indexesOf, parseArraySelection } from './index-ranges.ts';

// The functions under test read only the fields that `indexesOf` returns.
const arrayOf = (text: string) => indexesOf(parseArraySelection(text)?.ranges ?? []) as ArrayRecord;

test('lists, steps and overlapping ranges select each index once, in order', () => {
  const cases = { '1,3,5': [1, 3, 5], '1-10:4': [1, 5, 9], '10,2-4,0-4:2%3': [0, 2, 3, 4, 10] };
  for (const [text, expected] of Object.entries(cases)) {
    const array = arrayOf(text);
    const positions = Array.from({ length: array.count }, (_, at) => at);
    assert.deepEqual(
      positions.map((at) => indexOf(array, at)),
      expected,
    );
    assert.deepEqual(
      expected.map((index) => positionOfIndex(array, index)),
      positions,
    );
    assert.equal(positionOfIndex(array, (expected[0] ?? 0) + 1), 1);
  }
});

test('the number after % limits the running tasks', () => {
  assert.equal(parseArraySelection('1-3%2')?.maxRunning, 2);
});

test('malformed, empty and oversized selections are rejected', () => {
  for (const text of ['', '1,', '1-3%', '%2', '1%2,3', '1-3:0', 'a', '1-3%2%2'])
    assert.equal(parseArraySelection(text), undefined, text);
  assert.throws(() => arrayOf('1,5-3'), /the array is empty/);
  assert.throws(() => arrayOf('1-600000,700000-1300000'), /too many items/);
});
