/** Tests the mapping from OpenID Connect claims to user names and roles. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { oidcRoleOf, oidcUserName } from './oidc.ts';

const identity = (claims: Record<string, unknown>) => ({ issuer: 'i', subject: '42', claims });
const members = {
  admin: ['Boss@example.org', 'kim@example.org'],
  submitter: ['@ops'],
  viewer: ['@lab'],
  guest: [],
};
const roleOf = (claims: Record<string, unknown>) =>
  oidcRoleOf(identity(claims), { groupsClaim: 'groups', members });

test('only groups and verified addresses grant a single sign-on role', () => {
  assert.equal(roleOf({ groups: ['lab', 'ops'] }), 'submitter');
  assert.equal(roleOf({ groups: 'lab' }), 'viewer');
  assert.equal(roleOf({ email: 'boss@example.org', email_verified: true }), 'admin');
  assert.equal(roleOf({ email: 'boss@example.org', email_verified: 'false' }), undefined);
  assert.equal(roleOf({ email: '@ops', email_verified: true }), undefined);
  assert.equal(
    roleOf({ preferred_username: 'boss@example.org', groups: ['laboratory'] }),
    undefined,
  );
});

test('an address with a Unicode look-alike does not get the role of the real one', () => {
  assert.equal(roleOf({ email: 'Kim@example.org', email_verified: true }), 'admin');
  assert.equal(roleOf({ email: '\u212Aim@example.org', email_verified: true }), undefined);
});

test('the user name comes from the first claim that yields a valid one', () => {
  assert.equal(oidcUserName(identity({ preferred_username: 'Ada Lovelace' })), 'ada-lovelace');
  assert.equal(oidcUserName(identity({ preferred_username: '7', email: 'ada@x.org' })), 'ada');
  assert.equal(oidcUserName(identity({ preferred_username: {} })), 'user-42');
});
