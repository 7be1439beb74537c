/** Tests which routes each API key scope grants access to. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { scopes, scopesAllow } from '../../../domain/roles.ts';

test('a scope grants access to its own tags only', () => {
  assert.equal(scopesAllow(['tasks'], 'tasks'), true);
  assert.equal(scopesAllow(['tasks'], 'files'), true);
  assert.equal(scopesAllow(['tasks'], 'nodes'), false);
  assert.equal(scopesAllow([], 'tasks'), false);
});

test('no scope covers user management, key management or untagged routes', () => {
  for (const tag of ['keys', 'users', 'sessions', 'node', 'internal', 'new', undefined]) {
    assert.equal(scopesAllow(scopes, tag), false, tag);
  }
});
