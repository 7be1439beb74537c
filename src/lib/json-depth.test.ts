/** Tests for the JSON nesting check. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { isTooDeep } from './json-depth.ts';

test('deep nesting is detected, and brackets inside strings are ignored', () => {
  const deep = (count: number) => '['.repeat(count) + ']'.repeat(count);
  assert.equal(isTooDeep(deep(100_000)), true);
  assert.equal(isTooDeep(`{"a":"\\\\","b":${deep(100_000)}}`), true);
  assert.equal(isTooDeep(JSON.stringify([deep(100_000), '\\"['.repeat(10_000)])), false);
  assert.equal(isTooDeep(JSON.stringify(Array.from({ length: 50_000 }, () => [{}]))), false);
});
