/** Tests for timestamp formatting. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isoTime, wallMsMax } from './wall-time.ts';

test('timestamps are formatted in UTC, and invalid values are clamped', () => {
  assert.equal(isoTime(1_000), '1970-01-01T00:00:01.000Z');
  assert.equal(isoTime(wallMsMax), '9999-12-31T23:59:59.999Z');
  for (const far of [2 ** 53 - 1, Number.MAX_VALUE, Number.POSITIVE_INFINITY]) {
    assert.equal(isoTime(far), isoTime(wallMsMax));
  }
  for (const odd of [-1, Number.NaN, Number.NEGATIVE_INFINITY])
    assert.equal(isoTime(odd), isoTime(0));
});
