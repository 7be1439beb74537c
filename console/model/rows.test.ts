/** Tests for row sorting and CSV export. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sortRows, toCsv } from './rows.ts';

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

test('rows of a node stay together, and nodes are ordered by their first row', () => {
  const sorted = sortRows(
    rows,
    ({ heat }) => heat,
    true,
    ({ node }) => node,
  );
  assert.deepEqual(
    sorted.map(({ node, heat }) => `${node}${heat}`),
    ['b90', 'b50', 'a40', 'cnull'],
  );
});

test('numbers in names are sorted numerically', () => {
  const names = ['pc10', 'PC2', 'pc1'].map((name) => ({ name }));
  assert.deepEqual(
    sortRows(names, ({ name }) => name, false).map(({ name }) => name),
    ['pc1', 'PC2', 'pc10'],
  );
});

test('CSV fields are quoted when necessary, and null is empty', () => {
  assert.equal(
    toCsv(
      ['a', 'b', 'c'],
      [
        ['x,y', 'say "hi"', null],
        ['two\nlines', 1.5, -2],
      ],
    ),
    'a,b,c\r\n"x,y","say ""hi""",\r\n"two\nlines",1.5,-2\r\n',
  );
});

test('CSV cells are escaped against formula injection', () => {
  for (const text of ['=1+1', '+1', '-1+2', '@SUM(A1)', '\t=1', '  =1', '\r=1', '|x', '%x']) {
    assert.match(toCsv(['a'], [[text]]), /^a\r\n"?'/, JSON.stringify(text));
  }
});
