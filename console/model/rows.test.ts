/** Tests for CSV export. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { toCsv } from '../../src/lib/csv.ts';
import { allPages } from './rows.ts';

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

test('an export reads all pages, and ends if the list has become shorter', async () => {
  const pages = [['a', 'b'], ['c']];
  for (const total of [3, 5]) {
    const all = await allPages(async (page) => ({ items: pages[page - 1] ?? [], total }));
    assert.deepEqual(all, ['a', 'b', 'c']);
  }
});
