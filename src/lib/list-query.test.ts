/** Tests for row sorting. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sortRows } from './list-query.ts';

const rows = [
  { node: 'b', heat: 50 },
  { node: 'a', heat: 40 },
  { node: 'b', heat: 90 },
  { node: 'c', heat: null },
];

test('rows without a value sort last in both directions', () => {
  const heats = (isDescending: boolean) =>
    sortRows(rows, ({ heat }) => heat, isDescending).map(({ heat }) => heat);
  assert.deepEqual(heats(false), [40, 50, 90, null]);
  assert.deepEqual(heats(true), [90, 50, 40, null]);
});

test('numbers in names are sorted numerically', () => {
  const names = ['pc10', 'PC2', 'pc1'].map((name) => ({ name }));
  assert.deepEqual(
    sortRows(names, ({ name }) => name, false).map(({ name }) => name),
    ['pc1', 'PC2', 'pc10'],
  );
});
