/** Tests when numbered pages count their list. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PageTotals } from './page-totals.ts';

function setUp() {
  const state = { length: 35, counts: 0, nowMs: 0 };
  const totals = new PageTotals({ now: () => state.nowMs });
  async function page(number: number, list = 'all') {
    const slice = { offset: 10 * (number - 1), limit: 10 };
    const { items, total } = await totals.read(
      list,
      slice,
      async ({ offset, limit, isCounted }) => {
        if (isCounted) state.counts += 1;
        const all = Array.from({ length: state.length });
        return {
          items: all.slice(offset, offset + limit),
          ...(isCounted && { total: all.length }),
        };
      },
    );
    return `${items.length} of ${total}`;
  }
  return { state, page };
}

test('paging counts a list once, and reaches its end even if it grows or shrinks', async () => {
  const { state, page } = setUp();
  assert.deepEqual([await page(1), await page(2)], ['10 of 35', '10 of 35']);
  state.length = 45;
  assert.deepEqual([await page(4), await page(5)], ['10 of 41', '5 of 45']);
  state.length = 20;
  assert.equal(await page(2), '10 of 20');
  assert.equal(state.counts, 1);
});

test('a first page, an empty page, another list and an old total each cause a count', async () => {
  const { state, page } = setUp();
  for (const number of [1, 1, 9]) await page(number);
  await page(2, 'other');
  state.nowMs += 60_000;
  await page(2);
  assert.equal(state.counts, 5);
});
