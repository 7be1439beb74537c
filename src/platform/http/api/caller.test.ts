/** Tests for the role, node and local-socket checks. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ApiRole } from '../../../domain/roles.ts';
import { hasRole, lesserRole } from '../../../domain/roles.ts';
import { type Caller, requireLocal, requireNode, requireRole } from './caller.ts';

const roles: readonly ApiRole[] = ['viewer', 'submitter', 'admin'];
const keyOf = (role: ApiRole): Caller => ({
  principal: { kind: 'key', id: 'key:x/0', actor: 'key:x', keyId: 'x', role, user: null },
  source: '192.0.2.1',
});
const node: Caller = {
  principal: { kind: 'node', id: 'node:nas/0', actor: 'node:nas', role: null, nodeId: 'n1' },
  source: '192.0.2.1',
};
const anonymous: Caller = { principal: null, source: '192.0.2.1' };

test('each role includes all lower roles', () => {
  for (const [rank, role] of roles.entries()) {
    for (const [needed, other] of roles.entries()) {
      assert.equal(hasRole(role, other), rank >= needed, `${role} ${other}`);
      assert.equal(lesserRole(role, other), roles[Math.min(rank, needed)]);
    }
  }
  assert.equal(hasRole(null, 'viewer'), false);
});

test('anonymous callers get UNAUTHENTICATED, and a denial names the required role', () => {
  assert.throws(() => requireRole(anonymous, 'viewer'), { code: 'UNAUTHENTICATED' });
  assert.throws(() => requireRole(keyOf('viewer'), 'submitter'), {
    code: 'PERMISSION_DENIED',
    message: 'this operation requires the submitter role',
    details: 'key:x has the role viewer',
  });
  requireRole(keyOf('admin'), 'submitter');
  const person: Caller = {
    principal: {
      kind: 'session',
      id: 'user:eve/0',
      actor: 'user:eve',
      role: 'viewer',
      user: 'eve',
      sessionId: 's',
      maker: null,
    },
    source: '192.0.2.1',
  };
  const refused = { code: 'PERMISSION_DENIED', suggestion: /users role eve submitter/ };
  assert.throws(() => requireRole(person, 'submitter'), refused);
});

test('a node has no role, and an API key does not count as a node', () => {
  assert.throws(() => requireRole(node, 'viewer'), { code: 'PERMISSION_DENIED' });
  assert.equal(requireNode(node), 'n1');
  assert.throws(() => requireNode(keyOf('admin')), { code: 'PERMISSION_DENIED' });
});

test('requireLocal accepts only the local socket', () => {
  requireLocal({
    principal: { kind: 'local', id: 'local/0', actor: 'local', role: 'admin' },
    source: 'local',
  });
  assert.throws(() => requireLocal(keyOf('admin')), { code: 'PERMISSION_DENIED' });
  assert.throws(
    () =>
      requireLocal({
        principal: { kind: 'local', id: 'user:a/0', actor: 'user:a', role: 'admin' },
        source: 'local via x',
      }),
    { code: 'PERMISSION_DENIED' },
  );
});
