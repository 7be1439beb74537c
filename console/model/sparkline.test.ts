/** Tests for sparkline geometry. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { sparklinePath } from './sparkline.ts';

const box = { width: 20, height: 10, max: 100 };

test('the path runs from left to right, with gaps for missing samples', () => {
  assert.equal(sparklinePath([0, 50, null, 100, null], box), 'M0 10h0.5L5 5M15 0h0.5');
  assert.equal(sparklinePath([], box), '');
});

test('all points stay inside the box', async () => {
  const values = fc.array(fc.option(fc.double({ noNaN: true })), { maxLength: 60 });
  await fc.assert(
    fc.property(values, (points) => {
      for (const [, x, y] of sparklinePath(points, box).matchAll(/[ML](\S+?) ([\d.]+)/g)) {
        assert.ok(Number(x) >= 0 && Number(x) <= 20 && Number(y) >= 0 && Number(y) <= 10);
      }
    }),
  );
});
