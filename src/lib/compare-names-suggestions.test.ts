import assert from 'node:assert/strict';
import { test } from 'node:test';
import { mostSimilar } from './compare-names.ts';

test('a slip of the fingers finds the name that was meant', () => {
  const names = ['laptop', 'nas', 'gpu-box', 'raspberry'];
  assert.equal(mostSimilar('lpatop', names), 'laptop');
  assert.equal(mostSimilar('Laptop', names), 'laptop');
  assert.equal(mostSimilar('rasberry', names), 'raspberry');
  assert.equal(mostSimilar('gpubox', names), 'gpu-box');
});

test('what is like nothing finds nothing', () => {
  assert.equal(mostSimilar('kitchen', ['laptop', 'nas']), undefined);
  assert.equal(mostSimilar('x', ['nas']), undefined);
  assert.equal(mostSimilar('', ['nas']), undefined);
  assert.equal(mostSimilar('a'.repeat(1e6), ['a'.repeat(1e6)]), undefined);
});
