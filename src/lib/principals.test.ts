/** Tests for the ids of principals and owners. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ownerIdAtCreation, principalId } from './principals.ts';

test('a resource belongs to the principal that held the name when it was created', () => {
  const resource = { owner: 'user:anna', createdAt: 100 };
  for (const since of [0, 99, 100])
    assert.equal(ownerIdAtCreation(resource, since), principalId('user:anna', since));
  assert.notEqual(ownerIdAtCreation(resource, 101), principalId('user:anna', 101));
  assert.notEqual(ownerIdAtCreation(resource, undefined), principalId('user:anna', 0));
});
