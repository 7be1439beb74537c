import assert from 'node:assert/strict';
import test from 'node:test';
import { isSameMachine } from './machine-ids.ts';

const laptop = { 'machine-id': ['a'], mac: ['m1', 'm2'] };

test('a machine is known again by its marks, also when it can be read better or worse today', () => {
  assert.equal(isSameMachine(laptop, laptop), true);
  assert.equal(isSameMachine(laptop, { 'machine-id': ['a'], 'product-uuid': ['u'] }), true);
  assert.equal(isSameMachine(laptop, { 'machine-id': ['a'], mac: ['new card'] }), true);
});

test('a copied folder is on another machine', () => {
  assert.equal(isSameMachine(laptop, { 'machine-id': ['b'], mac: ['m3'] }), false);
  assert.equal(isSameMachine(laptop, { termux: ['t'] }), false, 'nothing in common');
});

test('a cloned disk is noticed by the board, though the machine id came along', () => {
  const here = { 'machine-id': ['a'], 'board-serial': ['s2'] };
  assert.equal(isSameMachine({ 'machine-id': ['a'], 'board-serial': ['s1'] }, here), false);
});

test('network cards count only where nothing better is known of both', () => {
  assert.equal(isSameMachine({ mac: ['m1', 'm2'] }, { mac: ['m2', 'm3'] }), true);
  assert.equal(isSameMachine({ mac: ['m1'] }, { mac: ['m3'], 'machine-id': ['b'] }), false);
});

test('where nothing can be read nothing is said', () => {
  assert.equal(isSameMachine({}, laptop), null);
  assert.equal(isSameMachine(laptop, {}), null);
});
