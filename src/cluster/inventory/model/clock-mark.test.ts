import assert from 'node:assert/strict';
import { test } from 'node:test';
import { clockIsRight } from '../../nodes/cli/views.ts';

test('five seconds are right, anything more is wrong, and what is not known is neither', () => {
  assert.deepEqual([5, -5, 5.001, -6, null].map(clockIsRight), [true, true, false, false, null]);
});
