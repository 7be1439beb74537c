/** Tests that a node's copy of the lists follows the controller's. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { canonicalText, changeBetween, withChange } from './restricted-nodes.ts';

test('a change has only the ids that differ, and can be applied twice', () => {
  const before = { removed_nodes: ['a'], untrusted_nodes: ['c', 'b'] };
  const after = { removed_nodes: ['b', 'a'], untrusted_nodes: ['c'] };
  const change = changeBetween(before, after);
  assert.deepEqual(change, {
    removed_nodes: { added: ['b'], deleted: [] },
    untrusted_nodes: { added: [], deleted: ['b'] },
  });
  assert.equal(canonicalText(withChange(withChange(before, change), change)), canonicalText(after));
  assert.equal(changeBetween(after, { ...after, removed_nodes: ['a', 'b'] }), null);
});
