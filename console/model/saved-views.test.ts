/** Tests for saved list views. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { parseViews, withView } from './saved-views.ts';

const hot = { name: 'hot', query: 'q=temp%3E80' };

test('a view is saved, parsed back, and replaced by one with the same name', () => {
  const views = withView([], hot);
  assert.deepEqual(parseViews(JSON.stringify(views)), [hot]);
  const replaced = withView(views, { name: ' hot ', query: 'q=temp%3E90' });
  assert.deepEqual(replaced, [{ name: 'hot', query: 'q=temp%3E90' }]);
  assert.deepEqual(withView(views, { name: ' ', query: 'q=x' }), views);
});

test('the oldest view is evicted at the limit', () => {
  let views = withView([], hot);
  for (let index = 0; index < 30; index += 1)
    views = withView(views, { name: `v${index}`, query: '' });
  assert.equal(views.length, 20);
  assert.equal(views.at(-1)?.name, 'v29');
  assert.ok(!views.some(({ name }) => name === 'hot'));
});

test('invalid stored data is dropped', async () => {
  assert.deepEqual(parseViews('{'), []);
  assert.deepEqual(parseViews(JSON.stringify([hot, { name: 1 }, null, 'x'])), [hot]);
  await fc.assert(
    fc.property(fc.oneof(fc.json(), fc.string()), (text) => {
      for (const { name, query } of parseViews(text)) {
        assert.equal(typeof name + typeof query, 'stringstring');
      }
    }),
  );
});
