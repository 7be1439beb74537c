import assert from 'node:assert/strict';
import { test } from 'node:test';
import { scopes, scopesAllow } from './roles.ts';

test('a scope opens its own tags and no others', () => {
  assert.equal(scopesAllow(['tasks'], 'tasks'), true);
  assert.equal(scopesAllow(['tasks'], 'files'), true);
  assert.equal(scopesAllow(['tasks'], 'nodes'), false);
  assert.equal(scopesAllow([], 'tasks'), false);
});

test('no scope opens what manages people and keys, nor what has no tag', () => {
  for (const tag of ['keys', 'users', 'sessions', 'node', 'internal', 'new', undefined]) {
    assert.equal(scopesAllow(scopes, tag), false, tag);
  }
});
