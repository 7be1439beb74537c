/** Tests the comparison of machine identifiers. */
import assert from 'node:assert/strict';
import test from 'node:test';
import { isSameMachine } from './machine-ids.ts';

const laptop = { 'machine-id': ['a'], mac: ['m1', 'm2'] };

test('a machine matches even if more or fewer identifiers are readable', () => {
  assert.equal(isSameMachine(laptop, laptop), true);
  assert.equal(isSameMachine(laptop, { 'machine-id': ['a'], 'product-uuid': ['u'] }), true);
  assert.equal(isSameMachine(laptop, { 'machine-id': ['a'], mac: ['new card'] }), true);
});

test('different or disjoint identifiers mean another machine', () => {
  assert.equal(isSameMachine(laptop, { 'machine-id': ['b'], mac: ['m3'] }), false);
  assert.equal(isSameMachine(laptop, { termux: ['t'] }), false, 'nothing in common');
});

test('a cloned disk is detected by the board serial despite the same machine id', () => {
  const here = { 'machine-id': ['a'], 'board-serial': ['s2'] };
  assert.equal(isSameMachine({ 'machine-id': ['a'], 'board-serial': ['s1'] }, here), false);
});

test('MAC addresses are compared only if no other identifier is shared', () => {
  assert.equal(isSameMachine({ mac: ['m1', 'm2'] }, { mac: ['m2', 'm3'] }), true);
  assert.equal(isSameMachine({ mac: ['m1'] }, { mac: ['m3'], 'machine-id': ['b'] }), false);
});

test('the result is null if either side has no identifiers', () => {
  assert.equal(isSameMachine({}, laptop), null);
  assert.equal(isSameMachine(laptop, {}), null);
});
