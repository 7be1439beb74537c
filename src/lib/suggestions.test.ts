/** Tests for "did you mean" suggestions. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { mostSimilar } from './suggestions.ts';

test('a typo matches the intended name', () => {
  const names = ['laptop', 'nas', 'gpu-box', 'raspberry'];
  assert.equal(mostSimilar('lpatop', names), 'laptop');
  assert.equal(mostSimilar('Laptop', names), 'laptop');
  assert.equal(mostSimilar('rasberry', names), 'raspberry');
  assert.equal(mostSimilar('gpubox', names), 'gpu-box');
});

test('dissimilar, empty and overlong texts match nothing', () => {
  assert.equal(mostSimilar('kitchen', ['laptop', 'nas']), undefined);
  assert.equal(mostSimilar('x', ['nas']), undefined);
  assert.equal(mostSimilar('', ['nas']), undefined);
  assert.equal(mostSimilar('a'.repeat(1e6), ['a'.repeat(1e6)]), undefined);
});
